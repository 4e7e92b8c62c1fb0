// Clients: the header lists of HTTP frontends: `hideHeaders` and `trustedHeaders`.

import Proxy

extension Configuration {
    enum HiddenHeader: String, Sendable, Equatable, CaseIterable {
        case server = "Server"
        case poweredBy = "X-Powered-By"
        case via = "Via"

        var field: HiddenFields {
            switch self {
            case .server: .server
            case .poweredBy: .poweredBy
            case .via: .via
            }
        }
    }
}

extension Form where Value == HiddenFields {
    static var hiddenHeaders: Form {
        fields(
            Configuration.HiddenHeader.allCases.map { ($0.rawValue, $0.field) },
            "a list of response headers, [] to hide none")
    }
}

extension Form where Value == ProxyFields {
    static var proxyHeaders: Form {
        fields(
            [
                ("X-Forwarded-For", .xFor), ("X-Forwarded-Proto", .xProto), ("X-Forwarded-Host", .xHost),
                ("X-Forwarded-*", .others), ("Forwarded", .forwarded), ("X-Real-IP", .realIP),
            ], "the headers that the trusted proxies set: [\"X-Forwarded-For\"]")
    }
}

extension Form where Value: OptionSet, Value.RawValue == UInt8 {
    /// A list of header names, parsed into an option set.
    fileprivate static func fields(_ known: [(name: String, field: Value)], _ what: String) -> Form {
        let names = known.map { "\"\($0.name)\"" }
        return Form(
            .list(.words(known.map(\.name))),
            written: { chosen in
                let written = zip(known, names).filter { chosen.isSuperset(of: $0.0.field) }
                return "[" + written.map(\.1).joined(separator: ", ") + "]"
            },
            digested: { .number(Int($0.rawValue)) }
        ) { setting, reader in
            setting.elements(what, &reader.report)?.reduce(into: Value()) { chosen, element in
                let name = element.word(of: known.map(\.name), "header", &reader.report)
                if let entry = known.first(where: { $0.name == name }) { chosen.formUnion(entry.field) }
            }
        }
    }
}

// Balancing: the options of the balancing algorithms: `hashOn`, `hashBound` and `slowStart`.

import Gossip
import Proxy

extension Configuration.Backend {
    /// The default of `hashBound` with `hashOn: "uri"`, in percent.
    static let uriHashBound = 125

    /// Advice for the algorithm names of haproxy and nginx.
    static let otherBalances = [
        "source": "write balance: \"hash\", hashOn: \"source\"",
        "ip_hash": "write balance: \"hash\"",
        "uri": "write balance: \"hash\", hashOn: \"uri\"", "least_conn": "write \"leastconn\"",
    ]

    /// The error for a hash option on a backend that doesn't hash; nil if it does.
    static func needsHash(_ backend: Self, _ key: String) -> String? {
        backend.balance.usesKey ? nil : "requires balance: \"hash\"; add that, or remove \(key)"
    }

    /// The error for an option that spreads requests over servers, on a backend that uses one; nil for other backends.
    static func needsSeveralServers(_ backend: Self, _ key: String) -> String? {
        backend.balance == .single ? "doesn't work with balance: \"single\", which uses one server; remove \(key)" : nil
    }
}

extension Form where Value == HashOn {
    static var hashOn: Form {
        Form(
            .either([.words(["source", "uri"]), "\"header:NAME\" | \"cookie:NAME\" | \"query:NAME\""]),
            digested: { .text($0.description) },
            read: { $1.hashOn($0) })
    }
}

extension Form where Value == Int {
    /// 0 means no bound.
    static var hashBound: Form {
        Form(.either(["PERCENT", .words(["none"])]), digested: { .number($0) }) { setting, reader in
            setting.value.content == .string("none") ? 0 : setting.percent(101...10_000, or: "none", &reader.report)
        }
    }

    /// Up to an hour, in milliseconds.
    static var longDelay: Form {
        Form(.duration, digested: { .number($0) }) { setting, reader in
            setting.duration(.milliseconds(100)...(.seconds(3600)), &reader.report)?.wholeMilliseconds
        }
    }
}

extension ConfigurationReader {
    fileprivate mutating func hashOn(_ setting: Setting) -> HashOn? {
        let expected = "\"source\", \"uri\", \"header:NAME\", \"cookie:NAME\" or \"query:NAME\""
        guard let text = setting.string("a hash key: \(expected)", &report) else {
            return nil
        }
        switch text {
        case "source": return .source
        case "uri": return .uri
        default: break
        }
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, ["header", "cookie", "query"].contains(parts[0]) else {
            report.add(setting, "\(setting.shown) isn't a valid hash key; write \(expected)")
            return nil
        }
        guard let name = token(parts[1]) else {
            report.add(
                setting,
                "\(setting.shown) has an invalid \(parts[0]) name: a name has 1 to "
                    + "\(Configuration.tokenBytesMax) letters, digits or any of !#$%&'*+-.^_`|~")
            return nil
        }
        if parts[0] != "query" { return parts[0] == "header" ? .header(name) : .cookie(name) }
        if !name.contains(where: "&#".contains) { return .query(name) }
        report.add(setting, "\(setting.shown) can never match; write the name of one parameter, without & or #")
        return nil
    }

    /// A TCP frontend doesn't see requests or responses, so it can only hash the client's address.
    mutating func checkBalancing(_ backend: Configuration.Backend, isTCP: Bool, at setting: Setting) {
        guard isTCP else { return }
        if backend.balance.usesKey, backend.hashOn != .source {
            report.add(
                setting,
                "the frontend's mode is \"tcp\", and hashOn: \"\(backend.hashOn)\" of backend "
                    + "\"\(backend.name)\" needs HTTP; use hashOn: \"source\", or a separate backend"
            )
        }
        if let cookie = backend.stickCookie {
            report.add(
                setting,
                "the frontend's mode is \"tcp\", and stickCookie: \"\(cookie.name)\" of backend \"\(backend.name)\" needs "
                    + "HTTP; use balance: \"hash\" instead, or a separate backend")
        }
    }
}

extension Configuration {
    static let tokenBytesMax = 64
}

/// Returns `text` if it is a valid header or cookie name (RFC 9110, 5.6.2); otherwise nil.
package func token(_ text: Substring) -> String? {
    let marks = "!#$%&'*+-.^_`|~".utf8
    let isToken = text.utf8.allSatisfy { byte in
        (0x30...0x39).contains(byte) || (0x41...0x5a).contains(byte & 0xdf) || marks.contains(byte)
    }
    return isToken && (1...Configuration.tokenBytesMax).contains(text.utf8.count) ? String(text) : nil
}

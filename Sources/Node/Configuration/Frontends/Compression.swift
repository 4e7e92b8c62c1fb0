// Compression: compression of responses (`frontends[].compress` and `backends[].compress`).

import NodeSupport
package import Proxy

extension CompressionSettings {
    static let keyTable = KeyTable(
        "frontends[].compress", "Compression of responses. `compress: true` selects the defaults.",
        CompressionSettings()
    ) {
        Key(
            "encodings", \.namedEncodings, .encodings,
            "The encodings to offer. The client's weights choose among them, and this order breaks ties. By default zstd, gzip and br; without ISA-L, br goes before gzip.",
            onChange: .canary
        ).defaultInMeaning.firstDefault { $0.namedEncodings == ContentEncoding.allCases }
        Key(
            "types", \.types, .mediaTypes,
            "The media types to compress. One `*` in a type matches any text. The list replaces the default.",
            onChange: .canary)
        Key(
            "minSize", \.bytesMin, .size(1...1 << 30),
            "The smallest body to compress. A streamed body of unknown size is always compressed.", onChange: .canary)
    }

    /// Whether `types` accepts this text: a media type in lower case, without parameters and with at most one `*`.
    package static func isType(_ text: String) -> Bool {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        let isPlain = text.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || "/*!#$&^_.+-".contains($0)) }
        return isPlain && text.utf8.count <= typeBytesMax && text.count { $0 == "*" } <= 1
            && (text == "*" || parts.count == 2 && !parts.contains(""))
    }
}

extension Form where Value == CompressionSettings {
    /// `true`, or an object.
    static var compression: Form {
        Form(
            .either([.flag, .object(CompressionSettings.keyTable)]),
            digested: { CompressionSettings.keyTable.digested($0) }, read: { $1.compression($0) })
    }
}

extension Form where Value == BackendCompression {
    static var backendCompression: Form {
        Form(
            .either([.flag, .object(CompressionSettings.keyTable)]),
            digested: {
                if case .on(let own) = $0 { CompressionSettings.keyTable.digested(own) } else { .flag(false) }
            },
            read: { $1.compression($0).map { .on($0) } ?? .off })
    }
}

extension Form where Value == [ContentEncoding] {
    fileprivate static var encodings: Form {
        let names = ContentEncoding.allCases.map(\.rawValue)
        return Form(
            .list(.words(names)), written: { quotedList($0.map(\.rawValue)) }, digested: { .list($0.map(\.rawValue)) }
        ) { setting, reader in
            reader.list(setting, "a list of encodings: [\"zstd\", \"gzip\"]") {
                $0.choice(ContentEncoding.self, instead: ["brotli": "write \"br\""], "encoding", &$1)
            }
        }
    }
}

extension Form where Value == [String] {
    fileprivate static var mediaTypes: Form {
        Form(.list("TYPE"), written: { quotedList($0) }, digested: { .list($0) }) { setting, reader in
            let example = "\"application/json\" or \"text/*\""
            let types = reader.list(setting, "a list of media types, such as \(example)") {
                element, report -> String? in
                guard let type = element.string("a media type, such as \(example)", &report)?.lowercased() else {
                    return nil
                }
                if CompressionSettings.isType(type) { return type }
                report.add(
                    element,
                    "isn't a media type of at most \(CompressionSettings.typeBytesMax) characters, with no parameters "
                        + "and at most one *; write it like \(example), or \"*\" for all types")
                return nil
            }
            guard let types, types.count > CompressionSettings.typesMax else { return types }
            reader.report.add(
                setting, "\(types.count) types; at most \(CompressionSettings.typesMax). Combine some with *")
            return nil
        }
    }
}

private func quotedList(_ texts: [String]) -> String { "[" + texts.map { "\"\($0)\"" }.joined(separator: ", ") + "]" }

extension ConfigurationReader {
    /// Returns nil for `false`. A missing library is only a warning, because the node can serve
    /// every request without it.
    fileprivate mutating func compression(_ setting: Setting) -> CompressionSettings? {
        var settings = CompressionSettings()
        if case .object = setting.value.content {
            settings = object(setting, CompressionSettings.keyTable)?.value ?? settings
        } else if case .string = setting.value.content {
            report.add(setting, "expected true, false or an object such as { encodings: [\"gzip\"] }, found a string")
            return nil
        } else if setting.flag(&report) != true {
            return nil
        }
        for encoding in settings.encodings {
            guard let problem = encoding.problem else { continue }
            report.warn(setting, "the encoding \"\(encoding.rawValue)\" isn't offered, because \(problem)")
        }
        return settings
    }

    /// Reads a list that must not be empty, and drops repeated elements.
    fileprivate mutating func list<Element: Hashable>(
        _ setting: Setting, _ what: String, read: (Setting, inout ConfigurationReport) -> Element?
    ) -> [Element]? {
        guard let elements = setting.elements(what, &report) else { return nil }
        if elements.isEmpty {
            report.add(setting, "is empty, so nothing would be compressed; remove it to use the default")
        }
        var seen: Set<Element> = []
        return elements.compactMap { read($0, &report) }.filter { seen.insert($0).inserted }
    }
}

// HAProxyFetch: parses the sample fetch of a condition (section 7.3 of haproxy's manual): `hdr_beg(host)`,
// `req.hdr(x-a),lower`, `path,url_dec -m beg`.

struct HAProxyFetch {
    /// The fetch's name, without `req.` and without the match-method suffix.
    private(set) var name: String
    private(set) var arguments: [String]
    /// The converters applied to the sample, in lower case: `field(1,:)`.
    var converters: [String]
    /// The match method from the name's suffix, such as `beg`.
    private(set) var method: String?

    private static let methods = ["beg", "end", "sub", "dir", "dom", "reg", "len"]
    /// Fetches that can have a match-method suffix.
    static let texts = [
        "hdr", "fhdr", "path", "url", "base", "urlp", "url_param", "cook", "method", "ssl_fc_sni", "ssl_sni",
    ]
    private static let otherNames = [
        "req_ssl_sni": "ssl_sni", "req_ssl_hello_type": "ssl_hello_type", "req_proto_http": "proto_http",
    ]

    init(_ text: String) {
        var parts: [Substring] = []
        var (depth, start) = (0, text.startIndex)
        for index in text.indices {
            switch text[index] {
            case "(": depth += 1
            case ")": depth -= 1
            case "," where depth == 0:
                parts.append(text[start..<index])
                start = text.index(after: index)
            default: break
            }
        }
        parts.append(text[start...])
        converters = parts.dropFirst().map { $0.lowercased() }
        let first = parts[0]
        let open = first.firstIndex(of: "(") ?? first.endIndex
        name = first[..<open].lowercased()
        arguments = first[open...].dropFirst().prefix { $0 != ")" }.split(separator: ",").map { String($0.trimmed) }
        if name.hasPrefix("req.") { name = String(name.dropFirst(4)) }
        name = Self.otherNames[name] ?? name
        for method in Self.methods where name.hasSuffix("_\(method)") {
            let base = String(name.dropLast(method.count + 1))
            if Self.texts.contains(base) { (name, self.method) = (base, method) }
        }
    }

    /// Whether a pattern that ends with a space can match. No value ends with one, and only some contain one.
    func findsSpaces(_ method: String) -> Bool {
        let hasSpaces = ["hdr", "fhdr", "cook"].contains(name) && argument != "host" || converters.contains("url_dec")
        return method == "reg" || hasSpaces && !["", "str", "end"].contains(method)
    }

    /// The first argument in lower case, for case-insensitive comparison.
    var argument: String { arguments.first?.lowercased() ?? "" }
}

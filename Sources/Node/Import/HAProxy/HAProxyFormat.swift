// HAProxyFormat: converts log-format strings (section 8.2.6 of haproxy's manual) to rule templates: `%[src]` becomes
// `{client}`.

import Proxy

struct HAProxyFormat {
    let context: HAProxyScope
    /// How the converted template differs from the original.
    private(set) var remark: String?

    private static let requestOnly = RuleText.Value.allCases.filter { $0.responseBytesMax == nil }.map { "{\($0)}" }

    init(_ context: HAProxyScope) { self.context = context }

    /// Returns the template, or nil if `format` can't be converted.
    /// - Parameter inResponse: the template is the value of a response header.
    mutating func text(_ format: String, inResponse: Bool = false) -> String? {
        var (result, rest) = ("", format[...])
        while let character = rest.popFirst() {
            // Triad would parse this as a placeholder.
            if character == "{", rest.first?.isLetter == true { return nil }
            guard character == "%" else {
                result.append(character)
                continue
            }
            guard let value = value(&rest), !inResponse || !Self.requestOnly.contains(value) else { return nil }
            result += value
        }
        let isText = result.utf8.allSatisfy { (32...126).contains($0) } && result == String(result.trimmed)
        // haproxy sends a header with an empty value; Triad would omit the header.
        return isText && !result.isEmpty && result.utf8.count <= RequestRule.textBytesMax ? result : nil
    }

    private mutating func value(_ rest: inout Substring) -> String? {
        if rest.first == "%" { return String(rest.removeFirst()) }
        let name: String
        if rest.first == "[" {
            guard let end = rest.firstIndex(of: "]") else { return nil }
            name = rest[..<end].dropFirst().lowercased()
            rest = rest[end...].dropFirst()
        } else {
            name = ["ci", "ID", "fp"].first { rest.hasPrefix($0) } ?? ""
            rest = rest.dropFirst(name.count)
        }
        switch name {
        case "src", "ci": return context.hasChanged(.source) ? nil : "{client}"
        case "unique-id", "ID": return context.makesIDs ? "{requestId}" : ""
        case "dst_port", "fp": return context.acceptsProxy ? nil : "\(context.port)"
        case "ssl_fc": return context.isTLS ? "1" : "0"
        case "ssl_fc,iif(https,http)": return context.isTLS ? "https" : "http"
        case "ssl_c_der,base64": return "{clientCertificate}"
        case "ssl_c_chain_der,base64": return "{clientCertificateChain}"
        case "path": return context.hasChanged(.path) ? nil : "{path}"
        case "query": return context.hasChanged(.query) ? nil : "{query}"
        case "hdr(host)", "req.hdr(host)":
            if ![80, 443].contains(context.port) { remark = "{host} doesn't include the port" }
            return context.hasChanged(.host) ? nil : "{host}"
        case _ where name.hasPrefix("str(") && name.hasSuffix(")"):
            let text = String(name.dropFirst(4).dropLast())
            // A closing parenthesis in the middle means that converters follow.
            return text.contains { "{\"')".contains($0) } ? nil : text
        default: return nil
        }
    }
}

// StatusURL+Nodes: the URLs of several nodes, from the user's list or from a node's response.

import NodeSupport
import Proxy

extension StatusURL {
    /// Reads a list; the result isn't empty. A name may vanish with its machine, so it is enough that one resolves.
    static func list(_ text: String, lookUp: (String) -> String? = { NameLookup.address(of: $0) }) throws(UsageError)
        -> [StatusURL]
    {
        let entries = entries(of: text)
        guard entries.count > 1 else { return [try StatusURL(entries.first ?? "", lookUp: lookUp)] }
        var urls: [StatusURL] = []
        var unresolved: [String] = []
        for entry in entries {
            let wellFormed = try StatusURL(entry, lookUp: { _ in "0.0.0.0" })
            if let url = try? StatusURL(entry, lookUp: lookUp) {
                if !urls.contains(url) { urls.append(url) }
            } else {
                unresolved.append(wellFormed.text.printable)
            }
        }
        if urls.isEmpty {
            throw UsageError("--url \(unresolved.listed): no name resolves; correct them, or use IP addresses")
        }
        for text in unresolved {
            Console.error("warning: --url \(text): the name doesn't resolve; using the other nodes")
        }
        return urls
    }

    /// Splits at commas and spaces, except within a password. Beside an https:// URL, one without a scheme uses TLS too.
    static func entries(of list: String) -> [String] {
        func isSeparator(_ character: Character) -> Bool { character == "," || character.isWhitespace }
        var entries: [(scheme: Substring, rest: Substring)] = []
        var rest = list.drop(while: isSeparator)
        while !rest.isEmpty {
            let word = rest.prefix { !isSeparator($0) }
            let schemeEnd = word.firstRange(of: "://")?.upperBound ?? word.startIndex
            let mayHavePassword = word[schemeEnd...].contains(":")
            let passwordEnd = mayHavePassword ? rest[schemeEnd...].prefix { $0 != "/" }.firstIndex(of: "@") : nil
            let end = rest[(passwordEnd ?? schemeEnd)...].firstIndex(where: isSeparator) ?? rest.endIndex
            entries.append((rest[..<schemeEnd], rest[schemeEnd..<end]))
            rest = rest[end...].drop(while: isSeparator)
        }
        let usesTLS = entries.contains { $0.scheme.lowercased() == "https://" }
        return entries.map { "\($0.scheme.isEmpty && usesTLS ? "https://" : $0.scheme)\($0.rest)" }
    }

    /// The URL for a node that this one has named; nil if that would give up TLS. It keeps this URL's host, because the
    /// nodes share their certificates, which rarely cover an IP address.
    func peer(_ named: StatusURL) -> StatusURL? {
        guard isSecure else { return named }
        guard named.isSecure else { return nil }
        var url = named
        url.authority = authority
        url.ownHost = named.host
        return url
    }

    func isSamePort(as other: StatusURL) -> Bool { addresses == other.addresses && isSecure == other.isSecure }
}

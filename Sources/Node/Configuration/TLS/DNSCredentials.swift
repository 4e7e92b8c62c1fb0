// DNSCredentials: the content of `acme.dns.credentialsFile`, and its validation. No message contains a value. Pure.

package import NodeSupport
import Proxy

/// The HMAC of a TSIG key (RFC 8945, 6), the most common first.
package enum TSIGAlgorithm: String, Sendable, CaseIterable {
    case sha256 = "hmac-sha256"
    case sha512 = "hmac-sha512"
    case sha1 = "hmac-sha1"
    case sha384 = "hmac-sha384"
}

package struct DNSCredentials: Sendable, Equatable {
    /// By canonical name (`DNSVariables`). No value is empty.
    package var values: [String: String] = [:]
    /// Why the file is unusable, on a node that has started without it.
    package var problem: String?

    package subscript(name: String) -> String? { values[name] }

    var secrets: [String] { values.filter { DNSVariables.isSecret($0.key) }.map(\.value) }

    package var cloudflareURL: WebAddress? {
        WebAddress(self["CF_BASE_URL"] ?? "https://api.cloudflare.com/client/v4", allowsPlain: true)
    }

    /// The server that receives dynamic updates. Its name may be an IP address.
    package var nameServer: HostName? {
        guard let text = self["RFC2136_NAMESERVER"] else { return nil }
        if let address = SocketAddress(address: text, port: 53) ?? SocketAddress(text) {
            return HostName(name: address.host, port: address.port)
        }
        let parts = text.lowercased().split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let port = parts.count == 2 ? UInt16(parts[1]) ?? 0 : 53
        return DNSName.isValid(parts[0]) && port > 0 ? HostName(name: String(parts[0]), port: port) : nil
    }

    /// The algorithms to try: all of them if the file names none.
    package var tsigAlgorithms: [TSIGAlgorithm] {
        let name = self["RFC2136_TSIG_ALGORITHM"]?.lowercased().withoutFinalDot
        return TSIGAlgorithm.allCases.filter { name == nil || $0.rawValue == name }
    }

    /// Replaces the secrets in the output of a script or an API with `…`.
    package func redacting(_ text: String) -> String { text.hiding(secrets) }

    /// - Parameter provider: nil for a command.
    static func parse(_ text: String, for provider: DNSProviderName?) -> (credentials: Self, errors: [String]) {
        var credentials = DNSCredentials()
        let errors = EnvironmentFile.lines(of: text).compactMap { number, line in
            credentials.add(line, DNSVariables(provider: provider)).map { "line \(number): \($0)" }
        }
        if errors.isEmpty, let error = credentials.error(for: provider) { return (credentials, [error]) }
        return (credentials, errors)
    }

    /// - Returns: why the line is refused.
    private mutating func add(_ line: EnvironmentFile.Line, _ variables: DNSVariables) -> String? {
        switch line {
        case .invalid(let reason): return reason
        case .variable(let written, let value):
            guard let name = variables.canonical(written) else {
                // A line with only a secret in base64 looks like an assignment.
                let isName = value.contains { $0 != "=" } && !written.contains(where: \.isLowercase)
                let advice = written.hasSuffix("_FILE") ? "put the values themselves into this file" : variables.advice
                return "unknown name\(isName ? " \(written.prefix(64))" : ""); \(advice)"
            }
            if value.isEmpty { return nil }
            let former = values.updateValue(value, forKey: name)
            return former == nil || former == value ? nil : "an earlier line gives \(written) another value; remove one"
        }
    }

    private func error(for provider: DNSProviderName?) -> String? {
        switch provider {
        case .cloudflare: cloudflareError
        case .rfc2136: updateError
        case .lexicon: values.isEmpty ? "it has no credentials; \(DNSVariables(provider: provider).advice)" : nil
        case nil: nil
        }
    }

    private var cloudflareError: String? {
        if self["CF_DNS_API_TOKEN"] == nil, self["CF_API_KEY"] == nil || self["CF_API_EMAIL"] == nil {
            return "CF_DNS_API_TOKEN is missing; add an API token with the permissions Zone:Read and DNS:Edit"
        }
        if let name = values.filter({ !$0.value.utf8.allSatisfy { 33...126 ~= $0 } }).keys.min() {
            return "\(name) has a space or a character that isn't ASCII; copy the value again"
        }
        return cloudflareURL == nil ? "CLOUDFLARE_BASE_URL isn't a URL; expected https://HOST/PATH" : nil
    }

    private var updateError: String? {
        if nameServer == nil { return "RFC2136_NAMESERVER must name the zone's primary server, as HOST or HOST:PORT" }
        if tsigAlgorithms.isEmpty {
            return "RFC2136_TSIG_ALGORITHM isn't supported; Triad has \(TSIGAlgorithm.allCases.map(\.rawValue).listed)"
        }
        let (key, secret) = (self["RFC2136_TSIG_KEY"], self["RFC2136_TSIG_SECRET"])
        // The server may allow updates by address.
        if key == nil, secret == nil { return nil }
        if !DNSName.isValid(key ?? "") { return "RFC2136_TSIG_KEY must be the key's name, as the name server has it" }
        let bytes = secret.flatMap { Base64.decode($0) } ?? []
        return bytes.isEmpty ? "RFC2136_TSIG_SECRET must be the key's secret in base64, as tsig-keygen prints it" : nil
    }
}

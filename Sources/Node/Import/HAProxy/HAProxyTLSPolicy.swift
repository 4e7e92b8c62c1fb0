// HAProxyTLSPolicy: converts the options about TLS versions, ciphers and session tickets in
// `global`, `bind`, `crt-list` or `server`.

import NodeSupport
import Proxy

/// A nil value is unspecified.
struct HAProxyTLSPolicy: Sendable, Equatable {
    var isTLS13Only: Bool?
    var ciphers: [String]?
    var cipherSuites: [String]?
    var issuesTickets: Bool?

    func inheriting(_ defaults: Self) -> Self {
        Self(
            isTLS13Only: isTLS13Only ?? defaults.isTLS13Only, ciphers: ciphers ?? defaults.ciphers,
            cipherSuites: cipherSuites ?? defaults.cipherSuites, issuesTickets: issuesTickets ?? defaults.issuesTickets)
    }

    /// Parses an option for clients' connections; returns nil if it isn't about the policy.
    mutating func read(_ option: String, _ words: inout ImportWords) -> ImportNote.Outcome? {
        let newest = ImportNote.Outcome.differs("Triad also offers TLS 1.3")
        let modern = "Triad supports only TLS 1.2 and later"
        switch option {
        case "ssl-min-ver":
            let version = words.read() ?? ""
            isTLS13Only = version == "TLSv1.3"
            return ["TLSv1.2", "TLSv1.3"].contains(version) ? .converted("tls.minVersion") : .notConverted(modern)
        case "force-tlsv13", "no-tlsv12":
            isTLS13Only = true
            return .converted("tls.minVersion")
        case "no-sslv3", "no-tlsv10", "no-tlsv11": return .notNeeded(modern)
        case "ssl-max-ver" where words.accept("TLSv1.3"): return .notNeeded("TLS 1.3 is the newest version")
        case "ssl-max-ver" where words.accept("TLSv1.2"), "no-tlsv13", "force-tlsv12": return newest
        case "force-sslv3", "force-tlsv10", "force-tlsv11", "ssl-max-ver": return .notConverted(modern)
        case "no-ca-names": return .differs("Triad sends the names of clientCA when it requests a certificate")
        case "prefer-client-ciphers": return .differs("Triad's order decides, unless the client prefers ChaCha20")
        case "tls-tickets", "no-tls-tickets":
            issuesTickets = option == "tls-tickets"
            return issuesTickets == true
                ? .notNeeded("this is the default")
                : .converted("tls.sessionTickets: false; Triad has no session cache, so clients don't resume sessions")
        case "ciphers":
            let list = words.read() ?? ""
            if list == "PROFILE=SYSTEM" {
                return .differs(
                    "Triad uses its own ciphers, ECDHE with AES-GCM or ChaCha20; tls.ciphers selects among them")
            }
            return Self.keep(TLSCiphers.selected(by: list) ?? [], of: TLSCiphers().v12, in: &ciphers, "tls.ciphers")
        case "ciphersuites":
            let names = (words.read() ?? "").split(separator: ":").map(String.init)
            return Self.keep(names, of: TLSCiphers().v13, in: &cipherSuites, "tls.cipherSuites")
        case "curves", "ecdhe":
            let ours = ["x25519", "p-256", "prime256v1", "secp256r1", "p-384", "secp384r1"]
            let isShared = (words.read() ?? "").lowercased().split(separator: ":").contains {
                ours.contains(String($0))
            }
            let offered = "Triad offers X25519, P-256 and P-384, and X25519MLKEM768 with OpenSSL 3.5"
            return isShared ? .differs(offered) : .notConverted(offered)
        case "sigalgs", "client-sigalgs":
            _ = words.read()
            return .notConverted("set the signature algorithms in openssl.cnf")
        default: return nil
        }
    }

    /// Parses an option for connections to servers, whose policy isn't configurable.
    static func read(forServers option: String, _ words: inout ImportWords) -> ImportNote.Outcome? {
        var policy = HAProxyTLSPolicy()
        guard let outcome = policy.read(option, &words) else { return nil }
        if case .notConverted = outcome { return outcome }
        if policy.isTLS13Only == true { return .notConverted("connections to servers always allow TLS 1.2") }
        if policy.isTLS13Only == false { return .notNeeded("Triad connects to servers with TLS 1.2 or 1.3") }
        if policy.issuesTickets == false { return .differs("Triad resumes sessions if the server issues tickets") }
        guard option.hasPrefix("ciphers") else { return outcome }
        return .differs("Triad offers servers its own ciphers, ECDHE with AES-GCM or ChaCha20-Poly1305")
    }

    /// Keeps the ciphers of `wanted` that Triad supports, in their order.
    private static func keep(
        _ wanted: [String], of supported: [String], in kept: inout [String]?, _ key: String
    ) -> ImportNote.Outcome {
        let shared = wanted.filter(supported.contains)
        kept = shared.isEmpty ? supported : shared
        if shared.isEmpty {
            return .notConverted(
                "on this machine the list selects no cipher that Triad has, so Triad offers all; see \(key)")
        }
        let others = wanted.filter { !supported.contains($0) }
        if others.isEmpty { return .converted(key) }
        return .differs(
            "\(key) has the \(shared.count) that Triad supports; clients need one of them, and can't use \(others.listed(atMost: 2))"
        )
    }
}

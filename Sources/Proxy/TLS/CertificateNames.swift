// CertificateNames: which certificates a client gets for the name that it asks for (RFC 6066, 3; RFC 9525, 6.3). Pure.

struct CertificateNames: Sendable {
    /// Places in the list of certificates, at most one for each kind of key. The first are the default ones; maybe none.
    private(set) var choices: [[Int]]
    private var byName: [String: Int] = [:]

    /// - Parameter certificates: names in lower case, and the kind of key. Of two with the same name and kind the first counts.
    /// - Parameter defaults: for other names.
    init(_ certificates: [(names: [String], kind: TLSCertificate.KeyKind)], defaults: [Int]) {
        choices = [defaults]
        for (place, certificate) in certificates.enumerated() {
            for name in certificate.names {
                let choice = byName[name, default: choices.count]
                if choice == choices.count {
                    choices.append([])
                    byName[name] = choice
                }
                if !choices[choice].contains(where: { certificates[$0].kind == certificate.kind }) {
                    choices[choice].append(place)
                }
            }
        }
        // None of them has a name. Clients that name no host get one all the same.
        if choices.count == 1, !certificates.isEmpty { choices.append([0]) }
    }

    /// A place in `choices`; nil when the client is to be refused.
    /// - Parameter name: as the client wrote it, or the address that it connected to when it named none.
    func choice(for name: String?) -> Int? {
        if let name = name.map(Self.plain) {
            if let choice = byName[name] { return choice }
            // A wildcard stands for exactly one label.
            if let dot = name.firstIndex(of: "."), dot != name.startIndex,
                let choice = byName["*\(name.suffix(from: dot))"]
            {
                return choice
            }
        }
        return choices[0].isEmpty ? nil : 0
    }

    /// For clients that name no host: the default certificates, or else the first one with those of other keys for its name.
    var unnamed: Int? { choices[0].isEmpty ? choices.indices.dropFirst().first : 0 }

    /// In lower case. Some clients add the port or the final dot, as in a Host field; an IPv6 address has more colons.
    static func plain(_ name: String) -> String {
        let parts = name.lowercased().split(separator: ":", omittingEmptySubsequences: false)
        return (parts.count == 2 ? String(parts[0]) : name.lowercased()).withoutFinalDot
    }
}

/// Selects a frontend's certificates for a client.
struct CertificateChoice: Sendable {
    /// Its indexes count the settings' certificates, and then their default certificates.
    let names: CertificateNames
    /// An index into `names.choices` for clients that name no host; nil: they are refused.
    private let unnamed: Int?

    init(_ settings: TLSServerSettings) {
        let certificates = [settings.certificates, settings.defaultCertificates].flatMap(\.self)
        let names = CertificateNames(
            certificates.map { ($0.names, $0.keyKind) },
            defaults: Array(certificates.indices.dropFirst(settings.certificates.count)))
        let first = settings.defaultCertificates.isEmpty ? settings.firstHost.flatMap { names.choice(for: $0) } : nil
        self.names = names
        unnamed = settings.refusesUnnamed ? nil : first ?? names.unnamed
    }

    /// An index into `names.choices`, and whether those certificates have the name; nil if the client is refused.
    /// - Parameter address: the local address, which counts if the client sent no server name.
    func choose(name: String?, address: String?) -> (choice: Int, isByName: Bool)? {
        if let known = names.choice(for: name ?? address) { return (known, known > 0) }
        // Some clients send the address that they connect to (mbedTLS), which names no host.
        let namesHost = name.map { SocketAddress(address: CertificateNames.plain($0), port: 0) == nil } ?? false
        return namesHost ? nil : unnamed.map { ($0, false) }
    }
}

extension String {
    /// A host's name as certificates and /etc/hosts have it: a dot at its end only says that it is whole (RFC 1034, 3.1).
    public var withoutFinalDot: String { hasSuffix(".") ? String(dropLast()) : self }
}

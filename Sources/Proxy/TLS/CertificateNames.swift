// CertificateNames: selects certificates by the server name (SNI) that a client sends (RFC 6066, 3; RFC 9525, 6.3).
// Pure, apart from reading the clock for a name whose certificates change over time.

struct CertificateNames: Sendable {
    /// Groups of indexes into the certificate list, with at most one certificate per key type in each group. The first
    /// group holds the default certificates and may be empty.
    private(set) var choices: [[Int]]
    private var byName: [String: Int] = [:]
    /// By choice: the choices that replace it, each from a time on, in seconds since 1970.
    private var successors: [Int: [(choice: Int, from: Int)]] = [:]

    /// - Parameter certificates: lower-case names and the key type. If two share a name and key type, the first wins.
    /// - Parameter defaults: indexes of the certificates for all other names.
    init(_ certificates: [(names: [String], kind: TLSCertificate.KeyKind)], defaults: [Int]) {
        choices = [defaults]
        for (position, certificate) in certificates.enumerated() {
            for name in certificate.names {
                let choice = byName[name, default: choices.count]
                if choice == choices.count {
                    choices.append([])
                    byName[name] = choice
                }
                if !choices[choice].contains(where: { certificates[$0].kind == certificate.kind }) {
                    choices[choice].append(position)
                }
            }
        }
        // No certificate has a name. Clients without SNI still get the first one.
        if choices.count == 1, !certificates.isEmpty { choices.append([0]) }
    }

    /// Lets valid certificates take over from those that are outside their validity period.
    mutating func addSuccessors(from schedule: CertificateSchedule) {
        var candidates = byName.map { (choice: $0.value, candidates: schedule.candidates(for: $0.key)) }
        candidates.append((0, schedule.candidates(forDefaults: choices[0])))
        for (choice, candidates) in candidates {
            let phases = schedule.phases(of: candidates)
            choices[choice] = phases[0].group
            for phase in phases.dropFirst() {
                successors[choice, default: []].append((choices.count, phase.from))
                choices.append(phase.group)
            }
        }
    }

    /// The choice itself, or the one that replaces it now.
    func current(_ choice: Int) -> Int {
        guard let successors = successors[choice] else { return choice }
        let now = System.wallMilliseconds() / 1_000
        return successors.last { now >= $0.from }?.choice ?? choice
    }

    /// Returns an index into `choices`, or nil if the client must be refused.
    /// - Parameter name: the server name as the client sent it or, without SNI, the address that it connected to.
    func choice(for name: String?) -> Int? {
        if let name = name.map(Self.plain) {
            if let choice = byName[name] { return choice }
            // A wildcard stands for exactly one label.
            if let dot = name.utf8.firstIndex(of: UInt8(ascii: ".")), dot != name.startIndex,
                let choice = byName["*" + name.suffix(from: dot)]
            {
                return choice
            }
        }
        return choices[0].isEmpty ? nil : 0
    }

    /// The group for clients without SNI: the default certificates, or else the group of the first name.
    var unnamed: Int? { choices[0].isEmpty ? choices.indices.dropFirst().first : 0 }

    /// Lower-cases a server name and strips the port or trailing dot that some clients add, as in a Host header. An
    /// IPv6 address has several colons and is not split.
    static func plain(_ name: String) -> String {
        // Nearly every client sends such a name, and the general case costs 1% of a handshake.
        if name.utf8.last != UInt8(ascii: "."), name.utf8.allSatisfy(isPlain) { return name }
        let parts = name.lowercased().split(separator: ":", omittingEmptySubsequences: false)
        return (parts.count == 2 ? String(parts[0]) : name.lowercased()).withoutFinalDot
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        byte < 0x80 && byte != UInt8(ascii: ":") && Bytes.lowercased(byte) == byte
    }
}

/// Selects a frontend's certificates for a client.
struct CertificateChoice: Sendable {
    /// The certificate indexes in it refer to the settings' certificates, followed by the default certificates.
    let names: CertificateNames
    /// An index into `names.choices` for clients that name no host; nil: they are refused.
    private let unnamed: Int?

    init(_ settings: TLSServerSettings) {
        let certificates = [settings.certificates, settings.defaultCertificates].flatMap(\.self)
        var names = CertificateNames(
            certificates.map { ($0.names, $0.keyKind) },
            defaults: Array(certificates.indices.dropFirst(settings.certificates.count)))
        names.addSuccessors(from: CertificateSchedule(certificates))
        let first = settings.defaultCertificates.isEmpty ? settings.firstHost.flatMap { names.choice(for: $0) } : nil
        self.names = names
        unnamed = settings.refusesUnnamed ? nil : first ?? names.unnamed
    }

    /// An index into `names.choices`, and whether those certificates have the name; nil if the client is refused.
    /// - Parameter address: the local address, which counts if the client sent no server name.
    func choose(name: String?, address: String?) -> (choice: Int, isByName: Bool)? {
        if let known = names.choice(for: name ?? address) { return (names.current(known), known > 0) }
        // Some clients send the address that they connect to (mbedTLS), which names no host.
        let namesHost = name.map { SocketAddress(address: CertificateNames.plain($0), port: 0) == nil } ?? false
        return namesHost ? nil : unnamed.map { (names.current($0), false) }
    }
}

// CertificateSchedule: which of a frontend's certificates clients get for a name at a given time. Handshakes and the
// status both ask it. Times are seconds since 1970. Pure.
//
// A valid certificate with the name wins over a valid wildcard, and that over one outside its validity period. Among
// equals, the first of each key type wins.

public struct CertificateSchedule {
    /// The certificates that may serve one name, as indexes into the list.
    struct Candidates {
        var own: [Int]
        /// They take over when none of `own` is valid.
        var fallbacks: [Int]
    }

    private let certificates: [TLSCertificate]
    private var byName: [String: [Int]] = [:]

    /// - Parameter certificates: all certificates of a frontend, in order of preference.
    public init(_ certificates: [TLSCertificate]) {
        self.certificates = certificates
        for (index, certificate) in certificates.enumerated() {
            for name in certificate.names { byName[name, default: []].append(index) }
        }
    }

    /// The certificates that clients get for a name of a certificate, at most one of each key type.
    public func served(for name: String, at time: Int) -> [TLSCertificate] {
        group(of: candidates(for: name), at: time).map { certificates[$0] }
    }

    func candidates(for name: String) -> Candidates {
        let wildcard = name.hasPrefix("*") ? nil : name.firstIndex(of: ".").map { "*" + name.suffix(from: $0) }
        return Candidates(own: byName[name] ?? [], fallbacks: wildcard.flatMap { byName[$0] } ?? [])
    }

    /// Default certificates are succeeded by those that cover their first name.
    func candidates(forDefaults defaults: [Int]) -> Candidates {
        let named = defaults.first.flatMap { certificates[$0].names.first }.map(candidates(for:))
        return Candidates(own: defaults, fallbacks: named.map { $0.own + $0.fallbacks } ?? [])
    }

    /// Each group of certificates with the time from which clients get it, in order.
    func phases(of candidates: Candidates) -> [(from: Int, group: [Int])] {
        let all = candidates.own + candidates.fallbacks
        var phases = [(from: Int.min, group: group(of: candidates, at: .min))]
        if all.count < 2 { return phases }
        for time in all.flatMap({ [certificates[$0].validFrom, certificates[$0].validUntil] }).sorted() {
            let next = group(of: candidates, at: time)
            if next != phases.last?.group { phases.append((time, next)) }
        }
        return phases
    }

    private func group(of candidates: Candidates, at time: Int) -> [Int] {
        func isValid(_ index: Int) -> Bool {
            certificates[index].validFrom <= time && time < certificates[index].validUntil
        }
        let own = candidates.own.filter(isValid)
        // Some clients may accept only the key type of an expired certificate.
        let ownKinds = Set(candidates.own.map { certificates[$0].keyKind })
        let fallbacks = candidates.fallbacks.filter {
            isValid($0) && (own.isEmpty || ownKinds.contains(certificates[$0].keyKind))
        }
        let valid = own + fallbacks
        var kinds: Set<TLSCertificate.KeyKind> = []
        return (valid.isEmpty ? candidates.own : valid).filter { kinds.insert(certificates[$0].keyKind).inserted }
    }
}

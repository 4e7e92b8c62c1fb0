// WildcardCertificates: finds the wildcard certificate that takes over a name when the name's own certificate expires.
// Pure.

public struct WildcardCertificates {
    private let certificates: [TLSCertificate]
    /// By each name of a wildcard certificate: the index of the one that expires last.
    private var byName: [String: Int] = [:]

    /// - Parameter certificates: all certificates of a frontend.
    public init(_ certificates: [TLSCertificate]) {
        self.certificates = certificates
        for (index, certificate) in certificates.enumerated() {
            guard certificate.names.contains(where: { $0.hasPrefix("*.") }) else { continue }
            for name in certificate.names {
                let latest = byName[name].map { certificates[$0].validUntil } ?? .min
                if certificate.validUntil > latest { byName[name] = index }
            }
        }
    }

    /// The index of the certificate for `name` after `expiry`, and the time from which clients accept it.
    /// Times are seconds since 1970.
    public func successor(for name: String, after expiry: Int) -> (index: Int, from: Int)? {
        if byName.isEmpty { return nil }
        let wildcard = name.firstIndex(of: ".").map { "*" + name.suffix(from: $0) } ?? name
        for index in [byName[name], byName[wildcard]].compactMap(\.self) {
            let from = max(expiry, certificates[index].validFrom)
            if certificates[index].objection(now: from) == nil { return (index, from) }
        }
        return nil
    }
}

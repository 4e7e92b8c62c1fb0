// StoredCertificates: a copy of the certificates, private keys and CAs in use, in the data directory. With it, a start
// loads no file that the node holds back, and loses no revocation list. These functions block.
//
//   SHA-256 of the rest | format | entries | certificates (file, PEM) | CA bundles (file, PEM)

import Gossip
package import NodeSupport
import Proxy

package struct StoredCertificates: Sendable {
    private static let format: UInt8 = 1
    private static let bytesMax = 256 << 20
    private static let digestBytes = 32

    package let path: String
    private let disk = Disk()

    /// - Parameter data: the node's data directory.
    package init(data: String) { path = StateFile.lastGoodCertificates.path(in: data) }

    package var exists: Bool { Disk.mode(of: path) != nil }

    /// nil if there is no copy, or if it is damaged.
    package func read() -> CertificateSet? {
        guard let bytes = try? disk.read(path, limit: Self.bytesMax) else { return nil }
        let content = Array(bytes.dropFirst(Self.digestBytes))
        var reader = ByteReader(content)
        guard bytes.starts(with: SHA256.digest(content)), reader.byte() == Self.format else { return nil }
        let entries = reader.list { $0.list { $0.string(limit: Self.bytesMax) } }
        let certificates = reader.list { (file: $0.string(limit: Self.bytesMax), pem: $0.block(limit: Self.bytesMax)) }
        let bundles = reader.list { (file: $0.string(limit: Self.bytesMax), pem: $0.block(limit: Self.bytesMax)) }
        guard reader.finished else { return nil }
        return try? Self.set(
            entries, certificates.map { try TLSCertificate($0.file, pem: $0.pem) },
            bundles.map { try CABundle($0.file, pem: $0.pem) })
    }

    /// The format doesn't name roles. If a file has both, the certificate for frontends comes first.
    private static func set(_ entries: [[String]], _ certificates: [TLSCertificate], _ bundles: [CABundle])
        -> CertificateSet
    {
        var set = CertificateSet()
        let byFile = Dictionary(grouping: certificates, by: \.file)
        var seen: Set<String> = []
        let files = certificates.map(\.file).filter { seen.insert($0).inserted }
        for paths in entries {
            guard let path = paths.first else { continue }
            let directory = path.hasSuffix("/") ? path : path + "/"
            let own = byFile[path] != nil ? [path] : files.filter { $0.hasPrefix(directory) }
            for isServer in [true, false] {
                let found = own.compactMap { isServer ? byFile[$0]?.first : byFile[$0]?.last }
                set.certificates[.init(paths: paths, isServer: isServer)] = found.map { .success($0) }
            }
        }
        for bundle in bundles {
            for isServer in [true, false] {
                set.caBundles[.init(paths: [bundle.file], isServer: isServer)] = .success(bundle)
            }
        }
        return set
    }

    /// Replaces the copy atomically and durably. Only the node's user can read it.
    package func write(_ used: CertificateSet) throws(DiskError) {
        var writer = ByteWriter()
        writer.byte(Self.format)
        writer.list(Set(used.certificates.keys.map(\.paths)).sorted { $0.lexicographicallyPrecedes($1) }) {
            writer, paths in
            writer.list(paths) { $0.string($1) }
        }
        writer.list(used.usable(isServer: true) + used.usable(isServer: false)) { writer, certificate in
            writer.string(certificate.file)
            writer.string(certificate.pem)
        }
        var files: Set<String> = []
        let bundles = CertificateSet.sorted(used.caBundles.keys).compactMap(used.caBundle)
        writer.list(bundles.filter { files.insert($0.file).inserted }) { writer, bundle in
            writer.string(bundle.file)
            writer.string(bundle.pem + bundle.revocationPEM)
        }
        let bytes = SHA256.digest(writer.bytes) + writer.bytes
        if (try? disk.read(path, limit: Self.bytesMax)) != bytes { try disk.replace(path, with: bytes, mode: 0o600) }
    }

    package func remove() throws(DiskError) {
        guard exists else { return }
        try disk.remove(path)
        try disk.syncDirectory(Disk.parent(of: path))
    }
}

// CABundle+PEM: converts a bundle of CA certificates to and from PEM text, for passing it to another process.

extension CABundle {
    /// - Parameter origin: the source of the certificates, used in place of a file name.
    public init(_ origin: String, pem: [UInt8]) throws(TLSError) {
        try TLSLibrary.require()
        file = origin
        certificates = try PEMFile(origin, bytes: pem).certificates()
        fingerprints = certificates.map(\.fingerprint)
    }

    /// The bundle in the PEM form that `init(_:pem:)` reads.
    public var pem: String { certificates.map { PEMText.write($0.bytes, "CERTIFICATE") }.joined() }
}

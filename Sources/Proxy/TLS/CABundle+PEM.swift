// CABundle+PEM: authorities as text, for another process.

extension CABundle {
    /// - Parameter origin: where they came from, in place of a file's name.
    public init(_ origin: String, pem: [UInt8]) throws(TLSError) {
        try TLSLibrary.require()
        file = origin
        certificates = try PEMFile(origin, bytes: pem).certificates()
        fingerprints = certificates.map(\.fingerprint)
    }

    /// As `init(_:pem:)` reads it.
    public var pem: String { certificates.map { PEMText.write($0.bytes, "CERTIFICATE") }.joined() }
}

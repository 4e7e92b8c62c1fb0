// ClientCertificate: what servers are told about a client's verified certificate. Prepared once per connection.

struct ClientCertificate {
    /// The header lines for each request. `ClientFields` removes fields with these names that the client sent.
    private(set) var fields: ContiguousArray<UInt8> = []
    /// For the PROXY header.
    private(set) var commonName: ContiguousArray<UInt8> = []
    /// The values of `{clientCertificate}` and `{clientCertificateChain}`; empty unless a rule uses them.
    private(set) var encoded: ContiguousArray<UInt8> = []
    private(set) var encodedChain: ContiguousArray<UInt8> = []

    init() {}

    /// - Parameter includesDER: the headers include the certificate itself.
    init(_ peer: TLSPeer, includesDER: Bool) {
        commonName = ContiguousArray(peer.certificate.commonName)
        fields += "X-Client-Cert-Subject: ".utf8
        // The subject is already escaped (RFC 4514). This also guarantees that no line break reaches the header.
        fields += peer.subject.utf8.map { 0x20...0x7e ~= $0 ? $0 : UInt8(ascii: "?") }
        fields += "\r\nX-Client-Cert-Fingerprint: \(peer.fingerprint)\r\n".utf8
        if includesDER { fields += "X-Client-Cert-Der: \(Base64.encode(peer.certificate.bytes))\r\n".utf8 }
    }

    mutating func encode(_ peer: TLSPeer, chain: [UInt8]) {
        encoded = ContiguousArray(Base64.encode(peer.certificate.bytes).utf8)
        encodedChain = ContiguousArray(Base64.encode(chain).utf8)
    }
}

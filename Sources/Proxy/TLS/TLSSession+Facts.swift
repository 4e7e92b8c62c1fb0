// TLSSession+Facts: properties of a session after its handshake, for the access log, metrics and backend servers.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc

/// The peer's verified certificate.
public struct TLSPeer: Sendable {
    let certificate: X509Certificate

    /// `CN=alice,O=Example` (RFC 4514), in ASCII.
    public var subject: String { certificate.subject }
    /// The SHA-256 of the certificate, in hexadecimal.
    public var fingerprint: String { certificate.fingerprint }
}

// Each call allocates its strings, so read them once per connection.
extension TLSSession {
    public var version: TLSVersion { SSL_version(ssl) == TLSVersion.v12.rawValue ? .v12 : .v13 }

    /// Whether an earlier session was resumed, without certificates and signatures.
    public var isResumed: Bool { SSL_session_reused(ssl) == 1 }

    /// The cipher suite's name, such as `TLS_AES_128_GCM_SHA256`.
    public var cipher: String {
        SSL_get_current_cipher(ssl).flatMap { SSL_CIPHER_get_name($0) }.map { String(cString: $0) } ?? ""
    }

    /// The cipher suite's number (RFC 8446, B.4).
    var cipherNumber: UInt16 {
        SSL_get_current_cipher(ssl).map { SSL_CIPHER_get_protocol_id($0) } ?? 0
    }

    private var serverNameBytes: UnsafePointer<CChar>? {
        SSL_get_servername(ssl, Int32(TLSEXT_NAMETYPE_host_name))
    }

    /// Copies the server name (SNI) into `buffer` and returns its length.
    func copyServerName(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        guard let name = serverNameBytes else { return 0 }
        let count = min(strlen(name), buffer.count)
        buffer.copyMemory(from: UnsafeRawBufferPointer(start: name, count: count))
        return count
    }

    /// Calls `body` with the server name (SNI), which is empty if the client sent none. Does not allocate.
    @inline(__always) func withServerName<Result>(_ body: (Span<UInt8>) -> Result) -> Result {
        let name = serverNameBytes
        let start = name.map { UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self) }
        return body(UnsafeBufferPointer(start: start, count: name.map { strlen($0) } ?? 0).span)
    }

    /// The server name (SNI) as the client sent it. On the server side it is also available after a failed handshake.
    public var serverName: String? { serverNameBytes.map { String(cString: $0) } }

    /// `h2` or `http/1.1`; nil if ALPN negotiated no protocol.
    public var applicationProtocol: String? {
        var name: UnsafePointer<UInt8>?
        var length: UInt32 = 0
        SSL_get0_alpn_selected(ssl, &name, &length)
        return name.map { String(decoding: UnsafeBufferPointer(start: $0, count: Int(length)), as: UTF8.self) }
    }

    /// The server name, and the negotiated protocol as the only one. Does not allocate.
    var hello: ClientHello {
        var hello = ClientHello()
        withServerName { hello.setName($0) }
        var name: UnsafePointer<UInt8>?
        var length: UInt32 = 0
        SSL_get0_alpn_selected(ssl, &name, &length)
        hello.addProtocol(UnsafeBufferPointer(start: name, count: Int(length)).span)
        return hello
    }

    /// Whether ALPN negotiated HTTP/2.
    var isHTTP2: Bool {
        var name: UnsafePointer<UInt8>?
        var length: UInt32 = 0
        SSL_get0_alpn_selected(ssl, &name, &length)
        return length == 2 && name?[0] == UInt8(ascii: "h") && name?[1] == UInt8(ascii: "2")
    }

    /// Whether the peer is a CA that validates a tls-alpn-01 challenge. No data follows that handshake (RFC 8737, 3).
    var isChallenge: Bool { state.pointee.isChallenge }

    /// The peer's certificate; nil if it sent none or none was requested.
    public var peer: TLSPeer? {
        guard let pointer = SSL_get1_peer_certificate(ssl) else { return nil }
        return TLSPeer(certificate: X509Certificate(owning: pointer))
    }

    /// The certificates that a client sent after its own, as concatenated DER. A resumed session has none.
    var peerChain: [UInt8] {
        guard let chain = SSL_get_peer_cert_chain(ssl) else { return [] }
        return (0..<OPENSSL_sk_num(chain)).flatMap { index -> [UInt8] in
            let certificate = OpaquePointer(OPENSSL_sk_value(chain, index))
            return DER.encoded { i2d_X509(certificate, $0) }
        }
    }
}

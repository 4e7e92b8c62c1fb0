// TLSPair: both ends of a TLS connection in one thread, over a pair of sockets, so that each step is a test's own.

import Glibc
import Testing

@testable import Proxy

final class TLSPair {
    let client: TLSSession
    let server: TLSSession
    /// The client's socket, and the server's.
    let sockets: [Int32]

    init(_ client: TLSClient, _ server: TLSServer, names: ServerNames = ServerNames()) throws {
        sockets = try Self.socketPair()
        self.client = try #require(client.open(sockets[0], names: names))
        self.server = try #require(server.open(sockets[1]))
    }

    /// - Parameter adjust: changes the server's settings.
    convenience init(
        to name: String = "shop.example", client: (inout TLSClientSettings) -> Void = { _ in },
        server: (inout TLSServerSettings) throws -> Void = { _ in }
    ) throws {
        try self.init(Self.client(to: name, adjust: client), Self.server(adjust: server))
    }

    deinit {
        client.free()
        server.free()
        sockets.forEach(System.close)
    }

    static func socketPair() throws -> [Int32] {
        var ends: [Int32] = [-1, -1]
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        try #require(socketpair(AF_UNIX, kind, 0, &ends) == 0)
        return ends
    }

    static func client(
        to name: String = "shop.example", adjust: (inout TLSClientSettings) -> Void = { _ in }
    ) throws -> TLSClient {
        var settings = TLSClientSettings(name: name)
        settings.trust = .bundle(try TestCertificates.shared().authority)
        adjust(&settings)
        return try TLSClient(settings)
    }

    static func server(adjust: (inout TLSServerSettings) throws -> Void = { _ in }) throws -> TLSServer {
        let certificates = try TestCertificates.shared()
        var settings = TLSServerSettings(certificates: [certificates.shop, certificates.blog])
        try adjust(&settings)
        return try TLSServer(settings)
    }

    /// Goes on with both handshakes until neither waits for the other.
    @discardableResult func shake() -> (client: TLSHandshake, server: TLSHandshake) {
        var ends = (client: TLSHandshake.pending, server: TLSHandshake.pending)
        for _ in 0..<10 {
            if ends.client == .pending { ends.client = client.handshake() }
            if ends.server == .pending { ends.server = server.handshake() }
        }
        return ends
    }

    /// A connection that is ready.
    func shaken() throws -> TLSPair {
        let ends = shake()
        try #require(ends.client == .complete && ends.server == .complete, "\(ends)")
        return self
    }

    /// Sends a short text and reads it at the other end, which also takes in what came before it.
    func pass(_ text: String, from sender: TLSSession, to receiver: TLSSession) -> String {
        let sent = sender.send(text)
        let received = receiver.receive()
        return sent == .moved(text.utf8.count) ? received.text : "\(sent)"
    }
}

/// Versions that a connection can be held to.
func hold(_ session: TLSSession, to version: TLSVersion) { session.set(124, Int(version.rawValue)) }

extension TLSSession {
    func send(_ text: String) -> Transfer { Array(text.utf8).withUnsafeBytes { send($0) } }

    struct Received {
        let transfer: Transfer
        let bytes: [UInt8]
        /// Computed on demand: decoding throws internally for each invalid byte, and Swift Testing records every backtrace.
        var text: String { bytes.isEmpty ? "\(transfer)" : String(decoding: bytes, as: UTF8.self) }
    }

    /// One `receive`, and what it brought.
    func receive(atMost count: Int = 65_536) -> Received {
        var bytes = [UInt8](repeating: 0, count: count)
        let transfer = bytes.withUnsafeMutableBytes { receive(into: $0) }
        if case .moved(let count) = transfer { bytes.removeSubrange(count...) } else { bytes = [] }
        return Received(transfer: transfer, bytes: bytes)
    }
}

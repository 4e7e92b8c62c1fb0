// FramePeer: an HTTP/2 test client or server that sends raw frames and parses those it receives.

@testable import Proxy

struct TestFrame: Equatable, CustomStringConvertible {
    var kind: UInt8
    var flags: UInt8 = 0
    var stream: UInt32 = 0
    var payload: [UInt8] = []

    var bytes: [UInt8] {
        let length = payload.count
        return [UInt8(length >> 16), UInt8(length >> 8 & 0xff), UInt8(length & 0xff), kind, flags] + Self.big(stream)
            + payload
    }

    static func big(_ number: UInt32) -> [UInt8] { (0..<4).map { UInt8(truncatingIfNeeded: number >> (24 - 8 * $0)) } }

    var description: String { "\(kind)/\(flags)/\(stream)/\(payload.count)" }

    static func data(_ stream: UInt32, _ text: String = "", ends: Bool = false) -> TestFrame {
        TestFrame(kind: 0, flags: ends ? 1 : 0, stream: stream, payload: Array(text.utf8))
    }

    /// - Parameter fields: encoded as literals without indexing.
    static func headers(_ stream: UInt32, _ fields: [(String, String)], ends: Bool = true, flags: UInt8 = 4)
        -> TestFrame
    {
        TestFrame(kind: 1, flags: flags | (ends ? 1 : 0), stream: stream, payload: block(fields))
    }

    static func block(_ fields: [(String, String)]) -> [UInt8] {
        fields.flatMap { name, value in [0] + text(name) + text(value) }
    }

    private static func text(_ text: String) -> [UInt8] {
        let bytes = Array(text.utf8)
        guard bytes.count >= 127 else { return [UInt8(bytes.count)] + bytes }
        var (rest, number) = (bytes.count - 127, [UInt8(127)])
        while rest >= 128 {
            number.append(UInt8(rest & 127 | 128))
            rest >>= 7
        }
        return number + [UInt8(rest)] + bytes
    }

    static func reset(_ stream: UInt32, _ code: UInt32 = 8) -> TestFrame {
        TestFrame(kind: 3, stream: stream, payload: big(code))
    }

    static func settings(_ all: [(UInt16, UInt32)] = []) -> TestFrame {
        TestFrame(kind: 4, payload: all.flatMap { [UInt8($0 >> 8), UInt8($0 & 255)] + big($1) })
    }

    static func ping(_ flags: UInt8 = 0) -> TestFrame {
        TestFrame(kind: 6, flags: flags, payload: [1, 2, 3, 4, 5, 6, 7, 8])
    }

    static func window(_ stream: UInt32, _ bytes: UInt32) -> TestFrame {
        TestFrame(kind: 8, stream: stream, payload: big(bytes))
    }

    static let get = [(":method", "GET"), (":scheme", "https"), (":path", "/"), (":authority", "a.example")]
    static let post = [(":method", "POST"), (":scheme", "https"), (":path", "/"), (":authority", "a.example")]
}

/// A real session and its scripted peer.
final class FramePeer {
    let shared = HTTP2Shared(headBytesMax: 16 << 10)
    let session: HTTP2Session
    /// In the order in which they began.
    private(set) var streams: [HTTP2Stream] = []
    private(set) var faults: [HTTP2Fault] = []
    private var unread: [UInt8] = []
    private var received: [UInt8] = []
    var nowMs: UInt64 = 1_000

    init(isServer: Bool = true) {
        session = HTTP2Session(shared, isServer: isServer, isSecure: true, owner: 0)
        if isServer { send(bytes: Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)) }
        send(.settings())
        // A client's first bytes are no frame.
        if !isServer { received = Array(session.drainOutput().dropFirst(24)) }
        _ = receive()
    }

    deinit {
        for stream in streams { stream.free() }
        while let stream = session.anyStream { stream.free() }
        session.free()
        shared.free()
    }

    /// - Parameter pieces: how many bytes arrive at a time.
    func send(_ frames: TestFrame..., pieces: Int = .max) { send(bytes: frames.flatMap(\.bytes), pieces: pieces) }

    func send(bytes: [UInt8], pieces: Int = .max) {
        var rest = bytes[...]
        while !rest.isEmpty {
            unread += rest.prefix(pieces)
            rest = rest.dropFirst(pieces)
            processInput()
        }
    }

    private func processInput() {
        while true {
            let (count, event) = session.read(unread.span, nowMs: nowMs)
            unread.removeFirst(count)
            switch event {
            case .none: return
            case .opened(let stream): streams.append(stream)
            case .broken(let stream):
                if let fault = stream.fault { faults.append(fault) }
                streams.removeAll { $0 == stream }
                stream.close()
            case .refused(let fault): faults.append(fault)
            case .failed: if let fault = session.fault { faults.append(fault) }
            case .readable, .writable, .left: break
            }
        }
    }

    /// The frames that we sent since the last call.
    func receive() -> [TestFrame] {
        received += session.drainOutput()
        var frames: [TestFrame] = []
        while received.count >= 9 {
            let length = Int(received[0]) << 16 | Int(received[1]) << 8 | Int(received[2])
            guard received.count >= 9 + length else { break }
            let stream = received[5..<9].reduce(0) { $0 << 8 | UInt32($1) }
            frames.append(
                TestFrame(
                    kind: received[3], flags: received[4], stream: stream, payload: Array(received[9..<9 + length])))
            received.removeFirst(9 + length)
        }
        return frames
    }

    /// What a stream's reader gets now.
    func text(_ index: Int = 0) -> String { String(decoding: streams[index].readAll(), as: UTF8.self) }

    /// Ends a stream as its user does.
    func close(_ index: Int = 0) { streams.remove(at: index).close() }
}

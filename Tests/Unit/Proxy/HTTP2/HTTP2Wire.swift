// HTTP2Wire: a client of HTTP/2 in clear text for tests of whole workers: several requests on one connection, each in the form of HTTP/1.1.

@testable import Proxy

final class HTTP2Wire {
    let wire: Wire
    private let shared = HTTP2Shared(headBytesMax: 1 << 20)
    private let session: HTTP2Session
    private var unread: [UInt8] = []
    /// By stream: what has come of its response.
    private var texts: [HTTP2Stream] = []
    private var received: [[UInt8]] = []

    init(_ wire: Wire) throws {
        self.wire = wire
        session = HTTP2Session(shared, isServer: false, isSecure: false, owner: 0)
        try wire.send(session.drainOutput())
    }

    deinit {
        while let stream = session.anyStream { stream.free() }
        session.free()
        shared.free()
    }

    /// Sends a request on a stream of its own; returns its number here.
    func send(_ request: String) throws -> Int {
        guard let stream = session.open() else { throw WireFailure.ended }
        texts.append(stream)
        received.append([])
        _ = stream.send(Array(request.utf8))
        try wire.send(session.drainOutput())
        return texts.count - 1
    }

    /// The whole response to a request, in the form of HTTP/1.1.
    /// - Throws: when the stream or the connection ends without one.
    func response(_ number: Int) throws -> String {
        while true {
            received[number] += texts[number].readAll()
            if texts[number].isReceived { return String(decoding: received[number], as: UTF8.self) }
            if texts[number].isOver || session.fault != nil { throw WireFailure.reset }
            // Reading the body has opened the stream's window.
            try wire.send(session.drainOutput())
            unread += try wire.readSome()
            var event = HTTP2Event.readable(texts[number])
            while event != .none, session.fault == nil {
                let outcome = session.read(unread.span, nowMs: 0)
                unread.removeFirst(outcome.count)
                event = outcome.event
            }
            try wire.send(session.drainOutput())
        }
    }
}

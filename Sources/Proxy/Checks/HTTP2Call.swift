// HTTP2Call: one HTTP/2 request on a dedicated connection, for health checks. It handles bytes only and has no socket.
//
// The response is consumed as it arrives, so a server can't make the call buffer more than `ResponseReader` allows.

final class HTTP2Call {
    private static let bodyBytesMax = 16 << 10

    private let shared = HTTP2Shared(headBytesMax: 16 << 10)
    private let session: HTTP2Session
    private var stream: HTTP2Stream?
    private var incoming = IncomingBytes()

    private(set) var response = ResponseReader(readsBodyOf: StatusRanges([200...599]), bodyBytesMax: bodyBytesMax)
    private(set) var outcome = ResponseReader.Outcome.needMore

    /// - Parameter request: a complete request in HTTP/1.1 form, of a few KB at most.
    init(_ request: [UInt8], isSecure: Bool) {
        session = HTTP2Session(shared, isServer: false, isSecure: isSecure, owner: 0)
        stream = session.open()
        _ = stream?.send(request)
    }

    deinit {
        stream?.free()
        session.free()
        shared.free()
    }

    /// Returns the bytes to send to the server.
    func drainOutput() -> [UInt8] { session.drainOutput() }

    /// Processes data received from the server.
    func receive(_ bytes: some Collection<UInt8>) {
        incoming.append(bytes)
        while outcome == .needMore {
            let rest = incoming.rest
            let (count, event) = session.read(rest.span, nowMs: 0)
            _ = incoming.take(count)
            switch event {
            case .none: return
            case .readable(let stream): outcome = response.read(stream.readAll())
            case .broken(let stream): outcome = .refused((stream.fault ?? HTTP2Fault.closedStream).text)
            case .left where stream?.isOver == true: outcome = .refused(HTTP2Fault.closedStream.text)
            case .failed: outcome = .refused((session.fault ?? HTTP2Fault.closedStream).text)
            case .opened, .refused, .writable, .left: break
            }
        }
    }
}

/// The gRPC health checking protocol (grpc.health.v1.Health).
enum GRPCHealth {
    /// - Parameter service: empty: the server as a whole.
    static func request(for service: String, host: String? = nil) -> [UInt8] {
        let name = Array(service.utf8.prefix(127))
        var message: [UInt8] = name.isEmpty ? [] : [0x0a, UInt8(clamping: name.count)]
        message.append(contentsOf: name)
        let head = """
            POST /grpc.health.v1.Health/Check HTTP/1.1\r
            Host: \(host ?? "triad-check")\r
            Content-Type: application/grpc\r
            TE: trailers\r
            User-Agent: triad-check\r
            Content-Length: \(5 + message.count)\r
            \r

            """
        return [Array(head.utf8), [0, 0, 0, 0, UInt8(clamping: message.count)], message].flatMap(\.self)
    }

    static func evaluate(_ answer: ResponseReader, status: Int) -> Conversation.Step {
        guard status == 200 else { return .failed("HTTP \(status) instead of gRPC", FailureCause(status: status)) }
        // grpc-status is a trailer, or a header if the response has no message.
        switch answer.trailer("grpc-status") ?? answer.field("grpc-status") {
        case "0": break
        case "5": return .failed("gRPC: unknown service")
        case "12": return .failed("gRPC: grpc.health.v1.Health is not implemented")
        case "14": return .failed("gRPC: status 14", .unavailable)
        case nil:
            return .failed(
                answer.isCut ? "the response is too long for a gRPC health check" : "the server doesn't speak gRPC")
        case let other?: return .failed("gRPC: status \(Array(other.utf8).printable)")
        }
        return isServing(answer.body) ? .passed("gRPC: serving") : .failed("gRPC: not serving", .unavailable)
    }

    /// Whether the body is one uncompressed message whose `status` (field 1) is SERVING (1). Other fields are skipped.
    private static func isServing(_ body: [UInt8]) -> Bool {
        var rest = body.dropFirst(5)
        let declared = body.prefix(5).reduce(0) { $0 &<< 8 | Int(clamping: $1) }
        guard declared == rest.count else { return false }
        var status = 0
        while !rest.isEmpty {
            guard let tag = varint(&rest) else { return false }
            if tag & 7 == 0 {
                guard let value = varint(&rest) else { return false }
                if tag >> 3 == 1 { status = value }
            } else {
                guard let count = length(ofWireType: tag & 7, &rest), 0...rest.count ~= count else { return false }
                rest = rest.dropFirst(count)
            }
        }
        return status == 1
    }

    /// The size of a field's value that is no varint.
    private static func length(ofWireType type: Int, _ rest: inout ArraySlice<UInt8>) -> Int? {
        switch type {
        case 1: 8
        case 2: varint(&rest)
        case 5: 4
        default: nil
        }
    }

    private static func varint(_ rest: inout ArraySlice<UInt8>) -> Int? {
        var value = 0
        for shift in stride(from: 0, to: 64, by: 7) {
            guard let byte = rest.popFirst() else { return nil }
            value |= Int(clamping: byte & 0x7f) &<< shift
            if byte < 0x80 { return value }
        }
        return nil
    }
}

// HTTP2Fuzz: HTTP/2 header blocks and connections. Each stream must yield at most one HTTP/1.1 message, which must not
// depend on how the input is split.

@testable import Proxy

enum HPACKFuzz {
    /// Two decoders must agree on each block, and store its fields contiguously.
    static func run(_ input: [UInt8]) throws {
        let shared = HTTP2Shared(headBytesMax: 4 << 10)
        defer { shared.free() }
        var decoders = [HeaderDecoder(shared.state.pointee.tables), HeaderDecoder(shared.state.pointee.tables)]
        defer { for decoder in decoders { decoder.free() } }
        // Length-prefixed header blocks of one connection.
        var rest = input[...]
        while let length = rest.popFirst() {
            let block = Array(rest.prefix(Int(length)))
            rest = rest.dropFirst(Int(length))
            let texts = try decoders.indices.map { index -> [UInt8]? in
                var list = shared.state.pointee.list
                list.clear()
                guard (try? decoders[index].decode(block.span, into: &list)) != nil else { return nil }
                var end = 0
                for place in 0..<list.count {
                    try require(Int(list[place].start) == end, "field \(place) isn't contiguous")
                    try require(list[place].nameEnd <= list[place].end, "field \(place) ends before it begins")
                    end = Int(list[place].end)
                }
                try require(end == list.end, "extra bytes after the last field")
                return list.read { bytes in (0..<bytes.count).map { bytes[$0] } }
            }
            try require(texts[0] == texts[1], "\(texts)")
            if texts[0] == nil { return }
        }
    }
}

enum FramesFuzz {
    /// The result of one connection.
    private struct Outcome {
        /// Each stream's raw output. Its chunking depends on how the input is split.
        var texts: [UInt32: [UInt8]] = [:]
        /// Heads with dechunked bodies.
        var messages: [UInt32: [UInt8]] = [:]
        var whole: Set<UInt32> = []
        var refused: Set<UInt32> = []
        var fault: HTTP2Fault?
    }

    static func run(_ input: [UInt8]) throws {
        let outcome = talk(input, pieces: nil)
        var division = Division(input)
        let other = talk(input, pieces: { division.next(40) })
        try require(
            other.messages == outcome.messages && other.fault == outcome.fault && other.refused == outcome.refused,
            "splitting changes the result")
        for (stream, text) in outcome.texts where !outcome.refused.contains(stream) && outcome.fault == nil {
            try check(text, isWhole: outcome.whole.contains(stream))
        }
    }

    private static func talk(_ input: [UInt8], pieces: (() -> Int)?) -> Outcome {
        let shared = HTTP2Shared(headBytesMax: 4 << 10, nonce: 0)
        let session = HTTP2Session(shared, isServer: true, isSecure: true, owner: 0)
        defer {
            while let stream = session.anyStream { stream.close() }
            session.free()
            shared.free()
        }
        var outcome = Outcome()
        var (unread, rest) = (Array(HTTP2Session.preface.description.utf8), input[...])
        while true {
            let (count, event) = session.read(unread.span, nowMs: 1)
            unread.removeFirst(count)
            switch event {
            case .opened(let stream), .readable(let stream):
                outcome.texts[stream.state.pointee.number, default: []] += stream.readAll()
                if stream.isReceived { outcome.whole.insert(stream.state.pointee.number) }
            case .broken(let stream):
                outcome.refused.insert(stream.state.pointee.number)
                stream.close()
            case .failed: outcome.fault = session.fault
            case .refused, .writable, .left: break
            case .none:
                if rest.isEmpty || session.fault != nil {
                    for (stream, text) in outcome.texts where !outcome.refused.contains(stream) {
                        outcome.messages[stream] = content(text)
                    }
                    return outcome
                }
                let next = rest.prefix(max(1, pieces?() ?? rest.count))
                unread += next
                rest = rest.dropFirst(next.count)
            }
        }
    }

    private static func headEnd(_ text: [UInt8]) -> Int? {
        text.indices.first { text[$0...].starts(with: "\r\n\r\n".utf8) }.map { $0 + 4 }
    }

    private static func content(_ text: [UInt8]) -> [UInt8] {
        guard let end = headEnd(text), String(decoding: text[..<end], as: UTF8.self).contains("\r\ntransfer-encoding: ")
        else { return text }
        let body = Array(text[end...])
        var (message, framer, at) = (Array(text[..<end]), BodyFramer.chunked, 0)
        while at < body.count, !framer.isDone, !framer.isBroken {
            let piece = framer.step(body.span, from: at)
            if piece.kind == .data { message += body[at..<piece.end] }
            at = piece.end
        }
        return message
    }

    /// If the HTTP/1.1 parser accepts the head, no bytes may follow the message.
    private static func check(_ text: [UInt8], isWhole: Bool) throws {
        var fields = FieldTable(max: 1_024)
        guard let end = headEnd(text) else { return try require(false, "no head: \(text)") }
        guard let head = try? RequestHead.parse(Array(text[..<end]).span, into: &fields, bodyMax: .max) else { return }
        guard !head.upgrades else { return }
        var framer = head.framing
        let body = Array(text[end...])
        let seen = framer.advance(body.span)
        // Trailers may be rejected, as in HTTP/1.1.
        guard !framer.isBroken else { return }
        try require(seen == body.count, "\(body.count - seen) bytes after the message")
        // The converse doesn't hold: a stream can still be open after its declared length has arrived.
        try require(framer.isDone || !isWhole, "the stream ended with an incomplete message")
    }
}

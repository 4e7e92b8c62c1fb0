// Worker+Challenges: answers ACME http-01 challenges (RFC 8555, 8.3) before any rule applies, including a redirect to
// HTTPS. Requests for other paths, including the challenges of other ACME clients, go to the servers.

/// The path of one challenge, and the response body for it.
public struct HTTPChallenge: Sendable, Equatable {
    private static let folder = "/.well-known/acme-challenge/"

    let path: [UInt8]
    let text: [UInt8]

    public init(token: String, text: String) {
        path = Array("\(Self.folder)\(token)".utf8)
        self.text = Array(text.utf8)
    }
}

extension Worker {
    /// Request phase: answers the request if it is for a challenge. Returns true if it is not.
    @inline(__always) mutating func answerChallenge(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        if tls.challenges.isEmpty { return true }
        let path = request.head.path
        let asked = buffers.bytes(request.from) { bytes in
            tls.challenges.firstIndex { challenge in
                challenge.path.count == path.count
                    && challenge.path.indices.allSatisfy { challenge.path[$0] == bytes[path.lowerBound + $0] }
            }
        }
        guard let asked else { return true }
        let body = ContiguousArray(tls.challenges[asked].text)
        let line = "HTTP/1.1 200 OK\r\nContent-Length: \(body.count)\r\nContent-Type: text/plain\r\n"
        var texts = TextStore()
        let text = AnswerText(head: texts.store(line, buffers), body: texts.store(body, buffers))
        answer(slot, .ok, request, text: text)
        for buffer in texts.buffers { buffers.release(buffer) }
        return false
    }
}

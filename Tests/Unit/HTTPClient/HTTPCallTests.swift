// HTTPCallTests: a failed call says whether its request was sent, so that no change is sent twice.

import Glibc
import Proxy
import Testing

@testable import NodeHTTPClient

@Suite struct HTTPCallTests {
    @Test(arguments: [false, true]) func aPortThatNeverResponds(isListening: Bool) throws {
        let socket = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        defer { System.close(socket) }
        try System.bind(socket, try #require(SocketAddress("127.0.0.1:0")))
        if isListening { try System.listen(socket, backlog: 1) }
        let address = try #require(System.localAddress(socket))

        let problem = try #require(throws: HTTPError.self) {
            try HTTPCall().send(
                Array("GET / HTTP/1.0\r\n\r\n".utf8), to: address, over: nil, deadline: System.deadline(afterMs: 2_000))
        }
        #expect(problem.isRefused == !isListening)
        #expect(problem.wasSent == isListening)
    }
}

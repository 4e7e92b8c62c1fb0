// NoticePrivacyTests: the public text of the data plane's notices has no client data.

import Gossip
import Proxy
import Testing

@testable import NodeDaemon
@testable import NodeStatus

@Suite struct NoticePrivacyTests {
    private static func address(_ text: String) throws -> SocketAddress {
        try #require(SocketAddress(address: text, port: 0))
    }

    @Test(arguments: [
        ProxyNotice.Kind.requestRefused, .responseRefused, .shortage, .clientHandshake, .serverHandshake,
        .clientTimeout, .serverTimeout,
    ]) func clientsStayOutOfWhatEverybodyReads(kind: ProxyNotice.Kind) throws {
        for request in ["GET /reset/secret", "GET reset/secret", "Cookie: secret", "secret", ""] {
            let notice = ProxyNotice(
                kind: kind, reason: "the peer refused the reason: 1 (RFC 9112, 5)", request: request,
                client: try Self.address("192.0.2.7"), frontend: "web", backend: "api", server: "api/api_1")
            let received = StatusEvent(atMs: 0, node: "n1", kind: notice.event.rawValue, text: notice.text.whole)
            var own = received
            own.publicText = notice.text.publicText
            for text in [own.redactedText, received.redactedText] {
                #expect(!text.contains("secret") && !text.contains("192.0.2.7"), "\(text)")
                #expect(text.contains(notice.isAboutClients ? "frontend web" : "server api/api_1"), "\(text)")
                #expect(text.contains("(RFC 9112, 5)"), "\(text)")
            }
            #expect(request.isEmpty || notice.text.whole.contains(request))
        }
    }
}

// SchemeMistakeTests: which responses show that a server wants HTTPS, and which are an ordinary 400 or redirect.

import Testing

@testable import Proxy

@Suite struct SchemeMistakeTests {
    private static let request = "GET /cart?a=1 HTTP/1.1\r\nAccept: */*\r\nhost: shop.example\r\n\r\n"

    private func loops(_ fields: String, request: String = Self.request) throws -> Bool {
        let response = Array("HTTP/1.1 301 Moved\r\n\(fields)\r\n\r\n".utf8)
        let head = Array(request.utf8)
        var table = FieldTable(max: 16)
        _ = try ResponseHead.parse(response.span, into: &table, isHead: false)
        return SchemeMistake.redirectsToItself(response.span, table, request: head.span)
    }

    @Test(arguments: [
        ("Location: https://shop.example/cart?a=1", true),
        ("Location: https://shop.example/cart", false),
        ("Location: https://shop.example/cart?a=12", false),
        ("Location: https://shop.example:8443/cart?a=1", false),
        ("Location: https://blog.example/cart?a=1", false),
        ("Location: http://shop.example/cart?a=1", false),
        ("Location: https://", false),
        ("Location: https://shop.example/cart?a=1\r\nSet-Cookie: seen=1", false),
        ("Retry-After: 5\r\nLocation: https://shop.example/cart?a=1", false),
        ("Server: a", false),
    ]) func onlyTheSameURLIsALoop(fields: String, isLoop: Bool) throws {
        #expect(try loops(fields) == isLoop)
    }

    @Test func aTruncatedRequestIsNoLoop() throws {
        let whole = Array(Self.request.utf8)
        for count in 0..<whole.count - 3 {
            let request = String(decoding: whole.prefix(count), as: UTF8.self)
            #expect(try !loops("Location: https://shop.example/cart?a=1", request: request))
        }
    }

    @Test(arguments: [
        ("<head><title>400 The plain HTTP request was sent to HTTPS port</title>", true),
        ("Reason: You're speaking plain HTTP to an SSL-enabled server port.", true),
        ("Client sent an HTTP request to an HTTPS server.\n", true),
        ("This combination of host and port requires TLS", true),
        ("This combination of host and port requires TL", false),
        ("{\"error\": \"the callback must use HTTPS\"}", false),
        ("", false),
    ]) func onlyKnownPagesAskForTLS(body: String, asks: Bool) {
        let bytes = Array(body.utf8)
        let isFound = SchemeMistake.asksForTLS(bytes.span)
        #expect(isFound == asks)
    }
}

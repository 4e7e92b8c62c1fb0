// WorkerPieces: fragments of real traffic that the fuzzer combines. Inputs refer to fragments by index, so add new ones
// at the end.

enum WorkerPieces {
    /// HTTP/1.1, PROXY and TLS fragments for either side.
    static let texts: [[UInt8]] =
        requests.map { Array("\($0)\r\n\r\n".utf8) } + answers.map { Array($0.utf8) }
        + bodies.map { Array($0.utf8) } + [proxyHeader, hello]

    /// HTTP/2 frames for any stream.
    static let frames: [[UInt8]] = [
        Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frame(4),
        frame(4), frame(4, 1), frame(4, 0, [0, 4, 0, 0, 0, 1]), frame(4, 0, [0, 4, 0x7f, 0xff, 0xff, 0xff]),
        frame(4, 0, [0, 1, 0, 0, 0, 0, 0, 3, 0, 0, 0, 1]),
        // Requests, then responses, with and without END_STREAM.
        frame(1, 5, get), frame(1, 4, get), frame(1, 4, post), frame(1, 0, get), frame(1, 5, get + long),
        frame(1, 5, get + [UInt8](repeating: 0xbe, count: 60)), frame(1, 4, webSocket),
        frame(1, 5, [0x88]), frame(1, 4, [0x88]), frame(1, 4, [0x88, 0x0f, 0x0d, 1, 0x35]),
        frame(1, 4, [0x08, 3] + Array("103".utf8) + long), frame(1, 4, [0x08, 3] + Array("103".utf8) + [0xbe]),
        frame(1, 5, [0x8d]), frame(1, 5, field("grpc-status", "0")),
        frame(1, 0x2d, [2, 0, 0, 0, 3, 7] + get + [0, 0]),
        frame(9, 4, field("x-more", "1")), frame(9, 0, long),
        frame(0, 0, Array("hello".utf8)), frame(0, 1, Array("world".utf8)), frame(0, 1),
        frame(0, 0, [UInt8](repeating: 0x78, count: 1_200)), frame(0, 9, [3, 0x61, 0, 0, 0]),
        frame(3, 0, [0, 0, 0, 8]), frame(3, 0, [0, 0, 0, 0]), frame(3, 0, [0, 0, 0, 7]),
        frame(6, 0, [1, 2, 3, 4, 5, 6, 7, 8]), frame(7, 0, [0, 0, 0, 1, 0, 0, 0, 0]),
        frame(7, 0, [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]), frame(8, 0, [0, 0, 0x40, 0]),
        frame(8, 0, [0x7f, 0xff, 0xff, 0xff]), frame(2, 0, [0, 0, 0, 0, 9]),
    ]

    private static let requests = [
        "GET / HTTP/1.1\r\nHost: a.example", "GET /old/x?a=b HTTP/1.1\r\nHost: b.example:80\r\nX-Request-Id: abc",
        "HEAD / HTTP/1.1\r\nHost: a\r\nConnection: close", "GET / HTTP/1.0",
        "POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 10", "PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 70000\r\nExpect: 100-continue",
        "GET /ws HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: "
            + "dGhlIHNhbXBsZSBub25jZQ==",
        "OPTIONS * HTTP/1.1\r\nHost: a\r\nMax-Forwards: 0", "GET http://c.example/x HTTP/1.1\r\nHost: c.example",
        "GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.1, 10.0.0.1\r\nForwarded: for=\"[2001:db8::1]\"\r\n"
            + "Cookie: srv=AAAAAAAAAAAAAAAAAAAAAA; x=y\r\ntraceparent: 00-0af7651916cd43dd8448eb211c80319c-00f0-01",
        "GET / HTTP/1.1\r\nHost: a\r\nAuthorization: Negotiate YII=",
    ]

    private static let answers = [
        "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: x\r\n\r\n5;a=b\r\nhello\r\n0\r\nx: y\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n",
        "HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n", "HTTP/1.1 100 Continue\r\n\r\n",
        "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n", "HTTP/1.1 204 No Content\r\n\r\n",
        "HTTP/1.1 304 Not Modified\r\nContent-Length: 7\r\n\r\n",
        "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
        "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: NTLM\r\nContent-Length: 0\r\n\r\n",
        "HTTP/1.1 503 Service Unavailable\r\nKeep-Alive: timeout=1\r\nSet-Cookie: a=b\r\nConnection: close\r\n\r\n",
    ]

    private static let bodies = [
        "0123456789", "a\r\n0123456789\r\n", "0\r\n\r\n", "0\r\nx-sum: 1\r\n\r\n", "400\r\n", "\r\n", "x",
        "X-Long: \(String(repeating: "v", count: 500))\r\n", "GET /\(String(repeating: "p", count: 1_200))",
        "PROXY TCP4 192.0.2.1 192.0.2.2 1 65535\r\n", "PROXY UNKNOWN\r\n", "ffffffffffffffff\r\n",
        String(repeating: "data", count: 400),
    ]

    /// Version 2, with an extension that says that the client came over TLS.
    private static let proxyHeader: [UInt8] =
        [
            13, 10, 13, 10, 0, 13, 10, 0x51, 0x55, 0x49, 0x54, 10, 0x21, 0x11, 0, 20, 192, 0, 2, 1, 192, 0, 2, 2, 0, 9,
            0, 80,
        ]
        + [0x20, 0, 5, 1, 0, 0, 0, 0]

    /// A ClientHello that names a.example and little else.
    private static let hello: [UInt8] =
        [22, 3, 1, 0, 65, 1, 0, 0, 61, 3, 3] + [UInt8](repeating: 7, count: 32) + [0, 0, 2, 0x13, 1, 1, 0, 0, 18]
        + [0, 0, 0, 14, 0, 12, 0, 0, 9] + Array("a.example".utf8)

    private static let get: [UInt8] = [0x82, 0x86, 0x84, 0x41, 1, 0x61]
    private static let post: [UInt8] = [0x83, 0x87, 0x84, 0x41, 1, 0x61]
    private static let webSocket: [UInt8] =
        [0x02, 7] + Array("CONNECT".utf8) + [0x86, 0x84, 0x41, 1, 0x61] + field(":protocol", "websocket")
    /// A field that enters the HPACK dynamic table.
    private static let long = [0x40] + field("x-a", String(repeating: "v", count: 120)).dropFirst()

    private static func field(_ name: String, _ value: String) -> [UInt8] {
        [0, UInt8(name.utf8.count)] + Array(name.utf8) + [UInt8(value.utf8.count)] + Array(value.utf8)
    }

    private static func frame(_ kind: UInt8, _ flags: UInt8 = 0, _ payload: [UInt8] = []) -> [UInt8] {
        [0, UInt8(payload.count >> 8), UInt8(payload.count & 255), kind, flags, 0, 0, 0, 0] + payload
    }

    /// Returns a frame with its stream ID set, if its type has one.
    static func frame(_ index: Int, stream: UInt8) -> [UInt8] {
        var frame = frames[index % frames.count]
        guard frame.count >= 9, frame[0] == 0, frame[3] != 4, frame[3] != 6, frame[3] != 7, stream > 0 else {
            return frame
        }
        let number = 2 * Int(stream) - 1
        (frame[7], frame[8]) = (UInt8(number >> 8), UInt8(number & 255))
        return frame
    }
}

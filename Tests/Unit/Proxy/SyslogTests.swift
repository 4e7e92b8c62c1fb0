// SyslogTests: messages as receivers read them, over UDP and TCP, from the access log and from events.

import Glibc
import Testing

@testable import Proxy

@Suite("Syslog") struct SyslogTests {
    private static let line = Array("hello".utf8)
    private static let some = SyslogReceiver.udp(
        SocketAddress(high: 0xc000_0201 << 32, low: 0, port: 514, isIPv6: false))

    private func message(_ receiver: SyslogReceiver, _ format: SyslogOptions.Format, _ time: Int = 0) -> String {
        var options = SyslogOptions()
        options.format = format
        let writer = SyslogWriter(receiver, options)
        return String(decoding: writer.message(Self.line, .warning, name: "access", time: time), as: UTF8.self)
    }

    @Test func formats() throws {
        let host = System.hostName
        // local0 and a warning: 16 * 8 + 4.
        let fresh = "<132>1 2026-11-25T03:28:41Z \(host) triad \(getpid()) access - hello"
        #expect(message(Self.some, .rfc5424, 1_795_577_321) == fresh)
        let tcp = SyslogReceiver.tcp(try #require(SocketAddress("192.0.2.1:601")))
        #expect(message(tcp, .rfc5424, 1_795_577_321) == "\(fresh.utf8.count) \(fresh)")
        let old = message(Self.some, .rfc3164)
        #expect(old.hasPrefix("<132>") && old.hasSuffix(" \(host) triad[\(getpid())]: hello"))
        #expect(message(tcp, .rfc3164).hasSuffix("hello\n"))
        // Its own machine's name isn't in it, whatever the format.
        #expect(message(.local, .rfc5424).hasSuffix(":00 triad[\(getpid())]: hello"))
    }

    /// A socket that receives datagrams.
    private func receiver() throws -> (descriptor: Int32, address: SocketAddress) {
        let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue), 0)
        var limit = timeval(tv_sec: waitMsMax / 1_000, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        try System.bind(descriptor, SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 0, isIPv6: false))
        return (descriptor, try #require(System.localAddress(descriptor)))
    }

    private func receive(_ descriptor: Int32) -> String {
        var bytes = [UInt8](repeating: 0, count: 8_192)
        let count = uninterrupted { Int32(recv(descriptor, &bytes, bytes.count, 0)) }
        return String(decoding: bytes.prefix(Int(max(0, count))), as: UTF8.self)
    }

    @Test("each request is a message with its id and its trace") func accessLog() throws {
        let (descriptor, address) = try receiver()
        defer { close(descriptor) }
        let server = try TestServer.saying("x")
        let plane = try TestPlane([server.route]) {
            $0.accessLog = AccessLogSettings(target: .syslog(.udp(address)))
        }
        let wire = try plane.connect()
        let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
        try wire.send("GET /a HTTP/1.1\r\nHost: a\r\nX-Request-Id: mine\r\ntraceparent: \(trace)\r\n\r\n")
        _ = try wire.readMessage()
        let text = receive(descriptor)
        #expect(text.hasPrefix("<134>1 ") && text.contains("\"target\":\"/a\""))
        #expect(text.contains("\"requestId\":\"mine\",\"traceparent\":\"\(trace)\""))
        #expect(server.requests.first?["traceparent"] == [trace])
    }

    @Test("events go over TCP, and again when the receiver comes back") func events() throws {
        let first = try TestServer { wire, _, log in
            var message = WireMessage()
            message.startLine = try wire.readLine()
            log.record(message)
        }
        let address = try #require(SocketAddress("127.0.0.1:\(first.port)"))
        var options = SyslogOptions()
        options.format = .rfc3164
        let sender = try SyslogSender(.tcp(address), options)
        sender.send("one", .error, name: "test")
        #expect(eventually { first.requests.first?.startLine.hasSuffix(": one") ?? false })
        // Its connection ended with that line. What is sent until that shows is lost.
        #expect(
            eventually {
                sender.send("two", .error, name: "test")
                return first.requests.last?.startLine.hasSuffix(": two") ?? false
            })
        sender.stop(waits: true)
    }
}

// ServiceCheckTests: health checks of databases, caches and mail servers, with responses from real ones.

import Testing

@testable import Proxy

@Suite("Checks in a service's own protocol") struct ServiceCheckTests {
    /// Feeds the check these responses; nil closes the connection.
    private func talk(
        _ check: ServiceCheck, isSecure: Bool = false, _ answers: [[UInt8]?]
    ) -> (sent: [[UInt8]], end: Conversation.Step) {
        let own = SocketAddress(address: "10.0.0.11", port: 40_000)
        var conversation = Conversation(check, from: own, isSecure: isSecure)
        var (sent, answers) = ([[UInt8]](), answers[...])
        while true {
            switch conversation.next() {
            case .say(let bytes): sent.append(bytes)
            case .secure(let bytes): sent.append(bytes + Array("TLS".utf8))
            case .listen:
                guard let answer = answers.popFirst() else { return (sent, .listen) }
                if let answer { conversation.receive(answer) } else { conversation.end() }
            case let end: return (sent, end)
            }
        }
    }

    private func talk(_ check: ServiceCheck, _ answers: [String?]) -> (sent: [String], end: Conversation.Step) {
        let (sent, end) = talk(check, answers.map { $0.map { Array($0.utf8) } })
        return (sent.map { String(decoding: $0, as: UTF8.self) }, end)
    }

    @Test func text() {
        var check = ServiceCheck(.text)
        (check.send, check.receive) = ("PING\r\n", "PONG")
        let (sent, end) = talk(check, ["+PO", "NG\r\n"])
        #expect(sent == ["PING\r\n"] && end == .passed("responded as expected"))
        #expect(talk(check, ["-ERR\r\n", nil]).end == .failed("the response doesn't contain \"PONG\""))
        check.send = nil
        #expect(talk(check, ["PONG"]).sent.isEmpty)
    }

    @Test func steps() {
        var check = ServiceCheck(.text)
        check.steps = [("", "OK"), ("STAT\n", "ready"), ("", "OK"), ("QUIT\n", "")].map {
            ServiceCheck.Step(send: Array($0.utf8), receive: Array($1.utf8))
        }
        let (sent, end) = talk(check, ["OK\n", "OK rea", "dy\n"])
        #expect(sent == ["STAT\n", "QUIT\n"] && end == .passed("responded as expected"))
        #expect(talk(check, ["wait\n"]).sent.isEmpty)
        // The greeting's OK doesn't count for a later step.
        #expect(talk(check, ["OK\n", "ready\n", nil]).end == .failed("the response doesn't contain \"OK\""))
    }

    @Test(
        arguments: [
            ("300c02010161070a010004000400", .passed("LDAP responds")),
            ("3084000000100201016184000000070a010004000400", .passed("LDAP responds")),
            ("300c02010161070a013004000400", .passed("LDAP responds")),
            ("300e02010161090a0134040004026e6f", .failed("LDAP: unavailable: no")),
            ("300c02010078070a010804000400", .failed("LDAP: result code 8")),
            ("300c020101", .listen), ("3003020101", .failed("the server doesn't speak the LDAP protocol")),
        ] as [(String, Conversation.Step)])
    func ldap(response: String, expected: Conversation.Step) {
        let (sent, end) = talk(ServiceCheck(.ldap), [[UInt8](hexadecimal: response)])
        #expect(end == expected && sent[0].hexadecimal() == "300c020101600702010304008000")
        #expect((sent.last?.hexadecimal() == "30050201024200") == (expected == .passed("LDAP responds")))
    }

    @Test func dns() {
        func header(code: UInt8, id: UInt8 = 0) -> [UInt8] { [0, id, 0x81, code, 0, 0, 0, 0, 0, 0, 0, 0] }
        var check = ServiceCheck(.dns)
        let stranger = Conversation.Step.failed("the server doesn't speak the DNS protocol")
        #expect(talk(check, [header(code: 5)]).end == .passed("DNS responds"))
        #expect(talk(check, [header(code: 2)]).end == .failed("DNS: SERVFAIL for localhost"))
        #expect(talk(check, [header(code: 0, id: 9)]).end == stranger)
        #expect(talk(check, [DNSCheck(name: nil, id: 0).query]).end == stranger, "an echo isn't a response")
        (check.query, check.usesTCP) = ("a.bc", true)
        let (sent, end) = talk(check, [[0, 12], header(code: 0)])
        #expect(sent.map { $0.hexadecimal() } == ["001600000100000100000000000001610262630000010001"])
        #expect(end == .passed("DNS responds"))
        #expect(talk(check, [[0, 12], header(code: 3)]).end == .failed("DNS: NXDOMAIN for a.bc"))
    }

    @Test func smtp() {
        let check = ServiceCheck(.smtp)
        let (sent, end) = talk(
            check, ["220-mail.example\r\n", "220 ESMTP\r\n", "250-SIZE\r\n250 HELP\r\n", "221 2.0.0 Bye\r\n"])
        #expect(sent == ["EHLO [10.0.0.11]\r\n", "QUIT\r\n"] && end == .passed("SMTP answers"))
        #expect(talk(check, ["220 a\r\n", "250 HELP\r\n", nil]).end == .passed("SMTP answers"))
        let old = talk(check, ["220 a\r\n", "502 what?\r\n", "250 a\r\n", nil])
        #expect(old.sent[1] == "HELO [10.0.0.11]\r\n" && old.end == .passed("SMTP answers"))
        #expect(talk(check, ["220 a\r\n", "502 what?\r\n", "502 no\r\n"]).end == .failed("SMTP: 502 no"))
        #expect(talk(check, ["421 too busy\r\n"]).end == .failed("SMTP: 421 too busy"))
        #expect(talk(check, [String?]([nil])).end == .failed("the server closed the connection"))
    }

    @Test func redis() {
        var check = ServiceCheck(.redis)
        let replica = "*5\r\n$5\r\nslave\r\n$8\r\n10.0.0.1\r\n:6379\r\n$9\r\nconnected\r\n:0\r\n"
        let (sent, end) = talk(check, ["+PONG\r\n*3\r\n$6", "\r\nmaster\r\n:0\r\n*0\r\n"])
        #expect(sent == ["*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nROLE\r\n"] && end == .passed("Redis is a master"))
        #expect(talk(check, ["+PONG\r\n", replica]).end == .failed("Redis is a replica", .standby))
        #expect(talk(check, ["-NOPERM\r\n", replica]).end == .failed("Redis is a replica", .standby))
        #expect(talk(check, ["-LOADING data\r\n", replica]).end == .failed("Redis: LOADING data"))
        #expect(
            talk(check, ["-NOAUTH Authentication required.\r\n"]).end
                == .failed("Redis: NOAUTH Authentication required."))
        check.role = .replica
        #expect(talk(check, ["+PONG\r\n", replica]).end == .passed("Redis is a replica"))
        let lost = replica.replacing("$9\r\nconnected", with: "$7\r\nconnect")
        #expect(talk(check, ["+PONG\r\n", lost]).end == .passed("Redis is a replica without its master: connect"))
        (check.role, check.password) = (.any, "secret")
        let (asked, passed) = talk(check, ["+OK\r\n", "+PONG\r\n"])
        #expect(
            asked == ["*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n*1\r\n$4\r\nPING\r\n"] && passed == .passed("Redis answers"))
        #expect(talk(check, ["HTTP/1.1 400 Bad Request\r\n"]).end == .listen)
        check.password = nil
        #expect(
            talk(check, ["HTTP/1.1 400 Bad Request\r\n"]).end == .failed("the server doesn't speak the Redis protocol"))
    }

    @Test func postgresql() {
        let check = ServiceCheck(.postgresql)
        // SCRAM-SHA-256 is asked for.
        let password: [UInt8] = [0x52, 0, 0, 0, 23, 0, 0, 0, 10] + Array("SCRAM-SHA-256\0\0".utf8)
        let (sent, end) = talk(check, [Array(password[..<7]), Array(password[7...])])
        #expect(sent.count == 1 && sent[0][..<8] == [0, 0, 0, 41, 0, 3, 0, 0] && sent[0].count == 41)
        #expect(end == .passed("PostgreSQL answers"))
        // If no password is needed, the check logs out.
        let trusted: [UInt8] = [0x52, 0, 0, 0, 8, 0, 0, 0, 0]
        let ready: [UInt8] = [0x53, 0, 0, 0, 8, 0x61, 0, 0x62, 0, 0x5a, 0, 0, 0, 5, 0x49]
        let (words, isIn) = talk(check, [trusted, ready, nil])
        #expect(talk(check, [trusted, nil]).end == .failed("the server closed the connection"))
        #expect(words.last == [0x58, 0, 0, 0, 4] && isIn == .passed("PostgreSQL answers"))
        let error = Array("SFATAL\0C57P03\0Mthe database system is starting up\0\0".utf8)
        let starting = [0x45, 0, 0, 0, UInt8(error.count + 4)] + error
        #expect(talk(check, [starting]).end == .failed("PostgreSQL: the database system is starting up"))
        #expect(talk(check, [trusted + starting]).end == .failed("PostgreSQL: the database system is starting up"))
        let stranger = Conversation.Step.failed("the server doesn't speak the PostgreSQL protocol")
        for answer in [
            Array("HTTP/1.1 400".utf8), [0x52, 0, 0, 0, 4], [0x52, 0, 0, 0, 3], [0x52, 255, 255, 255, 255],
        ] {
            #expect(talk(check, [answer]).end == stranger)
        }
    }

    @Test("TLS starts at the point that each protocol specifies") func tls() {
        var check = ServiceCheck(.postgresql)
        check.database = "app"
        let (sent, end) = talk(check, isSecure: true, [[0x53], [0x52, 0, 0, 0, 8, 0, 0, 0, 5]])
        #expect(sent[0] == [0, 0, 0, 8, 4, 210, 22, 47] && sent[1] == Array("TLS".utf8))
        #expect(sent[2].holds("database\0app\0".utf8) && end == .passed("PostgreSQL answers"))
        #expect(talk(check, isSecure: true, [[0x4e]]).end == .failed("PostgreSQL refused TLS"))
        let greeting = packet([10] + Array("8.0.36\0".utf8) + [UInt8](repeating: 1, count: 50), 0)
        let (words, isIn) = talk(ServiceCheck(.mysql), isSecure: true, [greeting, packet([0, 0, 0], 3), nil])
        #expect(words[0].suffix(3) == Array("TLS".utf8) && words[0][3] == 1 && words[1][3] == 2)
        #expect(isIn == .passed("MySQL answers"))
    }

    @Test("an endless response fails the check", arguments: ServiceCheck.Service.allCases.filter { $0 != .tls })
    func endless(service: ServiceCheck.Service) {
        var check = ServiceCheck(service)
        check.receive = "PONG"
        let end = talk(check, Array(repeating: [UInt8](repeating: 0x32, count: 9_999), count: 9)).end
        guard case .failed = end else {
            Issue.record("\(end)")
            return
        }
    }

    private func packet(_ body: [UInt8], _ number: UInt8) -> [UInt8] { [UInt8(body.count), 0, 0, number] + body }

    @Test func mysql() {
        let check = ServiceCheck(.mysql)
        let greeting = packet([10] + Array("8.0.36\0".utf8) + [UInt8](repeating: 1, count: 50), 0)
        let (sent, end) = talk(check, [greeting, packet([0, 0, 0, 2, 0, 0, 0], 2), nil])
        #expect(sent.count == 2 && sent[1] == [1, 0, 0, 0, 1] && end == .passed("MySQL answers"))
        #expect(sent[0][3] == 1 && sent[0].holds(Array("triad\0\0mysql_native_password\0".utf8)))
        let other = packet([0xfe] + Array("caching_sha2_password\0".utf8) + [UInt8](repeating: 7, count: 21), 2)
        let (words, isIn) = talk(check, [greeting, other, packet([0, 0, 0], 4), nil])
        #expect(words[1] == [1, 0, 0, 3, 0] && isIn == .passed("MySQL answers"))
        let denied = packet([0xff, 0x15, 0x04] + Array("#28000Access denied".utf8), 2)
        #expect(talk(check, [greeting, denied]).end == .passed("MySQL answers"))
        let blocked = packet([0xff, 0x69, 0x04] + Array("Host is blocked".utf8), 0)
        #expect(talk(check, [blocked]).end == .failed("MySQL: Host is blocked"))
    }
}

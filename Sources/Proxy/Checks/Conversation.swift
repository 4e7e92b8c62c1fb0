// Conversation: the exchange of one health check with a service, in the service's own protocol. Pure.
//
// The result depends only on the server's bytes, never on how they are split into reads, and each byte is read once.
// Every exchange ends with a clean logout, because servers log clients that just disconnect, and MySQL blocks their
// hosts (max_connect_errors).

struct Conversation {
    enum Step: Equatable {
        /// Wait for data from the server.
        case listen
        case say([UInt8])
        /// Send these bytes, then start TLS.
        case secure(saying: [UInt8])
        case passed(String)
        case failed(String, FailureCause = .other)
    }

    let check: ServiceCheck
    /// The local address of the connection.
    private let own: SocketAddress?
    private let isSecure: Bool
    /// The server's name, if it has one.
    private let host: String?
    private var incoming = IncomingBytes()
    private var room = ServiceCheck.answerBytesMax
    private var hasMore = false
    private var hasEnded = false
    /// The number of messages sent so far.
    private var sentCount = 0
    /// The success reason to report once the server closes the connection.
    private var verdict: String?
    /// For `text`: the steps that haven't begun, and what the response to the last `send` must still contain.
    private var steps: ArraySlice<ServiceCheck.Step>
    private var searches: [(wanted: [UInt8], search: TextSearch)] = []
    /// For `smtp`: the code of the next reply, and whether the check has fallen back to HELO.
    private var awaitedCode = "220"
    private var sentHELO = false
    /// For `dns`.
    private let queryID: UInt16
    /// For `redis`: the unanswered commands, and the lines of a multi-line reply.
    private var asked: [String] = []
    private var lines: [String] = []
    /// For `grpc`.
    private var call: HTTP2Call?

    /// - Parameter isSecure: the check uses TLS. It is already established, unless the protocol negotiates it
    ///   (`startsTLS`).
    init(
        _ check: ServiceCheck, from own: SocketAddress? = nil, isSecure: Bool = false, host: String? = nil,
        queryID: UInt16 = 0
    ) {
        self.check = check
        self.own = own
        self.isSecure = isSecure
        self.host = host
        self.queryID = queryID
        steps = check.allSteps[...]
    }

    /// Appends data received from the server.
    mutating func receive(_ bytes: [UInt8]) {
        let known = bytes.prefix(room)
        incoming.append(known)
        room -= known.count
        hasMore = hasMore || known.count < bytes.count
    }

    /// The server closed the connection.
    mutating func end() { hasEnded = true }

    /// Returns the next step. After `say` and `secure`, call it again at once.
    mutating func next() -> Step {
        let step =
            switch check.service {
            case .text: text()
            case .postgresql: postgresql()
            case .mysql: mysql()
            case .redis: redis()
            case .smtp: smtp()
            case .grpc: grpc()
            case .ldap: ldap()
            case .dns: dns()
            case .tls: Step.passed("TLS handshake completed")
            }
        switch step {
        case .say: sentCount += 1
        case .secure:
            sentCount += 1
            // Discard cleartext that follows the server's agreement to TLS: an attacker may have injected it.
            incoming = IncomingBytes()
        case .listen where hasMore: return .failed("the server's response is too long")
        case .listen where hasEnded:
            return verdict.map { .passed($0) } ?? .failed("the server closed the connection")
        case .listen, .passed, .failed: break
        }
        return step
    }

    // MARK: text

    /// Steps that send nothing search the same response as the step before them, so their order doesn't matter.
    private mutating func text() -> Step {
        while !searches.isEmpty, let byte = incoming.take(1) {
            for index in searches.indices { searches[index].search.read(byte) }
            searches.removeAll(where: \.search.isFound)
        }
        if let wanted = searches.first?.wanted {
            return hasEnded ? .failed("the response doesn't contain \"\(wanted.printable)\"") : .listen
        }
        guard let step = steps.popFirst() else {
            return .passed(check.allSteps.allSatisfy(\.receive.isEmpty) ? "connected" : "responded as expected")
        }
        let following = steps.prefix(while: \.send.isEmpty)
        steps = steps.dropFirst(following.count)
        searches = ([step] + following).map(\.receive).filter { !$0.isEmpty }.map { ($0, TextSearch($0)) }
        return step.send.isEmpty ? text() : .say(step.send)
    }

    // MARK: PostgreSQL (protocol 3.0)

    /// A message consists of a type letter, a length that includes itself, and a body.
    private static let postgresqlBytes = 4...8_192
    private static let noPostgreSQL = Step.failed("the server doesn't speak the PostgreSQL protocol")

    /// The check passes if the server requests a password, or is ready for queries. AuthenticationOk isn't enough: the
    /// server checks the role and the database after sending it.
    private mutating func postgresql() -> Step {
        if isSecure, sentCount == 0 { return .say(Self.big(8, 4) + Self.big(80_877_103, 4)) }
        if isSecure, sentCount == 1, incoming.rest.first != UInt8(ascii: "E") {
            guard let answer = incoming.take(1)?.first else { return .listen }
            if answer == UInt8(ascii: "S") { return .secure(saying: []) }
            return answer == UInt8(ascii: "N") ? .failed("PostgreSQL refused TLS") : Self.noPostgreSQL
        }
        if sentCount == (isSecure ? 2 : 0) {
            let body =
                Self.big(196_608, 4)
                + Array("user\0\(check.user ?? "postgres")\0database\0\(check.database ?? "postgres")\0\0".utf8)
            return .say(Self.big(body.count + 4, 4) + body)
        }
        while verdict == nil, let kind = incoming.rest.first {
            // Authentication, error, notice, parameter, key for cancelling, and ready for query.
            guard "RENSKZ".utf8.contains(kind) else { return Self.noPostgreSQL }
            guard let length = incoming.rest.number(1, count: 4) else { return .listen }
            guard Self.postgresqlBytes ~= length else { return Self.noPostgreSQL }
            guard let body = incoming.take(1 + length)?.dropFirst(5) else { return .listen }
            switch kind {
            case UInt8(ascii: "E"):
                // Each field is a letter and a string; M is the error message.
                let message = body.split(separator: 0).first { $0.first == UInt8(ascii: "M") }?.dropFirst() ?? []
                return .failed("PostgreSQL: \(message.printable)")
            case UInt8(ascii: "R"):
                guard let wanted = body.number(0, count: 4) else { return Self.noPostgreSQL }
                if wanted != 0 { return .passed("PostgreSQL answers") }
            case UInt8(ascii: "Z"):
                verdict = "PostgreSQL answers"
                return .say([UInt8(ascii: "X"), 0, 0, 0, 4])
            default: break
            }
        }
        return .listen
    }

    // MARK: MySQL (protocol 10)

    private enum MySQL {
        static let packetBytes = 1...8_192
        /// The error "access denied", which shows that the server works.
        static let denied = 1045
        /// Capability flags (long passwords, protocol 4.1, its authentication, auth plugins), then the maximum packet
        /// size and the character set (UTF-8).
        static let login: [UInt8] = [0x01, 0x82, 0x08, 0x00, 0, 0, 0, 1, 33] + [UInt8](repeating: 0, count: 23)
        static let tls: [UInt8] = [0x01, 0x8a] + login.dropFirst(2)
        static let password = Array("mysql_native_password\0".utf8)
        static let none = Step.failed("the server doesn't speak the MySQL protocol")
    }

    /// A packet consists of a length, a sequence number and a body. The server sends its greeting first.
    private mutating func mysql() -> Step {
        if isSecure, sentCount == 1 { return .say(login(2)) }
        guard verdict == nil else { return .listen }
        guard let length = incoming.rest.prefix(3).reversed().number(0, count: 3) else { return .listen }
        guard MySQL.packetBytes ~= length else { return MySQL.none }
        guard let packet = incoming.take(4 + length), let before = packet.byte(3) else { return .listen }
        let (number, body) = (before &+ 1, packet.dropFirst(4))
        if body.first == 0xff {
            let code = body.part(1, count: 2).reversed().number(0, count: 2) ?? 0
            if sentCount > 0, code == MySQL.denied { return .passed("MySQL answers") }
            // The SQL state, `#` and five characters, precedes the message.
            let text = body.dropFirst(3)
            return .failed("MySQL: \((text.first == UInt8(ascii: "#") ? text.dropFirst(6) : text).printable)")
        }
        if sentCount == 0 {
            guard body.first == 10 else { return MySQL.none }
            return isSecure ? .secure(saying: Self.packet(MySQL.tls, number)) : .say(login(number))
        }
        switch body.first {
        case 0:
            verdict = "MySQL answers"
            return .say(Self.packet([1], 0))
        case 0xfe where sentCount < 4:
            // The server switches the authentication method. caching_sha2_password encodes an empty password as a zero
            // byte.
            return .say(Self.packet(body.holds("caching_sha2_password".utf8) ? [0] : [], number))
        case 0xfe: return .failed("MySQL keeps switching the authentication method")
        default: return MySQL.none
        }
    }

    private func login(_ number: UInt8) -> [UInt8] {
        let login = isSecure ? MySQL.tls : MySQL.login
        return Self.packet(login + Array("\(check.user ?? "triad")\0\0".utf8) + MySQL.password, number)
    }

    private static func packet(_ body: [UInt8], _ number: UInt8) -> [UInt8] {
        big(body.count, 3).reversed() + [number] + body
    }

    // MARK: Redis (RESP)

    private static let noRedis = Step.failed("the server doesn't speak the Redis protocol")

    private mutating func redis() -> Step {
        if sentCount == 0 {
            // Only PING reveals that Redis is still loading its data.
            var words: [[String]] = check.role == .any ? [["PING"]] : [["PING"], ["ROLE"]]
            if let password = check.password {
                words.insert(["AUTH"] + (check.user.map { [$0] } ?? []) + [password], at: 0)
            }
            asked = words.compactMap(\.first)
            return .say(words.flatMap(Self.command))
        }
        while let line = incoming.line()?.printable {
            // The user may lack permission for PING.
            if line.hasPrefix("-"), asked.first != "PING" || asked.count == 1 || !line.hasPrefix("-NOPERM") {
                return .failed("Redis: \(line.dropFirst())")
            }
            if asked.count > 1 {
                asked.removeFirst()
            } else if check.role == .any {
                return line == "+PONG" ? .passed("Redis answers") : Self.noRedis
            } else {
                lines.append(line)
                if let verdict = role() { return verdict }
            }
        }
        return .listen
    }

    /// Evaluates the reply to ROLE, an array with a length before each string: `*3`, `$6`, `master`, … A replica's
    /// reply also has its master's address and port, and the state of the replication link.
    private func role() -> Step? {
        guard lines[0].hasPrefix("*") else { return Self.noRedis }
        guard lines.count > 2 else { return nil }
        let isMaster = lines[2] == "master"
        let role = lines[2] == "slave" ? "replica" : lines[2]
        let text = "Redis is a \(role)"
        guard isMaster == (check.role == .master) else {
            return .failed(text, isMaster || role == "replica" ? .standby : .other)
        }
        if isMaster { return .passed(text) }
        guard lines.count > 7 else { return nil }
        // A replica without its master still passes: all replicas lose the master at once, and keep serving.
        return .passed(lines[7] == "connected" ? text : "\(text) without its master: \(lines[7])")
    }

    private static func command(_ words: [String]) -> [UInt8] {
        Array(("*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()).utf8)
    }

    // MARK: SMTP (RFC 5321)

    /// A reply is any number of lines `250-…` and a last one `250 …`.
    private mutating func smtp() -> Step {
        while let line = incoming.line() {
            if line.byte(3) == UInt8(ascii: "-") { continue }
            // A server without extensions doesn't know EHLO (3.2).
            if awaitedCode == "250", !sentHELO, ["500", "502"].contains(line.prefix(3).printable) {
                sentHELO = true
                return .say(Array("HELO \(check.hello ?? address)\r\n".utf8))
            }
            guard line.starts(with: awaitedCode.utf8) else { return .failed("SMTP: \(line.printable)") }
            switch awaitedCode {
            case "220":
                awaitedCode = "250"
                return .say(Array("EHLO \(check.hello ?? address)\r\n".utf8))
            case "250":
                (awaitedCode, verdict) = ("221", "SMTP answers")
                return .say(Array("QUIT\r\n".utf8))
            default: return .passed("SMTP answers")
            }
        }
        return .listen
    }

    /// The address literal that a client without a name sends (4.1.3). Servers that require a fully qualified name
    /// accept it.
    private var address: String { own.map { $0.isIPv6 ? "[IPv6:\($0.host)]" : "[\($0.host)]" } ?? "[127.0.0.1]" }

    // MARK: LDAP

    private mutating func ldap() -> Step {
        if sentCount == 0 { return .say(LDAPCheck.bind) }
        // An unbind has no response.
        if let verdict { return .passed(verdict) }
        let step = LDAPCheck.evaluate(incoming.rest)
        guard case .passed(let reason) = step else { return step }
        verdict = reason
        return .say(LDAPCheck.unbind)
    }

    // MARK: DNS

    /// Over TCP, each message follows its length (RFC 1035, 4.2.2).
    private mutating func dns() -> Step {
        let dns = DNSCheck(name: check.query, id: queryID)
        guard check.usesTCP else {
            return sentCount == 0 ? .say(dns.query) : incoming.take(DNSCheck.headerBytes).map(dns.evaluate) ?? .listen
        }
        if sentCount == 0 { return .say(Self.big(dns.query.count, 2) + dns.query) }
        guard let length = incoming.rest.number(0, count: 2), let message = incoming.take(2 + length) else {
            return .listen
        }
        return dns.evaluate(message.dropFirst(2))
    }

    // MARK: gRPC (grpc.health.v1)

    private mutating func grpc() -> Step {
        let call = call ?? HTTP2Call(GRPCHealth.request(for: check.name ?? "", host: host), isSecure: isSecure)
        self.call = call
        call.receive(incoming.takeAll())
        switch call.outcome {
        case .status(let status): return GRPCHealth.evaluate(call.response, status: status)
        case .refused(let fault): return .failed("HTTP/2 error: \(fault)")
        case .needMore:
            let words = call.drainOutput()
            return words.isEmpty ? .listen : .say(words)
        }
    }

    /// Encodes a number as `count` big-endian bytes.
    private static func big(_ number: Int, _ count: Int) -> [UInt8] {
        (0..<count).map { UInt8(truncatingIfNeeded: number >> (8 * (count - 1 - $0))) }
    }
}

// NameLookup: resolves host names through the system resolver (nsswitch.conf) or the configured DNS servers. It blocks,
// so only commands and background threads may use it.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc
package import Proxy

/// The configured host name of one server, or of a discovered group of servers.
package struct HostName: Sendable, Hashable, CustomStringConvertible {
    /// In lower case. A trailing dot makes it fully qualified, which skips the search list.
    package var name: String
    /// nil takes the ports from SRV records.
    package var port: UInt16?

    package init(name: String, port: UInt16? = nil) { (self.name, self.port) = (name, port) }

    package var description: String { port.map { "\(name):\($0)" } ?? name }

    /// The name for SNI and certificate verification, without the service labels of an SRV name (RFC 4985).
    package var host: String {
        name.withoutFinalDot.split(separator: ".").drop { $0.hasPrefix("_") }.joined(separator: ".")
    }
}

/// Why a name didn't resolve.
package struct LookupProblem: Error, Equatable, CustomStringConvertible {
    package var description: String

    package init(description: String) { self.description = description }
}

/// The servers that a name resolves to.
package struct FoundServers: Sendable, Equatable {
    /// Sorted and never empty.
    package var addresses: [SocketAddress]
    /// Weights and backup roles from SRV records.
    package var shares: [SocketAddress: ServerShare] = [:]
}

package struct NameLookup {
    package static let resolversMax = 8
    /// The time for resolving all targets of a name's SRV records.
    private static let targetsTimeoutMs = 30_000

    /// DNS servers to use instead of the system resolver, tried in order until one responds.
    var resolvers: [SocketAddress]
    private var isOverTCP = false

    package init(resolvers: [SocketAddress] = []) { self.resolvers = resolvers }

    /// The first IPv4 address, or the first IPv6 one; nil when there is none.
    package static func address(of name: String) -> String? {
        let all = (try? servers(of: HostName(name: name, port: 1))) ?? []
        return (all.first { !$0.isIPv6 } ?? all.first)?.host
    }

    /// The addresses from the system resolver, sorted and never empty.
    package static func servers(of name: HostName) throws(LookupProblem) -> [SocketAddress] {
        try NameLookup().find(name).addresses
    }

    /// Resolves a name, and confirms over TCP any result that differs from the `previous` one. Over UDP, Consul returns
    /// a random subset of a long list without marking it as truncated. If TCP fails, the first result stands.
    package func find(_ name: HostName, previous: [SocketAddress]) throws(LookupProblem) -> FoundServers {
        let found = try find(name)
        if previous.isEmpty || found.addresses == previous { return found }
        var overTCP = self
        overTCP.isOverTCP = true
        return (try? overTCP.find(name)) ?? found
    }

    private func find(_ name: HostName) throws(LookupProblem) -> FoundServers {
        if let port = name.port { return FoundServers(addresses: try addresses(of: name.name, port: port)) }
        var targets: [(record: ServiceRecord, addresses: [SocketAddress])] = []
        let (records, overUDP) = (try services(of: name.name), NameLookup(resolvers: resolvers))
        let deadline = HTTPCall.deadline(afterMs: Self.targetsTimeoutMs)
        for record in records {
            guard System.bootNanoseconds() < deadline else {
                throw LookupProblem(
                    description:
                        "resolving its SRV targets took longer than \(Quantity.text(.milliseconds(Self.targetsTimeoutMs)))"
                )
            }
            // SRV targets are fully qualified. A target that doesn't resolve is skipped.
            let addresses = (try? overUDP.addresses(of: record.target.lowercased() + ".", port: record.port)) ?? []
            targets.append((record, addresses))
        }
        let shares = ServerShare.all(targets)
        if shares.isEmpty { throw LookupProblem(description: "its SRV records resolve to no address") }
        return FoundServers(addresses: Self.sorted(shares.keys), shares: shares)
    }

    private func addresses(of name: String, port: UInt16) throws(LookupProblem) -> [SocketAddress] {
        let whole = name.withoutFinalDot
        // The C library skips /etc/hosts for names with a trailing dot.
        var found = whole != name || !resolvers.isEmpty ? HostsFile.own.addresses(of: whole) : []
        if found.isEmpty { found = try resolvers.isEmpty ? resolve(name) : ask(whole) }
        let usable = found.filter { $0.unusableKind == nil }.map {
            SocketAddress(high: $0.high, low: $0.low, port: port, isIPv6: $0.isIPv6)
        }
        if usable.isEmpty { throw LookupProblem(description: "it has no usable address") }
        return Self.sorted(Set(usable))
    }

    private static func sorted(_ all: some Sequence<SocketAddress>) -> [SocketAddress] {
        all.sorted { ($0.isIPv6 ? 1 : 0, $0.high, $0.low, $0.port) < ($1.isIPv6 ? 1 : 0, $1.high, $1.low, $1.port) }
    }

    // MARK: This machine's resolver

    private func resolve(_ name: String) throws(LookupProblem) -> [SocketAddress] {
        // AI_ADDRCONFIG omits IPv6 results if this machine has no IPv6 address. It ignores loopback addresses, so names
        // that resolve to loopback get both families.
        let found = try resolve(name, AI_ADDRCONFIG)
        return try found.allSatisfy(\.isLoopback) ? resolve(name, 0) : found
    }

    private func resolve(_ name: String, _ flags: Int32) throws(LookupProblem) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = flags
        var first: UnsafeMutablePointer<addrinfo>?
        let code = clinux_resolve(name, &hints, isOverTCP, &first)
        guard code == 0 else { throw LookupProblem(description: String(cString: gai_strerror(code)).lowercased()) }
        defer { freeaddrinfo(first) }
        var all: [SocketAddress] = []
        var next = first
        while let found = next?.pointee {
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let code = getnameinfo(
                found.ai_addr, found.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
            let host = String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
            if code == 0, let address = SocketAddress(address: host, port: 0) { all.append(address) }
            next = found.ai_next
        }
        return all
    }

    // MARK: Name servers

    /// Queries the configured DNS servers for a fully qualified name.
    private func ask(_ name: String) throws(LookupProblem) -> [SocketAddress] {
        let found = try answer(name, .address).addresses
        let others = (try? answer(name, .addressV6).addresses) ?? []
        // Like the system resolver, omits IPv6 addresses that this machine can't reach.
        let reachable = others.filter(Self.hasWay(to:))
        let all = [found, found.isEmpty && reachable.isEmpty ? others : reachable].flatMap(\.self)
        if all.isEmpty { throw LookupProblem(description: "the name servers have no address for it") }
        return all
    }

    private func services(of name: String) throws(LookupProblem) -> [ServiceRecord] {
        let services = try answer(name, .service).services
        if services.isEmpty { throw LookupProblem(description: "it has no SRV records") }
        return services
    }

    /// The first response. A negative response counts too.
    private func answer(_ name: String, _ kind: DNSAnswer.Kind) throws(LookupProblem) -> DNSAnswer {
        for resolver in resolvers {
            if let answer = resolver.withSockaddr({ server, _ in self.answer(of: server, name, kind) }) {
                return answer
            }
        }
        if resolvers.isEmpty, let answer = answer(of: nil, name, kind) { return answer }
        let asked = resolvers.map(\.description).joined(separator: ", ")
        throw LookupProblem(description: "no answer from \(resolvers.isEmpty ? "the machine's name servers" : asked)")
    }

    /// nil if the server doesn't respond.
    private func answer(
        of server: UnsafePointer<sockaddr>?, _ name: String, _ kind: DNSAnswer.Kind
    ) -> DNSAnswer? {
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        let count = Int(
            clamping: clinux_ask_name_server(
                server, name, Int32(clamping: kind.rawValue), isOverTCP, &bytes, Int32(clamping: bytes.count)))
        if count == 0 { return DNSAnswer() }
        return count < 0 ? nil : DNSAnswer(Array(bytes.prefix(count)))
    }

    /// Whether this machine has a route to the address. Sends nothing.
    private static func hasWay(to address: SocketAddress) -> Bool {
        guard let descriptor = try? System.socket(address.family, SOCK_DGRAM.rawValue) else { return false }
        defer { System.close(descriptor) }
        let place = SocketAddress(high: address.high, low: address.low, port: 53, isIPv6: address.isIPv6)
        return System.connect(descriptor, place) == 0
    }
}

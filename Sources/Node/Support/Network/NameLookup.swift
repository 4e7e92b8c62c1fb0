// NameLookup: resolves host names through the system resolver (nsswitch.conf) or the configured DNS servers. It blocks,
// so only commands and background threads may use it.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc
package import ProxySystem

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
package struct LookupError: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// The name servers responded, and the name has no address.
    package var isNegative: Bool
    /// The configured resolvers that failed before another one responded.
    package var failedResolvers: [SocketAddress] = []

    package init(description: String, isNegative: Bool = false) {
        (self.description, self.isNegative) = (description, isNegative)
    }
}

/// The servers that a name resolves to.
package struct FoundServers: Sendable, Equatable {
    /// Sorted and never empty.
    package var addresses: [SocketAddress]
    /// Weights and backup roles from SRV records.
    package var shares: [SocketAddress: ServerShare] = [:]
    /// Why the list may be incomplete.
    package var warning: String?
    /// An address that is missing here may still exist.
    package var isPartial = false
    /// The configured resolver that returned the addresses.
    package var resolver: SocketAddress?
}

package struct NameLookup {
    package static let resolversMax = 8
    /// The time for resolving all targets of a name's SRV records.
    private static let targetsTimeoutMs = 30_000
    /// The lookups that show whether a name server returns subsets: at least, at most, and their total time.
    private static let samples = (min: 8, max: 32, ms: 500)

    /// DNS servers to use instead of the system resolver, tried in order until one responds. A server that returns
    /// records moves to the front, so an unreachable one delays a lookup once, and not for each of its queries.
    var resolvers: [SocketAddress]
    private var isOverTCP = false
    private var failedResolvers: Set<SocketAddress> = []
    /// The name had only IPv4 addresses, so a failing query for IPv6 addresses doesn't matter.
    private var wasIPv4 = false
    /// A query has failed, and the lookup went on without its addresses.
    private var hasGaps = false

    package init(resolvers: [SocketAddress] = []) { self.resolvers = resolvers }

    /// The first IPv4 address, or the first IPv6 one; nil when there is none.
    package static func address(of name: String) -> String? {
        let all = (try? servers(of: HostName(name: name, port: 1))) ?? []
        return (all.first { !$0.isIPv6 } ?? all.first)?.host
    }

    /// The addresses from the system resolver, sorted and never empty.
    package static func servers(of name: HostName) throws(LookupError) -> [SocketAddress] {
        try NameLookup().find(name, previous: [], inUse: []).addresses
    }

    /// Resolves a name, and confirms over TCP any result that differs from the `previous` one. Over UDP, Consul returns
    /// a random subset of a long list without marking it as truncated. If TCP fails, the first result stands.
    /// - Parameter inUse: if the result lacks one of these addresses, further lookups search for it.
    package func find(
        _ name: HostName, previous: [SocketAddress], inUse: [SocketAddress]
    ) throws(LookupError) -> FoundServers {
        var lookup = self
        lookup.wasIPv4 = !inUse.isEmpty && !inUse.contains(where: \.isIPv6)
        var found: FoundServers
        do {
            found = try lookup.find(name)
        } catch var problem {
            problem.failedResolvers = Array(lookup.failedResolvers)
            throw problem
        }
        if !previous.isEmpty, found.addresses != previous {
            var overTCP = lookup
            overTCP.isOverTCP = true
            if let confirmed = try? overTCP.find(name) {
                (found, lookup) = (confirmed, overTCP)
            } else if found.addresses.count > 1 {
                // A single address isn't a subset of a long list.
                found.warning =
                    "its addresses changed, and the query for the full list failed over TCP; allow TCP to the name servers"
            }
        }
        lookup.complete(&found, of: name, seeking: Set(inUse))
        found.isPartial = found.isPartial || lookup.hasGaps
        found.resolver = lookup.resolvers.first
        return found
    }

    /// Repeats the lookup while addresses are missing, because some name servers return subsets over TCP too. After
    /// 7·N/k random subsets of k out of N addresses, a given one is still missing once in a thousand times.
    private mutating func complete(_ found: inout FoundServers, of name: HostName, seeking wanted: Set<SocketAddress>) {
        let (size, deadline) = (found.addresses.count, System.deadline(afterMs: Self.samples.ms))
        var (all, count) = (Set(found.addresses), 1)
        while !wanted.isSubset(of: all), count < max(Self.samples.min, 7 *| all.count / size) {
            guard count < Self.samples.max, count == 1 || System.bootNanoseconds() < deadline,
                let more = try? find(name)
            else {
                found.isPartial = all.count > size
                break
            }
            all.formUnion(more.addresses)
            found.shares.merge(more.shares) { first, _ in first }
            count += 1
        }
        found.addresses = Self.sorted(all)
    }

    private mutating func find(_ name: HostName) throws(LookupError) -> FoundServers {
        if let port = name.port { return FoundServers(addresses: try addresses(of: name.name, port: port)) }
        var targets: [(record: ServiceRecord, addresses: [SocketAddress])] = []
        let records = try services(of: name.name)
        let wasOverTCP = exchange(&isOverTCP, with: false)
        defer { isOverTCP = wasOverTCP }
        let deadline = System.deadline(afterMs: Self.targetsTimeoutMs)
        for record in records {
            guard System.bootNanoseconds() < deadline else {
                throw LookupError(
                    description:
                        "resolving its SRV targets took longer than \(Quantity.text(.milliseconds(Self.targetsTimeoutMs)))"
                )
            }
            // SRV targets are fully qualified. A target that doesn't resolve is skipped.
            do {
                targets.append((record, try addresses(of: record.target.lowercased() + ".", port: record.port)))
            } catch {
                targets.append((record, []))
                hasGaps = hasGaps || !error.isNegative
            }
        }
        let shares = ServerShare.all(targets)
        if shares.isEmpty {
            throw LookupError(description: "its SRV records resolve to no address", isNegative: !hasGaps)
        }
        let missing = targets.filter { $0.addresses.isEmpty }.map { $0.record.target }.min()
        return FoundServers(
            addresses: Self.sorted(shares.keys), shares: shares,
            warning: missing.map {
                "its SRV target \($0) doesn't resolve; add an address record or remove the SRV record"
            })
    }

    private mutating func addresses(of name: String, port: UInt16) throws(LookupError) -> [SocketAddress] {
        let whole = name.withoutFinalDot
        // The C library skips /etc/hosts for names with a trailing dot.
        var found = whole != name || !resolvers.isEmpty ? HostsFile.own.addresses(of: whole) : []
        if found.isEmpty { found = try resolvers.isEmpty ? resolve(name) : ask(whole) }
        let usable = found.filter { $0.unusableKind == nil }.map {
            SocketAddress(high: $0.high, low: $0.low, port: port, isIPv6: $0.isIPv6)
        }
        if usable.isEmpty { throw LookupError(description: "it has no usable address", isNegative: true) }
        return Self.sorted(Set(usable))
    }

    private static func sorted(_ all: some Sequence<SocketAddress>) -> [SocketAddress] {
        all.sorted { ($0.isIPv6 ? 1 : 0, $0.high, $0.low, $0.port) < ($1.isIPv6 ? 1 : 0, $1.high, $1.low, $1.port) }
    }

    // MARK: This machine's resolver

    private func resolve(_ name: String) throws(LookupError) -> [SocketAddress] {
        // AI_ADDRCONFIG omits IPv6 results if this machine has no IPv6 address. It ignores loopback addresses, so names
        // that resolve to loopback get both families.
        do {
            let found = try resolve(name, AI_ADDRCONFIG)
            return try found.allSatisfy(\.isLoopback) ? resolve(name, 0) : found
        } catch var problem {
            // The C library also reports an unknown name if only one of its queries or sources has failed.
            let kinds: [DNSAnswer.Kind] = wasIPv4 ? [.address] : [.address, .addressV6]
            problem.isNegative = problem.isNegative && kinds.allSatisfy { query(nil, name, $0).answer?.addresses == [] }
            throw problem
        }
    }

    private func resolve(_ name: String, _ flags: Int32) throws(LookupError) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = flags
        var first: UnsafeMutablePointer<addrinfo>?
        let code = clinux_resolve(name, &hints, isOverTCP, &first)
        guard code == 0 else {
            throw LookupError(
                description: String(cString: gai_strerror(code)).lowercased(),
                isNegative: ![EAI_AGAIN, EAI_FAIL, EAI_SYSTEM, EAI_MEMORY].contains(code))
        }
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

    /// Queries one server; nil if it fails, refuses or doesn't respond.
    package static func ask(_ server: SocketAddress, for kind: DNSResponse.Kind, of name: String) -> DNSResponse? {
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        let count = server.withSockaddr { server, _ in
            clinux_ask_name_server(
                server, name, Int32(clamping: kind.rawValue), false, &bytes, Int32(clamping: bytes.count))
        }
        // The C library gives no length for a response without answers, such as a referral. The buffer still holds it.
        return count < 0 ? nil : DNSResponse(count == 0 ? bytes : Array(bytes.prefix(Int(clamping: count))))
    }

    /// Queries the configured DNS servers for a fully qualified name.
    private mutating func ask(_ name: String) throws(LookupError) -> [SocketAddress] {
        let found = try answer(name, .address).addresses
        let response = try? answer(name, .addressV6)
        let (others, isKnown) = (response?.addresses ?? [], response != nil || wasIPv4)
        hasGaps = hasGaps || !isKnown
        // Like the system resolver, omits IPv6 addresses that this machine can't reach.
        let reachable = others.filter(Self.hasRoute(to:))
        let all = [found, found.isEmpty && reachable.isEmpty ? others : reachable].flatMap(\.self)
        if all.isEmpty {
            throw LookupError(description: "the name servers have no address for it", isNegative: isKnown)
        }
        return all
    }

    private mutating func services(of name: String) throws(LookupError) -> [ServiceRecord] {
        let response = try answer(name, .service)
        guard response.services.isEmpty else { return response.services }
        throw LookupError(
            description: response.hasUnusableService
                ? "its SRV records have port 0 or the target \".\"; publish them with a host name and a port"
                : "it has no SRV records", isNegative: true)
    }

    /// The first response. A negative response counts too.
    private mutating func answer(_ name: String, _ kind: DNSAnswer.Kind) throws(LookupError) -> DNSAnswer {
        var needsTCP = false
        for resolver in resolvers {
            let reply = resolver.withSockaddr { server, _ in self.query(server, name, kind) }
            needsTCP = needsTCP || reply.needsTCP
            guard let answer = reply.answer else {
                failedResolvers.insert(resolver)
                continue
            }
            if answer != DNSAnswer() { resolvers = [[resolver], resolvers.filter { $0 != resolver }].flatMap(\.self) }
            return answer
        }
        if resolvers.isEmpty {
            let reply = query(nil, name, kind)
            if let answer = reply.answer { return answer }
            needsTCP = reply.needsTCP
        }
        let asked =
            resolvers.isEmpty ? "the machine's name servers" : resolvers.map(\.description).joined(separator: ", ")
        throw LookupError(
            description: needsTCP
                ? "the response is too long for UDP, and the query over TCP failed; allow TCP to \(asked)"
                : "no answer from \(asked)")
    }

    /// `answer` is nil if the query fails. `needsTCP` says that the server responded, but only with a truncated list.
    private func query(
        _ server: UnsafePointer<sockaddr>?, _ name: String, _ kind: DNSAnswer.Kind
    ) -> (answer: DNSAnswer?, needsTCP: Bool) {
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        let count = Int(
            clamping: clinux_ask_name_server(
                server, name, Int32(clamping: kind.rawValue), isOverTCP, &bytes, Int32(clamping: bytes.count)))
        if count == 0 { return (DNSAnswer(), false) }
        if count > 0 { return (DNSAnswer(Array(bytes.prefix(count))), false) }
        // If the C library's retry over TCP fails, the buffer still holds the UDP response with its TC bit.
        return (nil, (bytes.byte(2) ?? 0) & 2 != 0)
    }

    /// Whether this machine has a route to the address. Sends nothing.
    private static func hasRoute(to address: SocketAddress) -> Bool {
        guard let descriptor = try? System.socket(address.family, SOCK_DGRAM.rawValue) else { return false }
        defer { System.close(descriptor) }
        let place = address.at(53)
        return System.connect(descriptor, place) == 0
    }
}

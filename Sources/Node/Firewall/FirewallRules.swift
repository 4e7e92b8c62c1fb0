// FirewallRules: determines whether the local firewall accepts a new connection from another machine. Does no I/O.
//
// The rules come from `nft list ruleset`, which includes firewalld, ufw and iptables. A packet is traced through
// the chains of the input or forward hook as nft(8) describes. An unknown condition may or may not match, so a port counts as
// blocked only if no rule can accept the packet.

package import Proxy

package struct FirewallRules {
    /// A port, with the protocol, interface and address family of its packets.
    package struct Port: Sendable, Hashable {
        /// `tcp` or `udp`.
        var transport: String
        var port: UInt16
        var isIPv6 = false
        var interface: String
        /// The sender's address; nil if it is unknown.
        var source: SocketAddress?
        /// The interface through which a translated packet leaves; nil for a packet to this machine.
        var exit: String?
        /// The port that the client used, if it was translated.
        var originalPort: UInt16?

        package init(
            transport: String, port: UInt16, isIPv6: Bool = false, interface: String, source: SocketAddress? = nil,
            exit: String? = nil, originalPort: UInt16? = nil
        ) {
            (self.transport, self.port, self.isIPv6) = (transport, port, isIPv6)
            (self.interface, self.source, self.exit) = (interface, source, exit)
            self.originalPort = originalPort
        }
    }

    /// The location of the rules that block a packet.
    struct BlockingRule: Sendable, Hashable {
        /// With its family: `inet filter`.
        var table: String
        /// The base chain that the packet enters.
        var chain: String
        /// The chains that the packet certainly jumps to, in order.
        var path: [String]
    }

    private struct Chain {
        var rules: [[String]] = []
        /// The hook of a base chain.
        var hook: String?
        /// The chain's policy is drop.
        var drops = false
    }

    /// By table and name.
    private var chains: [String: [String: Chain]] = [:]
    /// The elements of named sets, by table and name.
    private var sets: [String: [String: [String]]] = [:]

    /// nft refuses deeper jumps.
    private static let depthMax = 16

    /// - Parameter hasElements: false for `nft --terse`, which leaves the content of named sets unknown.
    package init(_ text: String, hasElements: Bool = true) {
        var table = ""
        var (chain, set): (String?, String?)
        var isInElements = false
        for line in text.split(separator: "\n") {
            // A table with an owner is followed by a comment.
            let words = Array(Self.words(line).prefix { $0 != "#" })
            let name = words.dropFirst().first ?? ""
            if words == ["}"] {
                (chain, set, isInElements) = (nil, nil, false)
            } else if let chain {
                if words.first == "type", let hook = words.firstIndex(of: "hook") {
                    chains[table]?[chain] = Chain(hook: words.dropFirst(hook + 1).first, drops: words.contains("drop;"))
                } else {
                    chains[table]?[chain]?.rules.append(words)
                }
            } else if let set {
                // `elements = { 80, 443,` and the lines in which they go on.
                isInElements = isInElements || words.first == "elements"
                guard isInElements else { continue }
                let elements = Self.elements(words.firstIndex(of: "{").map { words.dropFirst($0 + 1) } ?? words[...])
                sets[table]?[set]?.append(contentsOf: elements.compactMap(\.first))
            } else if words.first == "flags", words.contains("dormant") {
                // A dormant table isn't evaluated.
                table = ""
            } else if words.last == "{" {
                switch words.first {
                case "table": table = words.dropFirst().dropLast().joined(separator: " ")
                case "chain":
                    chain = name
                    chains[table, default: [:]][name] = Chain()
                case "set":
                    set = name
                    if hasElements { sets[table, default: [:]][name] = [] }
                default: break
                }
            }
        }
    }

    /// Splits a line into words. A quoted string is one word, and a trailing comma is a separate word.
    private static func words(_ line: Substring) -> [String] {
        line.split(separator: "\"", omittingEmptySubsequences: false).enumerated().flatMap { index, part in
            if index % 2 == 1 { return [String(part)] }
            return part.split(whereSeparator: \.isWhitespace).flatMap { word in
                word.count > 1 && word.hasSuffix(",") ? [String(word.dropLast()), ","] : [String(word)]
            }
        }
    }

    /// The words of each element, up to the bracket that ends them.
    private static func elements(_ words: ArraySlice<String>) -> [ArraySlice<String>] {
        words.prefix { $0 != "}" }.split(separator: ",")
    }

    // MARK: Tracing a packet

    /// A rule's verdict.
    private enum Action {
        case enter, block, leave
        /// `jump`: evaluates another chain and returns.
        case visit(String)
        /// `goto`: continues in another chain without returning.
        case move(String)

        init?(_ words: ArraySlice<String>) {
            let name = words.dropFirst().first ?? ""
            switch words.first {
            // A userspace program that gets a queued packet may accept it.
            case "accept", "queue": self = .enter
            case "drop", "reject": self = .block
            case "return": self = .leave
            case "jump": self = .visit(name)
            case "goto": self = .move(name)
            default: return nil
            }
        }
    }

    /// A verdict, and whether the rule is certain to match the packet.
    private typealias Outcome = (isSure: Bool, verdict: Action)

    /// The possible results of a chain for a packet.
    private struct Verdict {
        var mayEnter = false
        /// The packet may leave the chain without a verdict.
        var mayPass = false
        /// See `BlockingRule.path`.
        var path: [String] = []
    }

    func contains(chain: String, in table: String) -> Bool { chains[table]?[chain] != nil }

    /// The rules that block the port; nil if some rule may accept it.
    func blockingRule(for endpoint: Port) -> BlockingRule? {
        let (packet, hook) = (Packet(to: endpoint), endpoint.exit == nil ? "input" : "forward")
        let families = ["inet ", endpoint.isIPv6 ? "ip6 " : "ip "]
        for (table, chains) in chains.sorted(by: { $0.key < $1.key }) where families.contains(where: table.hasPrefix) {
            for (name, chain) in chains.sorted(by: { $0.key < $1.key }) where chain.hook == hook {
                let outcome = self.evaluate(of: packet, in: name, table)
                if outcome.mayEnter || outcome.mayPass && !chain.drops { continue }
                return BlockingRule(table: table, chain: name, path: outcome.path)
            }
        }
        return nil
    }

    private func evaluate(of packet: Packet, in name: String, _ table: String, depth: Int = 0) -> Verdict {
        guard let chain = chains[table]?[name], depth < Self.depthMax else { return Verdict(mayEnter: true) }
        var outcome = Verdict()
        for rule in chain.rules {
            for (isSure, verdict) in outcomes(of: rule, for: packet, table) {
                switch verdict {
                case .enter: outcome.mayEnter = true
                case .block: break
                case .leave: outcome.mayPass = true
                case .visit(let next), .move(let next):
                    let inner = self.evaluate(of: packet, in: next, table, depth: depth + 1)
                    outcome.mayEnter = outcome.mayEnter || inner.mayEnter
                    if isSure { outcome.path.append(contentsOf: [[next], inner.path].joined()) }
                    if case .visit = verdict, inner.mayPass { continue }
                    outcome.mayPass = outcome.mayPass || inner.mayPass
                }
                if isSure { return outcome }
            }
        }
        outcome.mayPass = true
        return outcome
    }

    // MARK: A rule

    /// The options of `log`, each of which takes a value.
    private static let logWords: Set<String> = ["prefix", "level", "group", "snaplen", "queue-threshold", "flags"]

    /// The possible verdicts of a rule; empty if it doesn't match, or only counts or logs.
    private func outcomes(of rule: [String], for packet: Packet, _ table: String) -> [Outcome] {
        // `ip saddr . tcp dport { … }` is one condition with two parts.
        let isPlain = !rule.contains(".")
        var isSure = isPlain
        var rest = rule[...]
        while let word = rest.first {
            if let verdict = Action(rest) { return [(isSure, verdict)] }
            if isPlain, packet.isNever.contains(word) { return [] }
            let fact = packet.facts.first { isPlain && rest.starts(with: $0.words) }
            rest = rest.dropFirst(fact?.words.count ?? 1)
            switch word {
            case "counter": rest = rest.dropFirst(["packets": 4, "name": 2][rest.first ?? ""] ?? 0)
            case "comment": rest = rest.dropFirst()
            case "log": while Self.logWords.contains(rest.first ?? "") { rest = rest.dropFirst(2) }
            case "vmap": return [(false, .enter)]
            default:
                guard let fact else {
                    isSure = false
                    continue
                }
                if rest.first == "vmap" { return isSure ? Self.choices(fact, rest) : [(false, .enter)] }
                let isMet = self.isMet(fact, &rest, table)
                if isMet == false { return [] }
                isSure = isSure && isMet == true
            }
        }
        return []
    }

    /// Whether the condition whose value comes next matches; nil if that is unknown.
    private func isMet(_ fact: Fact, _ rest: inout ArraySlice<String>, _ table: String) -> Bool? {
        let isNot = rest.first == "!="
        if isNot { rest = rest.dropFirst() }
        guard let value = rest.popFirst() else { return nil }
        var values: [String]? = value.split(separator: ",").map(String.init)
        if value == "{" {
            values = Self.elements(rest).compactMap(\.first)
            rest = rest.drop { $0 != "}" }.dropFirst()
        } else if value.hasPrefix("@") {
            values = sets[table]?[String(value.dropFirst())]
        }
        guard let answers = values?.map(fact.test) else { return nil }
        if answers.contains(true) { return !isNot }
        return answers.contains(nil) ? nil : isNot
    }

    /// Evaluates `vmap { 22 : accept, 80 : jump web }`. A named map can change at any time, so it may accept.
    private static func choices(_ fact: Fact, _ rest: ArraySlice<String>) -> [Outcome] {
        if rest.dropFirst().first != "{" { return [(false, .enter)] }
        return elements(rest.dropFirst(2)).compactMap { element in
            guard let key = element.first, let verdict = Action(element.drop { $0 != ":" }.dropFirst()) else {
                return nil
            }
            let isIt = fact.test(key)
            return isIt == false ? nil : (isIt == true, verdict)
        }
    }
}

// MARK: What is known of the packet

extension FirewallRules {
    private struct Fact {
        /// The leading words of the conditions that test this fact.
        var words: [String]
        /// Whether a value matches the packet; nil if that is unknown.
        var test: (String) -> Bool?
    }

    /// The first packet of a connection, or the first datagram from a peer.
    private struct Packet {
        var facts: [Fact]
        /// The leading words of conditions that never match this packet.
        var isNever: Set<String>

        init(to endpoint: Port) {
            let named = { (own: String) in
                { (name: String) -> Bool? in name == own || name.hasSuffix("*") && own.hasPrefix(name.dropLast()) }
            }
            let (interface, isForwarded) = (named(endpoint.interface), endpoint.exit != nil)
            let transport = { (name: String) -> Bool? in name == endpoint.transport }
            let ports = { (own: UInt16) in
                { (text: String) -> Bool? in
                    let ends = text.split(separator: "-").compactMap { UInt16($0) }
                    guard let low = ends.first, let high = ends.last else { return nil }
                    return low <= own && own <= high
                }
            }
            let port = ports(endpoint.port)
            facts = [
                Fact(words: ["iifname"], test: interface), Fact(words: ["iif"], test: interface),
                Fact(words: ["meta", "l4proto"], test: transport), Fact(words: ["ip", "protocol"], test: transport),
                Fact(words: ["ip6", "nexthdr"], test: transport),
                Fact(words: ["meta", "nfproto"], test: { $0 == (endpoint.isIPv6 ? "ipv6" : "ipv4") }),
                Fact(words: ["meta", "protocol"], test: { $0 == (endpoint.isIPv6 ? "ip6" : "ip") }),
                Fact(words: ["meta", "pkttype"], test: { $0 == "host" }),
                Fact(words: [endpoint.transport, "dport"], test: port), Fact(words: ["th", "dport"], test: port),
                Fact(words: ["ct", "state"], test: { $0 == "new" || isForwarded && $0 == "dnat" }),
                Fact(words: ["ct", "original", "proto-dst"], test: ports(endpoint.originalPort ?? endpoint.port)),
                Fact(words: ["ct", "status"], test: { isForwarded && $0 == "dnat" }),
                Fact(words: ["fib", "daddr", "type"], test: { $0 == (isForwarded ? "unicast" : "local") }),
            ]
            if let exit = endpoint.exit {
                facts.append(contentsOf: ["oifname", "oif"].map { Fact(words: [$0], test: named(exit)) })
            }
            if let source = endpoint.source {
                facts.append(
                    Fact(words: [endpoint.isIPv6 ? "ip6" : "ip", "saddr"], test: { Self.matches(source, $0) }))
            }
            isNever = [
                endpoint.transport == "tcp" ? "udp" : "tcp", endpoint.isIPv6 ? "ip" : "ip6", "icmp", "icmpv6", "sctp",
                "dccp",
            ]
        }

        /// Whether an address or network in nft's notation contains the source; nil for any other value.
        private static func matches(_ source: SocketAddress, _ text: String) -> Bool? {
            let parts = text.split(separator: "/")
            guard let address = SocketAddress(address: String(parts.first ?? ""), port: 0),
                let prefix = Int(parts.dropFirst().first ?? "128")
            else { return nil }
            return Network(address, prefix: prefix).contains(source)
        }
    }
}

// Gossip: heartbeats and elections (`gossip`), and voluntary handover of leadership (`leadership`).

import NodeSupport
import Proxy

extension Configuration {
    package struct GossipSection: Sendable, Equatable {
        var port: UInt16 = 7946
        /// 32 bytes each: the first signs, all verify. Empty only for a cluster of one.
        package var keys: [[UInt8]] = []
        package var heartbeat: Duration = .milliseconds(30)
        package var lease: Duration = .milliseconds(150)
        /// Each candidate draws a time between these.
        var electionTimeout: ClosedRange<Duration> = .milliseconds(200)...(.milliseconds(300))

        package var electionTimeoutMin: Duration { electionTimeout.lowerBound }
        package var electionTimeoutMax: Duration { electionTimeout.upperBound }

        static let spanMax = Duration.seconds(60)

        static let keyTable = KeyTable("gossip", "Heartbeats and leader election between nodes.", GossipSection()) {
            Key("port", \.port, .port, "The UDP port for gossip.", onChange: .trial)
            Key(
                "keyFile", \.keys, Form("PATH", files: .secret, digested: { _ in .bytes([]) }),
                """
                A file with the cluster's shared keys, one per line, from `triad keygen`. The first key signs messages,
                and all keys are accepted, which allows key rotation. `TRIAD_GOSSIP_KEY` overrides it.
                """, onChange: .trial
            ).ownToNode.afterRestart
            Key(
                "heartbeat", \.heartbeat, .duration(.milliseconds(5)...spanMax),
                "The interval between the leader's heartbeats. At most half of `lease`.", onChange: .untested
            ).afterRestart
            Key(
                "lease", \.lease, .duration(.milliseconds(20)...spanMax),
                "How long the leader may keep the VIP after a quorum acknowledged a heartbeat. At most three quarters of the shortest `electionTimeout`.",
                onChange: .untested
            ).afterRestart
            Key(
                "electionTimeout", \.electionTimeout, .electionTimeout,
                "A node that gets no heartbeat starts an election after a random time in this range.",
                onChange: .untested
            ).afterRestart
        }
    }

    /// When a leader hands over voluntarily (see Gossip/DESIGN.md).
    package struct LeadershipSection: Sendable, Equatable {
        /// How long a follower must have been strictly fitter.
        package var fitnessHold: Duration = .milliseconds(1500)
        /// How long an equally fit node with a higher priority must have been reachable.
        package var preemptHold: Duration = .seconds(10)
        /// An address that a fit node can ping; nil disables the check.
        package var gateway: String?
        package var checks: [LeadershipCheck] = []
        package var servesWithoutQuorum = false

        static let keyTable = KeyTable(
            "leadership", "When the leader hands over to another node voluntarily, and whether the last node serves.",
            LeadershipSection()
        ) {
            Key(
                "fitnessHold", \.fitnessHold, .duration(.milliseconds(200)...(.seconds(600))),
                "How long another node must be healthier (fitter) than the leader before it takes over.",
                onChange: .untested)
            Key(
                "preemptHold", \.preemptHold, .duration(.seconds(1)...(.seconds(3600))),
                "How long a node with a higher `priority` must be reachable before it takes over (preemption).",
                onChange: .untested)
            Key(
                "gateway", optional: \.gateway, .address,
                "An IP address that each node pings to test its network, such as the router's. Nodes that reach it are preferred as leader.",
                onChange: .untested
            )
            Key(
                "checks", \.checks, .leadershipChecks,
                "Up to 8 checks of the node's own machine. A node that fails one doesn't own the VIP while another passes.",
                onChange: .trial
            )
            Key(
                "withoutQuorum", \.servesWithoutQuorum, .words("stop", "serve", "a choice"),
                """
                What a node does without a quorum. `stop`: it never owns the VIP. `serve`: it takes the VIP if no other
                machine on the VIP's network answers for it. A split network can then have two owners. A pair needs `serve`.
                """, onChange: .untested)
        }
    }
}

extension Form where Value == ClosedRange<Duration> {
    fileprivate static var electionTimeout: Form {
        Form(
            .sequence(["DURATION", "DURATION"]),
            written: { "[\"\(Quantity.text($0.lowerBound))\", \"\(Quantity.text($0.upperBound))\"]" },
            digested: { .numbers([$0.lowerBound, $0.upperBound].map { Int($0.nanoseconds) }) },
            read: { $1.electionTimeout($0) })
    }
}

extension ConfigurationReader {
    /// Parses everything except the gossip keys, which depend on the number of nodes.
    mutating func gossip(_ setting: Setting) -> Configuration.GossipSection? {
        let before = report.count
        guard let (section, fields) = object(setting, Configuration.GossipSection.keyTable) else { return nil }
        if report.count == before { checkTiming(section, fields) }
        return section
    }

    fileprivate mutating func electionTimeout(_ setting: Setting) -> ClosedRange<Duration>? {
        let expected = "a list of the minimum and the maximum: [\"200ms\", \"300ms\"]"
        guard let parts = setting.elements(expected, &report) else { return nil }
        guard parts.count == 2 else {
            report.add(setting, "has \(parts.count) \(parts.count == 1 ? "element" : "elements"); expected \(expected)")
            return nil
        }
        let range = Duration.milliseconds(50)...Configuration.GossipSection.spanMax
        let shortest = parts[0].duration(range, &report)
        let longest = parts[1].duration(range, &report)
        guard let shortest, let longest else { return nil }
        if shortest < longest { return shortest...longest }
        report.add(
            setting,
            "the minimum (\(Quantity.text(shortest))) must be below the maximum (\(Quantity.text(longest))): "
                + "each candidate picks a random time between them, so that two rarely collide")
        return nil
    }

    /// Rejects a gateway that would respond even when the network is broken.
    mutating func checkGateway(_ setting: Setting?, of configuration: Configuration, nodes: [FileNode]) {
        guard let setting, let host = configuration.leadership.gateway,
            let address = SocketAddress(address: host, port: 0)
        else { return }
        let example = "; use an address that tests the network, such as the router: \"10.0.0.1\""
        if address.isLoopback {
            report.add(setting, "\(host) is a loopback address and always responds\(example)")
        } else if address.isIPv6, address.high >> 54 == 0xfe80 >> 6 {
            report.add(
                setting, "\(host) is a link-local address, which is ambiguous between interfaces\(example)")
        } else if configuration.vips.contains(where: { $0.host == host }) {
            report.add(setting, "\(host) is the VIP, which the leader itself owns\(example)")
        } else if let node = nodes.first(where: { $0.entry.address == host }) {
            report.add(setting, "\(host) is node \(node.entry.id), which always reaches itself\(example)")
        }
    }
}

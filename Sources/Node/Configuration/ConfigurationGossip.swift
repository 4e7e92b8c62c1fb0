// ConfigurationGossip: how the nodes talk to each other (`gossip`), and when a leader hands over by itself (`leadership`).

import Proxy
import NodeBase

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

        static let keyTable = KeyTable("gossip", "The nodes' messages to each other.", GossipSection()) {
            Key("port", \.port, .port, "The UDP port.")
            Key(
                "keyFile", \.keys, Form("PATH", files: .secret, digested: { _ in .bytes([]) }),
                """
                A file with one key per line, made by `triad keygen`. The first key signs; all of them are accepted. `TRIAD_GOSSIP_KEY`
                overrides it.
                """
            ).ownToNode.afterRestart
            Key(
                "heartbeat", \.heartbeat, .duration(.milliseconds(5)...spanMax),
                "The time between two heartbeats of the leader."
            ).afterRestart
            Key(
                "lease", \.lease, .duration(.milliseconds(20)...spanMax),
                "How long the leader may own the VIP after a heartbeat that a majority answered."
            ).afterRestart
            Key(
                "electionTimeout", \.electionTimeout, .electionTimeout,
                "A node that hears no leader asks for votes after a random time between these two."
            ).afterRestart
        }
    }

    /// When a leader gives up the lead although nothing forces it to (Gossip/DESIGN.md, "Who should lead").
    package struct LeadershipSection: Sendable, Equatable {
        /// How long a follower must have been strictly fitter.
        package var fitnessHold: Duration = .milliseconds(1500)
        /// How long an equally fit node of higher priority must have been there.
        package var preemptHold: Duration = .seconds(10)
        /// An address that a fit node reaches; nil: none is asked.
        package var gateway: String?

        static let keyTable = KeyTable("leadership", "When the leader hands over by itself.", LeadershipSection()) {
            Key(
                "fitnessHold", \.fitnessHold, .duration(.milliseconds(200)...(.seconds(600))),
                "How long another node must have been fitter than the leader.")
            Key(
                "preemptHold", \.preemptHold, .duration(.seconds(1)...(.seconds(3600))),
                "How long a node with a higher priority must have been in touch.")
            Key(
                "gateway", optional: \.gateway, .address,
                "An address that every fit node can ping, such as the router's.")
        }
    }
}

extension Form where Value == ClosedRange<Duration> {
    fileprivate static var electionTimeout: Form {
        Form(
            "[ DURATION, DURATION ]",
            written: { "[\"\(Quantity.text($0.lowerBound))\", \"\(Quantity.text($0.upperBound))\"]" },
            digested: { .numbers([$0.lowerBound, $0.upperBound].map { Int($0.nanoseconds) }) },
            read: { $1.electionTimeout($0) })
    }
}

extension ConfigurationReader {
    /// All but the keys, which need to know the nodes.
    mutating func gossip(_ setting: Setting) -> Configuration.GossipSection? {
        let before = report.count
        guard let (section, fields) = object(setting, Configuration.GossipSection.keyTable) else { return nil }
        if report.count == before { checkTiming(section, fields) }
        return section
    }

    fileprivate mutating func electionTimeout(_ setting: Setting) -> ClosedRange<Duration>? {
        let expected = "a list of the shortest and the longest: [\"200ms\", \"300ms\"]"
        guard let parts = setting.elements(expected, &report) else { return nil }
        guard parts.count == 2 else {
            report.add(setting, "has \(parts.count) elements; expected \(expected)")
            return nil
        }
        let range = Duration.milliseconds(50)...Configuration.GossipSection.spanMax
        let shortest = parts[0].duration(range, &report)
        let longest = parts[1].duration(range, &report)
        guard let shortest, let longest else { return nil }
        if shortest < longest { return shortest...longest }
        report.add(
            setting,
            "the first (\(Quantity.text(shortest))) must be below the second (\(Quantity.text(longest))): "
                + "each candidate picks a random time between them, so that two rarely collide")
        return nil
    }

    /// An address that answers wherever the network ends says nothing about it.
    mutating func checkGateway(_ setting: Setting?, of configuration: Configuration, nodes: [FileNode]) {
        guard let setting, let host = configuration.leadership.gateway,
            let address = SocketAddress(address: host, port: 0)
        else { return }
        let example = "; name one that only a working network reaches, such as the router: \"10.0.0.1\""
        if address.isLoopback {
            report.add(setting, "\(host) is a loopback address and always answers\(example)")
        } else if address.isIPv6, address.high >> 54 == 0xfe80 >> 6 {
            report.add(
                setting, "\(host) is a link-local address, which means another machine on each interface\(example)")
        } else if configuration.vips.contains(where: { $0.host == host }) {
            report.add(setting, "\(host) is the VIP, which the leader itself answers for\(example)")
        } else if let node = nodes.first(where: { $0.entry.address == host }) {
            report.add(setting, "\(host) is node \(node.entry.id), which always reaches itself\(example)")
        }
    }
}

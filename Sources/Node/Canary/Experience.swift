// Experience: what clients of each frontend have met at one node since some moment. Pure; two nodes' experiences are what `Judge` compares.

import Gossip
import NodeConfiguration
import Proxy

struct Experience: Sendable, Equatable {
    /// Answers, and connections of TCP.
    var requests = 0
    /// Of them: answers with 4xx; those with 5xx, and connections that no server took.
    var refused = 0
    var failed = 0
    var handshakes = 0
    /// But for clients that left, or spoke no TLS.
    var failedHandshakes = 0
    /// How long servers took.
    var latency = LatencyFigures()
    /// Connections that the node may have to open first; until then its answers take longer than they will.
    var coldLinks = 0
}

struct Experiences: Sendable, Equatable {
    /// By the frontends' names.
    var frontends: [String: Experience] = [:]

    init(_ frontends: [String: Experience] = [:]) { self.frontends = frontends }

    /// Since the node's start.
    init(_ figures: Figures, _ configuration: Configuration, workers: Int) {
        let servers = Dictionary(grouping: figures.servers) { $0.key.prefix { $0 != "/" } }
        for frontend in configuration.frontends {
            guard let counted = figures.frontends[frontend.name] else { continue }
            var experience = Experience(counted, isTCP: frontend.mode == .tcp)
            var places = Set(frontend.routes.map(\.backend))
            places.formUnion(frontend.requestRules.compactMap(\.backend))
            if !frontend.backendName.isEmpty { places.insert(frontend.settings.backend) }
            for place in places where configuration.backends.indices.contains(place) {
                for (_, server) in servers[configuration.backends[place].name[...]] ?? [] {
                    experience.latency.add(server.latency)
                    experience.coldLinks = experience.coldLinks +| workers
                }
            }
            frontends[frontend.name] = experience
        }
    }

    var requests: Int { frontends.values.reduce(0) { $0 +| $1.requests } }
    var failed: Int { frontends.values.reduce(0) { $0 +| $1.failed } }

    func since(_ before: Experiences) -> Experiences {
        Experiences(
            Dictionary(
                uniqueKeysWithValues: frontends.map { ($0, $1.since(before.frontends[$0] ?? Experience())) }))
    }
}

extension Experience {
    fileprivate init(_ counted: Tally<FrontendFigure>, isTCP: Bool) {
        func sum(_ figures: FrontendFigure...) -> Int { figures.reduce(0) { $0 +| counted[$1] } }
        requests = isTCP ? counted[.accepted] : sum(.responses2, .responses3, .responses4, .responses5)
        refused = counted[.responses4]
        failed = sum(.responses5, .unserved)
        failedHandshakes = max(0, counted[.failedTLS] -| sum(.failedTLSLeft, .failedTLSForeign))
        handshakes = failedHandshakes +| sum(.newTLS12, .resumedTLS12, .newTLS13, .resumedTLS13)
    }

    fileprivate func since(_ before: Experience) -> Experience {
        // A frontend that came anew counts from its beginning.
        func grown(_ now: Int, _ then: Int) -> Int { now >= then ? now -| then : now }
        var grown = Experience(
            requests: grown(requests, before.requests), refused: grown(refused, before.refused),
            failed: grown(failed, before.failed), handshakes: grown(handshakes, before.handshakes),
            failedHandshakes: grown(failedHandshakes, before.failedHandshakes))
        grown.coldLinks = coldLinks
        for (index, (now, then)) in zip(latency.counts, before.latency.counts).enumerated() {
            grown.latency.counts[index] = now >= then ? now -| then : now
        }
        return grown
    }
}

extension LatencyFigures {
    fileprivate mutating func add(_ other: LatencyFigures) {
        for (index, count) in other.counts.enumerated() { counts[index] = counts[index] +| count }
    }
}

// MARK: - Between nodes

extension Experiences {
    func write(to writer: inout ByteWriter) {
        writer.varint(frontends.count)
        for (name, experience) in frontends {
            writer.string(name)
            for number in experience.numbers { writer.varint(number) }
            for count in experience.latency.counts { writer.varint(count) }
        }
    }

    init(from reader: inout ByteReader) {
        let count = reader.count(limit: ProxyLimits.frontendsMax)
        while frontends.count < count, !reader.failed {
            let name = reader.string(limit: Limits.nameBytesMax)
            let numbers = (0..<6).map { _ in reader.count(limit: 1 << 62) }
            var experience = Experience(
                requests: numbers[0], refused: numbers[1], failed: numbers[2], handshakes: numbers[3],
                failedHandshakes: numbers[4])
            experience.coldLinks = numbers[5]
            for index in experience.latency.counts.indices { experience.latency.counts[index] = reader.varint() }
            if frontends.updateValue(experience, forKey: name) != nil { reader.fail() }
        }
    }
}

extension Experience {
    fileprivate var numbers: [Int] { [requests, refused, failed, handshakes, failedHandshakes, coldLinks] }
}

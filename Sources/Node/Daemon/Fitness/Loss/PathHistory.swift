// PathHistory: the recent rounds of one network path, and whether they call for a closer measurement. Pure.
//
//   quiet ──a lost packet──▶ in doubt ──five rounds without repeated loss──▶ quiet
//                               └──40 rounds──▶ tolerated ──a backoff──▶ quiet
//
// A path is tolerated so that a lasting fault of the other host, or its ICMP rate limit, doesn't keep all nodes probing.

import Gossip
import NodeStatus

/// The packets of one path in about a second.
struct PathRound: Equatable, Sendable {
    var sent: Int
    var received: Int
    var largeSent = 0
    var largeReceived = 0
    var largeBytes = 0
    /// The lost small packets before which no packet of their flow got through.
    var lostNew = 0

    /// The host is down or filters the probes, which says nothing about this node.
    var isSilent: Bool { received == 0 && largeReceived == 0 }
    var lost: Int { max(0, sent - received) }
    var lacksLarge: Bool { largeSent > 0 && largeReceived == 0 && received > lost }
    var isFaulty: Bool { !isSilent && (lost > 0 || lacksLarge) }

    mutating func add(_ flow: PathRound) {
        sent += flow.sent
        received += flow.received
        largeSent += flow.largeSent
        largeReceived += flow.largeReceived
        largeBytes = max(largeBytes, flow.largeBytes)
        lostNew += flow.lostNew
    }
}

struct PathHistory: Sendable {
    static let roundsMax = 20
    private static let doubtRounds = 5
    private static let doubtRoundsMax = 40
    private static let tolerance = Duration.seconds(15)...Duration.seconds(600)

    /// The rounds of the current close measurement, oldest first.
    private var rounds: [PathRound] = []
    private var doubtRoundsLeft = 0
    private var roundsInDoubt = 0
    private var toleratedUntil = Instant(nanoseconds: 0)
    private var tolerations = Losses(memory: .seconds(3600))

    var isInDoubt: Bool { doubtRoundsLeft > 0 }

    /// One of the last three rounds lost packets. A repair shows here long before it shows in `reading`.
    var isFaultyNow: Bool { rounds.suffix(3).contains(where: \.isFaulty) }

    var reading: PathReading {
        var reading = PathReading()
        for round in rounds where !round.isSilent {
            reading.rounds += 1
            reading.sent += round.sent
            reading.lost += round.lost
            reading.lostNew += round.lostNew
            if round.lost > 0 { reading.lossyRounds += 1 }
            if round.lacksLarge { reading.roundsWithoutLarge += 1 }
            reading.largeBytes = round.largeBytes
        }
        reading.lostInBurst = rounds.filter { !$0.isSilent }.map(\.lost).sorted().suffix(2).reduce(0, +)
        return reading
    }

    /// - Parameter isClose: the round is part of a close measurement by all nodes.
    mutating func record(_ round: PathRound, isClose: Bool, now: Instant) {
        let isRepeated = rounds.suffix(4).count(where: \.isFaulty) >= 2
        rounds = isClose ? rounds.suffix(Self.roundsMax - 1) + [round] : []
        // Among the many packets of a close measurement, a single loss is no news.
        let raisesDoubt = round.isFaulty && (isRepeated || !isClose) && now >= toleratedUntil
        doubtRoundsLeft = raisesDoubt ? Self.doubtRounds : max(0, doubtRoundsLeft - 1)
        roundsInDoubt = isInDoubt ? roundsInDoubt + 1 : 0
        guard roundsInDoubt >= Self.doubtRoundsMax else { return }
        tolerations.record(now: now)
        let pause = tolerations.holdDown(Self.tolerance.lowerBound, atMost: Self.tolerance.upperBound, now: now)
        toleratedUntil = now.advanced(by: pause)
        doubtRoundsLeft = 0
    }
}

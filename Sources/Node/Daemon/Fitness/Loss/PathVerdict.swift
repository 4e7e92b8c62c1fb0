// PathVerdict: decides whether this node loses packets on paths where other nodes lose none. Pure. See LOSS.md.

import NodeStatus

enum PathVerdict {
    typealias Readings = [NetworkPath: PathReading]

    /// A shorter fault, such as a switch that reconverges, isn't worth a handover.
    static let faultyRoundsMin = 6
    private static let lossMin = 0.03
    /// A host's rate limit can treat nodes unequally, but spares none. So the better node must be nearly lossless.
    static let cleanLossMax = 0.01
    /// A node that has measured this many rounds fewer may have missed a fault that all nodes had.
    private static let roundsMissedMax = 3

    /// - Parameter references: the readings of each other node.
    static func faults(in own: Readings, references: [Readings]) -> [PathFault] {
        PathFault.Symptom.allCases.compactMap { symptom in
            let worse = own.filter { path, reading in
                references.compactMap { $0[path] }.contains { shows(symptom, reading, unlike: $0, path.kind) }
            }
            // Loss between two nodes doesn't tell which of them has the fault.
            let confirmed = worse.filter { path, _ in
                !path.kind.endsAtNode || worse.keys.count { $0.kind == path.kind } >= 2
            }
            return confirmed.isEmpty ? nil : PathFault(symptom, paths: confirmed)
        }
    }

    private static func shows(
        _ symptom: PathFault.Symptom, _ own: PathReading, unlike other: PathReading, _ kind: NetworkPath.Kind
    ) -> Bool {
        guard other.rounds >= own.rounds - roundsMissedMax else { return false }
        switch symptom {
        case .largePackets:
            let isComparable = other.largeBytes >= own.largeBytes
            // A round that loses many small packets doesn't show whether large ones get through.
            let isOtherClean = other.roundsWithoutLarge <= 1 && other.loss <= cleanLossMax
            return isComparable && own.roundsWithoutLarge >= faultyRoundsMin && isOtherClean
        case .randomLoss:
            // A report is up to one round old. If more are missing, as after a stall, they may be those of a common fault.
            var own = own
            if other.rounds < own.rounds - 1 { own.lost -= own.lostInBurst }
            let isLossy = own.lossyRounds >= faultyRoundsMin && own.loss >= lossMin
            // A path to a node needs a second one, so each may be less certain.
            let isSignificant = zScore(own, other) >= (kind.endsAtNode ? 3 : 4.5)
            // A node sends few echoes to a host that is often silent. Gossip differs anyway: a leader gets more of it.
            let isComparable = kind == .gossip || other.sent * 2 >= own.sent
            let isOtherClean = isComparable && other.loss <= cleanLossMax
            return isLossy && isOtherClean && isSignificant
        }
    }

    /// The difference of the two loss rates, in standard deviations (the two-proportion z-test).
    private static func zScore(_ own: PathReading, _ other: PathReading) -> Double {
        let pooled = Double(own.lost + other.lost) / Double(own.sent + other.sent)
        let variance = pooled * (1 - pooled) * (1 / Double(own.sent) + 1 / Double(other.sent))
        return variance > 0 ? (own.loss - other.loss) / variance.squareRoot() : 0
    }
}

extension NetworkPath.Kind {
    fileprivate var endsAtNode: Bool { self != .server && self != .gateway }
}

// Balancer+Turns: passes the turn of a server on which requests pile up to one of its peers, and leaves a failing
// server its turns if no peer can take them.
//
// The other servers keep exactly their own turns. Counts are compared per weight, and peers take turns by weight.

extension Balancer {
    /// In a larger backend, a server is compared with this many others, from a random position on.
    private static var peersMax: Int { 32 }

    /// The server that gets the turn of `slot`; nil if that server keeps it.
    /// - Parameter closed: the servers that can't take this request. Its filter must reject every avoided server.
    mutating func taker(ofTurn slot: Int, closed: Closed, _ paces: Paces, nowMs: UInt64) -> Int? {
        guard let own = paces.lag(of: slot), own.exceeds(0, nowMs: nowMs), let index = index(of: slot) else {
            return nil
        }
        // A deploy needs enough requests to judge its servers.
        if candidates[index].cohort == .new { return nil }
        let compared = drawCompared()
        var count: Float = 0
        var shares: Float = 0
        for position in compared {
            let other = position % candidates.count
            guard let lag = lag(ofPeer: other, index, own, closed, paces) else { continue }
            count += lag.count
            shares += Float(candidates[other].share)
        }
        guard shares > 0, own.exceeds(count / shares * Float(candidates[index].share), nowMs: nowMs) else { return nil }
        var taker: Int?
        var takerShares: Int64 = 0
        for position in compared {
            let other = position % candidates.count
            let share = candidates[other].share
            guard let lag = lag(ofPeer: other, index, own, closed, paces), lag.count * shares <= count * Float(share),
                isOpen(other, closed)
            else { continue }
            takerShares += Int64(share)
            if below(takerShares) < share { taker = Int(candidates[other].slot) }
        }
        if taker != nil { paces.noteLostTurn(slot, nowMs: nowMs) }
        return taker
    }

    /// Whether the servers that are avoided for errors should get a request, because all others are worse or overloaded.
    /// - Parameter isRepeatable: an error can be retried. Other requests rather wait for an overloaded server.
    mutating func needsFailingServers(_ ratings: Ratings, _ paces: Paces, isRepeatable: Bool, nowMs: UInt64) -> Bool {
        if candidates.isEmpty { return false }
        let compared = drawCompared()
        var failingOddShare: Float?
        var hasSoundServer = false
        for position in compared where isInUse(position % candidates.count) {
            let slot = Int(candidates[position % candidates.count].slot)
            let cause = ratings.restriction(of: slot).cause(nowMs: nowMs)
            if cause == nil { hasSoundServer = true }
            guard cause == .errors, let lag = paces.lag(of: slot) else { continue }
            failingOddShare = max(failingOddShare ?? 0, lag.oddShare)
        }
        guard let failingOddShare, hasSoundServer else { return false }
        let addsCapacity = isRepeatable && failingOddShare < 0.5
        for position in compared where isInUse(position % candidates.count) {
            let slot = Int(candidates[position % candidates.count].slot)
            guard ratings.restriction(of: slot).cause(nowMs: nowMs) == nil else { continue }
            guard let lag = paces.lag(of: slot) else { return false }
            let isWorse = lag.oddShare > failingOddShare + 0.25
            if isWorse { continue }
            guard addsCapacity, lag.exceeds(0, nowMs: nowMs) else { return false }
            paces.noteLostTurn(slot, nowMs: nowMs)
        }
        return true
    }

    /// Positions of candidates, modulo their count.
    private mutating func drawCompared() -> Range<Int> {
        let first = Int(below(Int64(candidates.count)))
        return first..<first + min(candidates.count, Self.peersMax + 1)
    }

    /// The lag of the candidate `other`, if that is a peer of the candidate `index`.
    private func lag(ofPeer other: Int, _ index: Int, _ own: ServerLag, _ closed: Closed, _ paces: Paces) -> ServerLag?
    {
        let rated = Closed(tried: TriedServers(), avoids: false, filter: closed.filter)
        guard other != index, isInUse(other), candidates[other].cohort != .new, obstacle(other, rated) == nil,
            let lag = paces.lag(of: Int(candidates[other].slot)), own.hasPeer(in: lag)
        else { return nil }
        return lag
    }
}

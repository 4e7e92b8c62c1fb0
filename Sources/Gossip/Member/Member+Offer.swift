// Member+Offer: sends log entries to a candidate that can't win votes because its log is behind.
//
// In a partial partition, the only member that reaches a majority may lack uncommitted entries that the others have. No
// leader could then be elected (the constrained election of Ng, Haridi & Carbone, "Omni-Paxos", 2023). So a voter that
// refuses a pre-vote only for this reason sends the missing entries, and the candidate adopts them if they end in a
// newer entry than its own log. This is as safe as receiving them from the leader that wrote them: every entry that is
// or will be committed up to the candidate's last term is in every log that ends in a later term, or later in the same
// term (dissertation, 3.6.3). An offer acknowledges nothing. Committed entries are sent by `catchUp`.
//
// One datagram often holds all entries, or enough to make the log newer; the next pre-vote then fetches the rest. If
// the logs diverge and the newer entries are several datagrams away, the candidate buffers the offers and requests
// more:
//
//   candidate                                   voter
//      │ ── pre-vote: my log ends with 9@2 ──────▶ │ ends with 80@3, and can't tell where the logs diverge
//      │ ◀──────── offer: 5@1 … 24@1 ───────────── │
//      │ ── offer wanted after 24 ───────────────▶ │ at once, or when offers restart because some were lost
//      │ ◀──────── offer: 25@1 … 44@1 ──────────── │
//      ⋮                                           ⋮
//      │ ◀──────── offer: 65@1 … 80@3 ──────────── │
//      adopts 5 to 80 in one step

/// Buffered entries from a peer's log that aren't yet newer than this member's log.
struct OfferedTail: Sendable {
    var offer: Offer
    /// When the buffer last grew. A buffer that stops growing is replaced, because the peer's log may have changed.
    var grewAt: Instant
    var askedAt: Instant

    var end: UInt64 { offer.previousIndex + UInt64(offer.entries.count) }
}

extension Member {
    // MARK: The voter

    /// - Parameter request: a pre-vote that was refused only because the candidate's log is behind.
    func offer(for request: VoteRequest) -> Message? {
        let isPrefix = request.lastIndex >= commitIndex && log.term(at: request.lastIndex) == request.lastTerm
        return offer(after: isPrefix ? request.lastIndex : commitIndex)
    }

    private func offer(after previous: UInt64) -> Message? {
        guard let previousTerm = log.term(at: previous) else { return nil }
        let entries = log.slice(from: previous + 1, upTo: log.lastIndex, bytesMax: Self.entriesBytesMax)
        return entries.isEmpty
            ? nil : .offer(Offer(previousIndex: previous, previousTerm: previousTerm, entries: entries))
    }

    /// A leader ignores the request, because its appends deliver all entries.
    mutating func receiveOfferWanted(after index: UInt64, from candidate: MemberID) {
        guard role != .leader, index >= commitIndex, let offer = offer(after: index) else { return }
        send(offer, to: candidate)
    }

    // MARK: The candidate

    mutating func receive(_ offer: Offer, from sender: MemberID, now: Instant) {
        guard role == .preCandidate, mayCampaign, let complete = joined(offer, from: sender) else { return }
        let known = complete.entries.prefix { isHere($0.index, term: $0.term) }
        let tail = Offer(
            previousIndex: known.last?.index ?? complete.previousIndex,
            previousTerm: known.last?.term ?? complete.previousTerm, entries: Array(complete.entries[known.endIndex...])
        )
        guard let last = tail.entries.last, (last.term, last.index) > (log.lastTerm, log.lastIndex) else {
            return keep(OfferedTail(offer: tail, grewAt: now, askedAt: now), from: sender, now: now)
        }
        forgetOffers()
        // An offer that conflicts with committed entries comes from a deposed leader. `catchUp` corrects the sender.
        guard log.term(at: tail.previousIndex) == tail.previousTerm else { return }
        learn(entriesTerm: last.term, now: now)
        insert(tail.entries)
        electionTimer.end(at: now)
    }

    /// The entry is in this log, or its index is committed. A committed index is compared once new entries follow it.
    private func isHere(_ index: UInt64, term: UInt64) -> Bool { index <= commitIndex || log.term(at: index) == term }

    /// Prepends the buffered entries so that the offer starts at an entry of this log. nil if there is a gap.
    private func joined(_ offer: Offer, from sender: MemberID) -> Offer? {
        if isHere(offer.previousIndex, term: offer.previousTerm) { return offer }
        guard let kept = peers[sender.index].offered?.offer, isHere(kept.previousIndex, term: kept.previousTerm),
            let position = kept.entries.firstIndex(where: {
                $0.index == offer.previousIndex && $0.term == offer.previousTerm
            })
        else { return nil }
        return Offer(
            previousIndex: kept.previousIndex, previousTerm: kept.previousTerm,
            entries: kept.entries[...position] + offer.entries)
    }

    /// Buffers entries that can't be adopted yet, and requests the next ones.
    private mutating func keep(_ tail: OfferedTail, from sender: MemberID, now: Instant) {
        guard tail.offer.entries.count <= Limits.offeredEntriesMax else { return }
        if let kept = peers[sender.index].offered, kept.end >= tail.end,
            isHere(kept.offer.previousIndex, term: kept.offer.previousTerm),
            now < kept.grewAt.advanced(by: timing.electionTimeoutMax)
        {
            guard now >= kept.askedAt.advanced(by: timing.heartbeat / 2) else { return }
            peers[sender.index].offered?.askedAt = now
        } else {
            peers[sender.index].offered = tail
        }
        guard let end = peers[sender.index].offered?.end else { return }
        send(.offerWanted(after: end), to: sender)
    }

    mutating func forgetOffers() {
        for index in peers.indices { peers[index].offered = nil }
    }
}

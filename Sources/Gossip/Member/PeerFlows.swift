// PeerFlows: the VIP's connections that a peer may still have from a time in which it led. Pure.
//
// What it says itself counts, in its summaries. A leader that was lost without a word is expected to have some until it
// says otherwise, or has had the time to.

struct PeerFlows: Sendable {
    /// It serves connections of a VIP that it gave away or lost, after this term; 0: it doesn't.
    private(set) var drainedTerm: UInt64 = 0
    /// It hasn't said so, and gets until then to say it.
    private var expectedUntil: Instant?
    /// The last term that it was seen to lead.
    private(set) var ledTerm: UInt64 = 0
    /// Of the terms it led until this one no connection is left.
    private var endedTerm: UInt64 = 0

    var isExpected: Bool { expectedUntil != nil }

    mutating func leads(in term: UInt64) { ledTerm = term }

    /// - Parameter term: 0: it has none.
    mutating func drain(after term: UInt64) {
        drainedTerm = term
        expectedUntil = nil
    }

    /// Connections of the last term that it led aren't accounted for; `lastLedTerm` is the last one of this member.
    func mayHaveMore(than lastLedTerm: UInt64) -> Bool { ledTerm > max(lastLedTerm, drainedTerm, endedTerm) }

    mutating func expect(until end: Instant) {
        drainedTerm = ledTerm
        expectedUntil = end
    }

    mutating func learn(_ summary: Summary) {
        // No word of the time before it let go. And if it leads again, none before it answers for the VIP: until clients
        // have heard that, packets of connections that are its own again still come here.
        if summary.drainedTerm > 0 || (summary.term > drainedTerm && summary.owner != nil) {
            drain(after: summary.drainedTerm)
        }
    }

    /// Its main process is gone, and all connections with it.
    mutating func end() {
        endedTerm = ledTerm
        drain(after: 0)
    }

    mutating func elapse(now: Instant) {
        if let expectedUntil, now >= expectedUntil { drain(after: 0) }
    }
}

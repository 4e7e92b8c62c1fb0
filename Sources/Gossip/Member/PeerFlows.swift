// PeerFlows: tracks the VIP connections that a peer may still have from a term in which it led. Pure.
//
// The peer's own summaries are authoritative. A leader that disappeared is assumed to have connections until it reports
// otherwise or a timeout passes.

struct PeerFlows: Sendable {
    /// The term whose connections the peer still serves after losing the VIP; 0 for none.
    private(set) var drainedTerm: UInt64 = 0
    /// Set while `drainedTerm` is only assumed: the peer must confirm it by this time.
    private var expectedUntil: Instant?
    /// The last term in which the peer was seen to lead.
    private(set) var ledTerm: UInt64 = 0
    /// The peer has no connections left from this term or earlier ones.
    private var endedTerm: UInt64 = 0

    var isExpected: Bool { expectedUntil != nil }

    mutating func leads(in term: UInt64) { ledTerm = term }

    /// - Parameter term: 0 if the peer has no connections.
    mutating func drain(after term: UInt64) {
        drainedTerm = term
        expectedUntil = nil
    }

    /// The peer led after this member's `lastLedTerm`, and the connections of that term are unaccounted for.
    func mayHaveMore(than lastLedTerm: UInt64) -> Bool { ledTerm > max(lastLedTerm, drainedTerm, endedTerm) }

    mutating func expect(until end: Instant) {
        drainedTerm = ledTerm
        expectedUntil = end
    }

    mutating func learn(_ summary: Summary) {
        // Ignore summaries from before the peer released the VIP. If it leads again, keep forwarding until it has the
        // VIP: packets of its connections arrive here until clients learn of the move.
        if summary.drainedTerm > 0 || (summary.term > drainedTerm && summary.owner != nil) {
            drain(after: summary.drainedTerm)
        }
    }

    /// The peer's main process has exited, which ended all its connections.
    mutating func end() {
        endedTerm = ledTerm
        drain(after: 0)
    }

    mutating func tick(now: Instant) {
        if let expectedUntil, now >= expectedUntil { drain(after: 0) }
    }
}

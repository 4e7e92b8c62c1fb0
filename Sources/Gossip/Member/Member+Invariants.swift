// Member+Invariants: the relations between a member's fields that hold after every `step`.
//
// The simulator checks them, and a node doesn't: a trap would let one peer's message end every process. The promises of
// the whole cluster, such as one owner and Raft's safety, are in Tests/Simulation/DESIGN.md.

extension Member {
    /// The first invariant that doesn't hold; nil if all do.
    package var violatedInvariant: String? { violatedLogInvariant ?? violatedRoleInvariant }

    private var violatedLogInvariant: String? {
        guard log.baseIndex <= appliedIndex else { return "a snapshot contains only applied entries" }
        guard appliedIndex <= commitIndex else { return "only committed entries are applied" }
        guard commitIndex <= log.lastIndex else { return "the log has every committed entry" }
        guard verifiedIndex <= log.lastIndex else { return "the log has every verified entry" }
        guard log.lastTerm <= term else { return "no entry is from a later term" }
        return nil
    }

    private var violatedRoleInvariant: String? {
        let leads = role == .leader
        let campaigns = role == .preCandidate || role == .candidate
        if leads != (currentLeader == me) { return "a member is the term's leader exactly while it has that role" }
        if campaigns, termLeader != nil { return "a member that campaigns knows no leader" }
        if leads || role == .candidate, vote.candidate != me { return "a candidate or leader has voted for itself" }
        if leads, lastLedTerm != term { return "a leader has recorded that it leads this term" }
        if leads, isRecovering { return "a leader isn't recovering" }
        if !leads, aloneSince != nil { return "only a leader waits for a majority with `aloneSince`" }
        return nil
    }
}

// Breakage: bugs that can be injected into the core, to prove that the simulator detects them.
//
// They exist only where TRIAD_BREAKAGES is defined (debug builds). Elsewhere `breaks` is always false and the compiler
// removes the branches. A test verifies that release builds don't define the flag. Tests/Simulation/DESIGN.md lists
// which check finds each bug.

#if TRIAD_BREAKAGES
    package enum Breakage: String, CaseIterable, Sendable {
        case noPromiseAfterStart = "no-promise-after-start"
        case leaseBeyondElection = "lease-beyond-election"
        case voteBeforeSync = "vote-before-sync"
        case commitOldTerm = "commit-old-term"
        case countsUnsynced = "counts-unsynced"
        case releaseWithoutDrop = "release-without-drop"
        case oldDropReleases = "old-drop-releases"
        case barrierIgnored = "barrier-ignored"
        case answersForgotten = "answers-forgotten"
        case lostGateTrusted = "lost-gate-trusted"
        case preVoteUnsticky = "pre-vote-unsticky"
        case voteUnsticky = "vote-unsticky"
        case voteUnstickyInTerm = "vote-unsticky-in-term"
        case voteTwice = "vote-twice"
        case votesForgetful = "votes-forgetful"
        case ignoresLogAge = "ignores-log-age"
        case noCheckQuorum = "no-check-quorum"
        case doneBeforeCommit = "done-before-commit"
        case keepsConflicts = "keeps-conflicts"
        case localApply = "local-apply"
        case requestTwice = "request-twice"
        case verdictOfOne = "verdict-of-one"
        case forwardsUpward = "forwards-upward"
        case leaderNeedsDisk = "leader-needs-disk"
        case fileDecides = "file-decides"
        case ownTimingBinds = "own-timing-binds"
        case foundsByMajority = "founds-by-majority"
        case switchesAtOnce = "switches-at-once"
        case forgetsSessionLeases = "forgets-session-leases"
        case forceEndsAtMajority = "force-ends-at-majority"
        case forcedOwnerIgnored = "forced-owner-ignored"
        case servesUntested = "serves-untested"
        case leftBehindHurries = "left-behind-hurries"
        case leftBehindGivesUp = "left-behind-gives-up"
        case loneOwnerKeepsSessions = "lone-owner-keeps-sessions"
        case loneOwnerStays = "lone-owner-stays"
        case carriesOnAfterLapse = "carries-on-after-lapse"
        case bothOwnersGiveWay = "both-owners-give-way"
        case forgetDropsEntries = "forget-drops-entries"
        case forgottenNodeIsHeard = "forgotten-node-is-heard"
        /// Injected into the simulator's model of the fence, not the core: the gate's timeout exceeds the lease.
        case gateOutlivesLease = "gate-outlives-lease"
    }
#else
    enum Breakage {
        case noPromiseAfterStart, leaseBeyondElection, voteBeforeSync, commitOldTerm, countsUnsynced
        case releaseWithoutDrop, oldDropReleases, barrierIgnored, answersForgotten, lostGateTrusted
        case preVoteUnsticky, voteUnsticky, voteUnstickyInTerm, voteTwice, votesForgetful, ignoresLogAge
        case noCheckQuorum, doneBeforeCommit, keepsConflicts, localApply, requestTwice, verdictOfOne, forwardsUpward
        case leaderNeedsDisk, fileDecides, ownTimingBinds, foundsByMajority, switchesAtOnce, forgetsSessionLeases
        case forceEndsAtMajority, forcedOwnerIgnored, servesUntested, loneOwnerStays
        case leftBehindHurries, leftBehindGivesUp, loneOwnerKeepsSessions
        case carriesOnAfterLapse, bothOwnersGiveWay, forgetDropsEntries, forgottenNodeIsHeard
    }
#endif

extension ClusterConfiguration {
    /// Whether this bug was injected into the member.
    @inline(__always)
    func breaks(_ breakage: Breakage) -> Bool {
        #if TRIAD_BREAKAGES
            self.breakage == breakage
        #else
            false
        #endif
    }
}

extension Member {
    @inline(__always)
    func breaks(_ breakage: Breakage) -> Bool { configuration.breaks(breakage) }
}

// WaitWatch: decides whether the clients that wait for a backend on this node, or leave without a response, show a
// fault. Long polls and users who navigate away do both too. Pure; stepped once a second. See DESIGN.md.

struct WaitWatch: Sendable {
    /// The events of one second.
    struct Second: Sendable, Equatable {
        var ended = 0
        var abandoned = 0
        /// See `BackendMetric`.
        var gaveUp = 0
        var prompt = 0
        var late = 0
        /// Responses of any speed.
        var responses = 0
        /// The requests that wait at the end of the second.
        var waiting = 0
    }

    private enum Limit {
        static let windowSeconds = 20
        /// Clients that give up are a fault from this number and share on, if they do so in this many different seconds.
        static let gaveUp = (count: 8, share: 0.2, seconds: 3)
        /// Traffic is steady if this many seconds of the window had prompt responses.
        static let steadySeconds = 5
        static let lullSeconds = 5
        static let overdueMin = 5
        /// Without steady traffic before, the waiting requests must reach a new peak this often.
        static let peaksMin = 10
        /// A slower rise is a growing audience of long polls.
        static let peakFactor = 1.02
        /// Slow responses become the backend's normal behaviour after this time, and are forgotten as fast.
        static let habitSeconds = 60
    }

    /// The time since the last prompt response.
    private struct Lull {
        /// The seconds with prompt responses in the window before.
        var promptSeconds = 0
        var usualWaiting = 0
        var seconds = 0
        var peak = 0
        var peaks = 0
    }

    /// The abandoned requests so far that count as failures.
    private(set) var unanswered = 0
    /// The waiting requests that should have had a response by now.
    private(set) var overdue = 0
    /// Oldest first.
    private var window: [Second] = []
    /// The number of seconds at the end of the window whose clients haven't been added to `unanswered`.
    private var uncountedSeconds = 0
    private var lull = Lull()
    /// About the number of long polls that were answered in the last minute.
    private var longPolls = 0.0

    /// A second without events would change nothing of consequence.
    var isIdle: Bool { window.isEmpty && longPolls < 1 }

    /// More requests wait than usual, and none got a prompt response in the last second. A hang begins like this.
    var isBackedUp: Bool { lull.seconds > 0 && window.last?.waiting ?? 0 > lull.usualWaiting }

    /// - Parameter hasHTTPCheck: the health check would notice a frozen server.
    mutating func step(_ second: Second, hasHTTPCheck: Bool) {
        longPolls -= longPolls / Double(Limit.habitSeconds)
        if overdue == 0 { longPolls += Double(second.late) }
        trackLull(second)
        if window.count == Limit.windowSeconds { window.removeFirst() }
        window.append(second)
        uncountedSeconds += 1
        let excess = second.waiting - 2 * max(lull.usualWaiting, Int(longPolls))
        overdue =
            isStalled(hasHTTPCheck: hasHTTPCheck) && excess >= Limit.overdueMin ? second.waiting - lull.usualWaiting : 0
        if overdue > 0 {
            unanswered += second.abandoned
            uncountedSeconds = 0
        } else if second.gaveUp > 0, let seconds = secondsOfGivingUp {
            unanswered += window.suffix(min(seconds, uncountedSeconds)).reduce(0) { $0 + $1.gaveUp }
            uncountedSeconds = 0
        }
        if window.allSatisfy({ $0 == Second() }) { window = [] }
    }

    private mutating func trackLull(_ second: Second) {
        guard second.prompt == 0, second.waiting > 0 else {
            // The servers may have stopped within this second, so the previous one tells what is usual.
            lull = Lull(
                promptSeconds: window.count { $0.prompt > 0 } + min(1, second.prompt),
                usualWaiting: min(second.waiting, window.last?.waiting ?? 0))
            return
        }
        lull.seconds += 1
        if Double(second.waiting) > Double(lull.peak) * Limit.peakFactor {
            lull.peak = second.waiting
            lull.peaks = min(lull.peaks + 1, Limit.windowSeconds)
        } else if second.responses > 0 {
            lull.peaks = max(lull.peaks - 1, 0)
        }
    }

    private func isStalled(hasHTTPCheck: Bool) -> Bool {
        guard lull.promptSeconds >= Limit.steadySeconds else {
            let mayHaveOnlyLongPolls = hasHTTPCheck && lull.promptSeconds == 0
            return lull.peaks >= Limit.peaksMin && !mayHaveOnlyLongPolls
        }
        let isHabit = lull.seconds > Limit.habitSeconds && window.contains { $0.responses > 0 }
        return lull.seconds >= Limit.lullSeconds && !isHabit
    }

    /// The length of the shortest recent span in which too many clients gave up; nil if there is none.
    private var secondsOfGivingUp: Int? {
        var sum = Second()
        var affectedSeconds = 0
        for (age, second) in window.reversed().enumerated() {
            sum.gaveUp += second.gaveUp
            sum.ended += second.ended
            if second.gaveUp > 0 { affectedSeconds += 1 }
            let areEnough = sum.gaveUp >= Limit.gaveUp.count + Int(longPolls) && affectedSeconds >= Limit.gaveUp.seconds
            if areEnough, Double(sum.gaveUp) >= Limit.gaveUp.share * Double(sum.ended) { return age + 1 }
        }
        return nil
    }
}

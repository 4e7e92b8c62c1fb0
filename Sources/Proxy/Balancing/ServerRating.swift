// ServerRating: decides from the outcomes of its attempts whether a server is worse than the others of its backend.
// Pure. ADAPTIVE.md explains the rules.
//
//              evidence at the threshold             a probe succeeds               no evidence is left
//   in use ───────────────────────────▶ avoided ──────────────────▶ on probation ─────────────────────▶ in use
//                                          ▲                             │
//                                          └── evidence at the threshold ┘

import Glibc

/// What became of an attempt. One that stalls was late before, and may still be answered or time out.
enum AttemptOutcome {
    /// A response in time. It has no duration if that says nothing about the server's speed.
    case succeeded(tookMs: UInt64?)
    /// A response in time that reports a server error.
    case failed
    /// A connection failed, or a response was invalid.
    case broke
    /// No response within `BackendBaseline.lateMs`, `BackendBaseline.stallMs` and `timeouts.server`.
    case late, stalled, timedOut
    case answeredLate
}

/// The outcomes of all servers of a backend together. The counters wrap around.
struct BackendBaseline: BitwiseCopyable {
    fileprivate var attempts: UInt32 = 0
    fileprivate var errors: UInt32 = 0
    fileprivate var late: UInt32 = 0
    fileprivate var stalls: UInt32 = 0
    fileprivate var respondedMs: UInt64 = 0
    private var medianUs: UInt64 = 0
    private var sampledMs: UInt64 = 0

    /// The median response time; 0 before the first HTTP request.
    var medianMs: UInt64 { (medianUs + 999) / 1_000 }

    static func lateMs(medianMs: UInt64) -> UInt64 { max(4 * medianMs, medianMs + 50) }
    static func stallMs(medianMs: UInt64) -> UInt64 { max(10 * medianMs, 500) }

    /// Moves the estimate one step towards the sample, so it settles where half of the samples are on each side.
    fileprivate mutating func sample(tookMs: UInt64, nowMs: UInt64) {
        guard nowMs != sampledMs else { return }
        sampledMs = nowMs
        let tookUs = max(tookMs, 1) * 1_000
        if medianUs == 0 {
            medianUs = tookUs
        } else if tookUs > medianUs {
            medianUs += medianUs / 16
        } else {
            medianUs -= medianUs / 17
        }
    }
}

/// How often the other servers of the backend show one symptom.
private struct PeerRate: BitwiseCopyable {
    /// The backend's counter at this server's previous outcome.
    var counted: UInt32 = 0
    /// The share of the last few attempts, which reveals a common fault at once, and of the last dozens and hundreds.
    private var latest: Float = 0
    private var recent: Float = 0
    private var usual: Float = 0

    /// Most attempts have the symptom, whichever server gets them.
    var isCommon: Bool { latest >= 0.75 }

    /// The evidence of one more case, in bits: how much likelier it is if half of this server's attempts go wrong.
    var evidence: Float { log2f(1 + 1 / max(max(latest, recent), max(usual, 1 / 256))) - 1 }

    mutating func update(counter: UInt32, attempts: UInt32) {
        let cases = Float(counter &- counted)
        let all = max(Float(attempts), cases)
        // The floor keeps the shares from becoming subnormal numbers, which are slow.
        func average(_ share: Float, weight: Float) -> Float { max((weight * share + cases) / (weight + all), 1e-6) }
        latest = average(latest, weight: 2)
        recent = average(recent, weight: 16)
        usual = average(usual, weight: 256)
    }

    /// Counts a case that has turned out to be harmless.
    mutating func excuse() { usual += (1 - usual) / 32 }
}

struct ServerRating: BitwiseCopyable {
    /// The evidence at which a server is avoided, in bits. Three failures reach it if the others have none.
    private static var threshold: Float { 18 }
    /// Avoidance ends this long after the last failure, even if too few requests arrive to clear the server.
    static var memoryMs: UInt64 { 30_000 }

    private(set) var restriction = Restriction()
    /// Each grows with its own symptom, and shrinks by one with any other outcome.
    private var errorEvidence: Float = 0
    private var lagEvidence: Float = 0
    /// Grows with stalled attempts, and ends with any response.
    private var silence: Float = 0
    private var respondedMs: UInt64 = 0
    private var penalizedMs: UInt64 = 0
    private var failedProbes: UInt64 = 0
    private var probesAreRepeatable = true
    private var countedAttempts: UInt32 = 0
    private var errors = PeerRate()
    private var late = PeerRate()
    private var stalls = PeerRate()

    /// - Parameters:
    ///   - sentMs: when the server had the whole request.
    ///   - successes: earlier successes that haven't been recorded yet.
    mutating func record(
        _ outcome: AttemptOutcome, sentMs: UInt64, nowMs: UInt64, after successes: UInt32 = 0,
        _ backend: inout BackendBaseline
    ) {
        let attempts = backend.attempts &- countedAttempts
        errors.update(counter: backend.errors, attempts: attempts)
        late.update(counter: backend.late, attempts: attempts)
        stalls.update(counter: backend.stalls, attempts: attempts)
        backend.attempts &+= successes
        addEvidence(errors: -Float(successes), lag: -Float(successes))
        apply(outcome, sentMs: sentMs, nowMs: nowMs, &backend)
        restriction.isReported = !restriction.isOnProbation || failedProbes > 0
        countedAttempts = backend.attempts
        errors.counted = backend.errors
        late.counted = backend.late
        stalls.counted = backend.stalls
    }

    /// Postpones the next probe, because a request is on its way to the avoided server.
    mutating func beginProbe(isRepeatable: Bool, nowMs: UInt64) {
        probesAreRepeatable = isRepeatable
        if !restriction.isOnProbation { restriction.probeAtMs = nowMs + probeIntervalMs }
    }

    /// A probe that can't be repeated may fail a client, so there are fewer of those.
    private var probeIntervalMs: UInt64 { (probesAreRepeatable ? 1_000 : 2_500) << failedProbes }

    private mutating func apply(
        _ outcome: AttemptOutcome, sentMs: UInt64, nowMs: UInt64, _ backend: inout BackendBaseline
    ) {
        let isInUse = restriction.cause(nowMs: nowMs) == nil
        let stallMs = BackendBaseline.stallMs(medianMs: backend.medianMs)
        switch outcome {
        case .succeeded(let tookMs):
            backend.attempts &+= 1
            if isInUse, let tookMs { backend.sample(tookMs: tookMs, nowMs: nowMs) }
            noteResponse(nowMs: nowMs, &backend)
            credit(sentMs: sentMs)
        case .failed, .broke:
            backend.attempts &+= 1
            backend.errors &+= 1
            if case .failed = outcome { noteResponse(nowMs: nowMs, &backend) }
            charge(.errors, errors, sentMs: sentMs, nowMs: nowMs)
        case .late:
            backend.attempts &+= 1
            backend.late &+= 1
            if isInUse { backend.sample(tookMs: nowMs - sentMs, nowMs: nowMs) }
            charge(.slow, late, sentMs: sentMs, nowMs: nowMs)
        case .answeredLate:
            if isInUse, nowMs >= sentMs + stallMs { stalls.excuse() }
            noteResponse(nowMs: nowMs, &backend)
            // A short pause, as for garbage collection, is over.
            if restriction.cause == .slow, failedProbes == 0 { restriction.beginProbation() }
        case .stalled:
            backend.stalls &+= 1
            guard nowMs >= respondedMs + stallMs / 2, !stalls.isCommon else { return }
            addSilence(stalls.evidence, sentMs: sentMs)
            let othersRespond = backend.respondedMs > restriction.silentSinceMs
            // An avoided server gets too few requests to collect the full evidence soon, and has shown its lag already.
            let required = restriction.cause(nowMs: nowMs) == .slow ? Self.threshold / 2 : Self.threshold
            if silence >= required, othersRespond { penalize(.silent, sentMs: sentMs, nowMs: nowMs) }
        case .timedOut:
            guard respondedMs <= sentMs, !stalls.isCommon else { return }
            addSilence(Self.threshold, sentMs: sentMs)
            penalize(.silent, sentMs: sentMs, nowMs: nowMs)
        }
    }

    private mutating func noteResponse(nowMs: UInt64, _ backend: inout BackendBaseline) {
        backend.respondedMs = nowMs
        respondedMs = nowMs
        silence = 0
        if restriction.cause == .silent { restriction.cause = .slow }
    }

    private mutating func addSilence(_ bits: Float, sentMs: UInt64) {
        if silence == 0 { restriction.silentSinceMs = max(sentMs, respondedMs) }
        silence += bits
        restriction.ignoresLaterRequests = sentMs >= restriction.silentSinceMs + 1_000
    }

    private mutating func addEvidence(errors: Float, lag: Float) {
        errorEvidence = max(errorEvidence + errors, 0)
        lagEvidence = max(lagEvidence + lag, 0)
    }

    private func evidence(of cause: Avoidance) -> Float { cause == .errors ? errorEvidence : lagEvidence }

    private mutating func credit(sentMs: UInt64) {
        addEvidence(errors: -1, lag: -1)
        if sentMs > penalizedMs { restriction.beginProbation() }
        guard let cause = restriction.cause, evidence(of: cause) == 0 else { return }
        restriction.cause = nil
        failedProbes = 0
    }

    private mutating func charge(_ cause: Avoidance, _ peers: PeerRate, sentMs: UInt64, nowMs: UInt64) {
        if peers.isCommon { return credit(sentMs: sentMs) }
        addEvidence(errors: cause == .errors ? peers.evidence : -1, lag: cause == .slow ? peers.evidence : -1)
        if evidence(of: cause) >= Self.threshold { penalize(cause, sentMs: sentMs, nowMs: nowMs) }
    }

    private mutating func penalize(_ cause: Avoidance, sentMs: UInt64, nowMs: UInt64) {
        let wasProbe = restriction.cause != nil && sentMs > penalizedMs
        if wasProbe { failedProbes = min(failedProbes + 1, 2) }
        if restriction.cause != .silent { restriction.cause = cause }
        restriction.untilMs = nowMs + Self.memoryMs
        restriction.probeAtMs = nowMs + probeIntervalMs
        // The margin lets a recovering server have the failures that the others have too.
        let remaining = Self.threshold - 3
        if cause == .errors { errorEvidence = remaining } else { lagEvidence = remaining }
        penalizedMs = nowMs
    }
}

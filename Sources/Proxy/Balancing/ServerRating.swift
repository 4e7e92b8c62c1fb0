// ServerRating: decides from the outcomes of its attempts whether a server fails or is silent, unlike the others of its
// backend. Pure. ADAPTIVE.md explains the rules.
//
//              evidence at the threshold             a probe succeeds               no evidence is left
//   in use ───────────────────────────▶ avoided ──────────────────▶ on probation ─────────────────────▶ in use
//                                          ▲                             │
//                                          └── evidence at the threshold ┘

import Glibc

/// What became of an attempt. One that stalls may still get a response. A client is as in `RecentClients`.
enum AttemptOutcome {
    /// A good response. It has no duration if that says nothing about the server's speed.
    case succeeded(tookMs: UInt64?)
    /// The head of a response whose result follows in its trailers.
    case responded(tookMs: UInt64?)
    /// A response that reports a server error.
    case failed(client: UInt32)
    /// A connection failed, or a response was invalid or timed out.
    case broke(client: UInt32)
    /// No response within `BackendBaseline.stallMs`.
    case stalled
}

/// The outcomes of all servers of a backend together. The counters wrap around.
struct BackendBaseline: BitwiseCopyable {
    fileprivate var attempts: UInt32 = 0
    fileprivate var errors: UInt32 = 0
    fileprivate var stalls: UInt32 = 0
    fileprivate var respondedMs: UInt64 = 0
    private var medianUs: UInt64 = 0
    private var sampledMs: UInt64 = 0

    /// The median response time; 0 before the first HTTP request.
    var medianMs: UInt64 { (medianUs + 999) / 1_000 }

    static func stallMs(medianMs: UInt64) -> UInt64 { max(10 * medianMs, 500) }
    fileprivate var stallMs: UInt64 { Self.stallMs(medianMs: medianMs) }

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
    static var memory: Float { 256 }

    /// The backend's counter at this server's previous outcome.
    var counted: UInt32 = 0
    /// The share of the last few attempts, which reveals a common fault at once, and of the last dozens and hundreds.
    private var latest: Float = 0
    private var recent: Float = 0
    private var usual: Float = 0

    /// Most attempts have the symptom, whichever server gets them.
    var isCommon: Bool { latest >= 0.75 }

    /// The evidence of one more case, in bits: how much likelier it is if half of this server's attempts go wrong.
    /// - Parameter known: the number of attempts that the shares rest on. A rarer symptom may not have shown yet.
    func evidence(known: Float = PeerRate.memory) -> Float { log2f(1 + 1 / max(latest, recent, usual, 1 / known)) - 1 }

    mutating func update(counter: UInt32, attempts: UInt32) {
        let cases = Float(counter &- counted)
        let all = max(Float(attempts), cases)
        // The floor keeps the shares from becoming subnormal numbers, which are slow.
        func average(_ share: Float, weight: Float) -> Float { max((weight * share + cases) / (weight + all), 1e-6) }
        latest = average(latest, weight: 2)
        recent = average(recent, weight: 16)
        usual = average(usual, weight: Self.memory)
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
    /// Grows with errors, and shrinks by one with any other result.
    private var errorEvidence: Float = 0
    /// Grows with stalled attempts, and ends with any response.
    private var silence: Float = 0
    private var respondedMs: UInt64 = 0
    private var penalizedMs: UInt64 = 0
    private var failedProbes: UInt64 = 0
    private var probesAreRepeatable = true
    private var countedAttempts: UInt32 = 0
    private var peerAttempts: Float = 2
    private var errors = PeerRate()
    private var stalls = PeerRate()
    private var failedClients = RecentClients()

    /// - Parameters:
    ///   - sentMs: when the server had the whole request.
    ///   - successes: earlier successes that haven't been recorded yet.
    mutating func record(
        _ outcome: AttemptOutcome, sentMs: UInt64, nowMs: UInt64, after successes: UInt32 = 0,
        _ backend: inout BackendBaseline
    ) {
        let attempts = backend.attempts &- countedAttempts
        peerAttempts = min(peerAttempts + Float(attempts), PeerRate.memory)
        errors.update(counter: backend.errors, attempts: attempts)
        stalls.update(counter: backend.stalls, attempts: attempts)
        backend.attempts &+= successes
        addEvidence(-Float(successes))
        apply(outcome, sentMs: sentMs, nowMs: nowMs, &backend)
        restriction.isReported = !restriction.isOnProbation || failedProbes > 0
        countedAttempts = backend.attempts
        errors.counted = backend.errors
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
        switch outcome {
        case .succeeded(let tookMs):
            backend.attempts &+= 1
            noteResponse(tookMs: tookMs, sentMs: sentMs, nowMs: nowMs, &backend)
            credit(sentMs: sentMs)
        case .responded(let tookMs):
            noteResponse(tookMs: tookMs, sentMs: sentMs, nowMs: nowMs, &backend)
        case .failed(let client), .broke(let client):
            backend.attempts &+= 1
            backend.errors &+= 1
            if case .failed = outcome { noteResponse(tookMs: nil, sentMs: sentMs, nowMs: nowMs, &backend) }
            if failedClients.insert(client) { chargeError(sentMs: sentMs, nowMs: nowMs) }
        case .stalled:
            backend.stalls &+= 1
            guard nowMs >= respondedMs + backend.stallMs / 2, !stalls.isCommon else { return }
            addSilence(sentMs: sentMs)
            let othersRespond = backend.respondedMs > restriction.silentSinceMs
            if silence >= Self.threshold, othersRespond { penalize(.silent, sentMs: sentMs, nowMs: nowMs) }
        }
    }

    private mutating func noteResponse(tookMs: UInt64?, sentMs: UInt64, nowMs: UInt64, _ backend: inout BackendBaseline)
    {
        if restriction.cause(nowMs: nowMs) == nil {
            if nowMs >= sentMs + backend.stallMs { stalls.excuse() }
            if let tookMs { backend.sample(tookMs: tookMs, nowMs: nowMs) }
        }
        backend.respondedMs = nowMs
        respondedMs = nowMs
        silence = 0
        if restriction.cause == .silent { restore() }
    }

    private mutating func addSilence(sentMs: UInt64) {
        if silence == 0 {
            restriction.silentSinceMs = max(sentMs, respondedMs)
            restriction.ignoresLaterRequests = false
        }
        silence += stalls.evidence()
        if sentMs >= restriction.silentSinceMs + 1_000 { restriction.ignoresLaterRequests = true }
    }

    private mutating func addEvidence(_ bits: Float) { errorEvidence = max(errorEvidence + bits, 0) }

    private mutating func credit(sentMs: UInt64) {
        addEvidence(-1)
        guard restriction.cause == .errors else { return }
        if sentMs > penalizedMs { restriction.beginProbation() }
        if errorEvidence == 0 { restore() }
    }

    private mutating func chargeError(sentMs: UInt64, nowMs: UInt64) {
        if errors.isCommon { return credit(sentMs: sentMs) }
        addEvidence(errors.evidence(known: peerAttempts))
        guard errorEvidence >= Self.threshold else { return }
        penalize(.errors, sentMs: sentMs, nowMs: nowMs)
        // The margin lets a recovering server have the failures that the others have too.
        errorEvidence = Self.threshold - 3
    }

    private mutating func penalize(_ cause: Avoidance, sentMs: UInt64, nowMs: UInt64) {
        let wasProbe = restriction.cause != nil && sentMs > penalizedMs
        if wasProbe { failedProbes = min(failedProbes + 1, 2) }
        if restriction.cause != .silent { restriction.cause = cause }
        restriction.untilMs = nowMs + Self.memoryMs
        restriction.probeAtMs = nowMs + probeIntervalMs
        penalizedMs = nowMs
    }

    private mutating func restore() {
        restriction.cause = nil
        failedProbes = 0
    }
}

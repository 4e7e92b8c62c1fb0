// Slowness: finds a server that stays at least four times slower than its peers, for the status. It has no effect on
// requests. Pure. ADAPTIVE.md explains the test.

import Glibc

/// Ended attempts by their duration. The counters wrap around.
struct Durations: BitwiseCopyable {
    private(set) var all: UInt32 = 0
    /// Those that ended with a redirect or an error.
    private(set) var odd: UInt32 = 0
    /// By class: those that took at least 25 ms, 50 ms, and so on up to 3.2 s.
    fileprivate var longer = SIMD8<UInt32>()

    /// The number of classes that include this duration.
    fileprivate static func classes(tookMs: UInt64) -> Int { min(64 - (tookMs / 25).leadingZeroBitCount, 8) }

    @inline(__always) mutating func count(tookMs: UInt64, isOdd: Bool) {
        all &+= 1
        if isOdd { odd &+= 1 }
        for index in 0..<Self.classes(tookMs: tookMs) { longer[index] &+= 1 }
    }

    fileprivate mutating func add(_ other: Durations) {
        all &+= other.all
        odd &+= other.odd
        longer &+= other.longer
    }
}

struct Slowness: BitwiseCopyable {
    /// The evidence, in bits, from which a server is suspected. Half of it must remain for the suspicion to last.
    private static var threshold: Float { 32 }
    /// A suspicion is reported when it has lasted this long, with slow responses in five different seconds.
    private static var lastingMs: UInt64 { 15_000 }

    /// The share of redirects and errors among the server's last 64 responses.
    private(set) var oddShare: Float = 0
    private(set) var reportedUntilMs: UInt64 = 0

    /// The backend's counters at this server's previous record.
    private var counted: Durations
    /// The peers' shares in their last dozens and hundreds of responses. They start as if one had been very slow.
    private var recent = SIMD8<Float>(repeating: 1)
    private var usual = SIMD8<Float>(repeating: 1)
    private var peersOddShare: Float = 0
    private var peerResponses: Float = 1
    /// By the class of the peers' durations: the evidence that this server more often takes four times as long.
    private var evidence = SIMD8<Float>()
    private var suspectedMs: UInt64 = 0
    private var confirmedMs: UInt64 = 0
    private var confirmations = 0
    private var clients = RecentClients()

    init(_ backend: Durations) { counted = backend }

    /// Records attempts that didn't lag.
    mutating func record(_ quick: Durations, _ backend: inout Durations) {
        count(quick, &backend)
        evidence = pointwiseMax(evidence - Float(quick.all), SIMD8())
        reconsider()
    }

    /// - Parameter client: as in `RecentClients`.
    mutating func record(tookMs: UInt64, isOdd: Bool, client: UInt32, nowMs: UInt64, _ backend: inout Durations) {
        var attempt = Durations()
        attempt.count(tookMs: tookMs, isOdd: isOdd)
        count(attempt, &backend)
        guard clients.insert(client) else { return }
        // A peer that refuses a request hasn't shown that it could serve it faster.
        let unserved = max(peersOddShare - oddShare, 0)
        let outdone = Durations.classes(tookMs: tookMs / 4)
        var hasConfirmed = false
        for index in evidence.indices {
            let share = max(recent[index], usual[index], 1 / 256) + unserved
            let isCase = index < outdone && share < 0.75
            let bits = evidence[index] + (isCase ? log2f(1 + 1 / share) - 1 : -1)
            evidence[index] = min(max(bits, 0), 1.5 * Self.threshold)
            if isCase, bits >= Self.threshold { hasConfirmed = true }
        }
        if hasConfirmed { confirm(nowMs: nowMs) } else { reconsider() }
    }

    private mutating func count(_ own: Durations, _ backend: inout Durations) {
        let all = Float(backend.all &- counted.all)
        if all > 0 {
            // The addend keeps the shares from becoming subnormal numbers, which are slow.
            let longer = SIMD8<Float>(backend.longer &- counted.longer) + 1e-6
            let recentWeight = min(peerResponses, 16)
            recent = (recentWeight * recent + longer) / (recentWeight + all)
            usual = (peerResponses * usual + longer) / (peerResponses + all)
            peersOddShare =
                (recentWeight * peersOddShare + Float(backend.odd &- counted.odd) + 1e-6) / (recentWeight + all)
            peerResponses = min(peerResponses + all, 256)
        }
        oddShare = (64 * oddShare + Float(own.odd) + 1e-6) / (64 + Float(own.all))
        backend.add(own)
        counted = backend
    }

    private mutating func confirm(nowMs: UInt64) {
        let hasLapsed = nowMs >= confirmedMs + ServerRating.memoryMs
        if confirmations == 0 || hasLapsed {
            confirmations = 0
            suspectedMs = nowMs
        }
        guard confirmations == 0 || nowMs >= confirmedMs + 1_000 else { return }
        confirmations += 1
        confirmedMs = nowMs
        if confirmations >= 5, nowMs >= suspectedMs + Self.lastingMs { reportedUntilMs = nowMs + ServerRating.memoryMs }
    }

    private mutating func reconsider() {
        guard confirmations > 0, evidence.max() < Self.threshold / 2 else { return }
        confirmations = 0
        reportedUntilMs = 0
    }
}

// RecentWork: what a server did lately, all nodes together, in windows of ten seconds: the present one and those of the minute
// before. Pure.

import Gossip
import Proxy

struct RecentWork: Sendable, Equatable {
    static let window = Duration.seconds(10)
    private static let windowsMax = 7

    /// The present one first.
    private var windows = [ServerOutcomes()]
    private var since = Instant(nanoseconds: 0)

    /// Takes in what was counted between two words of a node.
    mutating func add(_ outcomes: ServerOutcomes, at instant: Instant) {
        rotate(instant)
        windows[0].add(outcomes)
    }

    /// Forgets what is long over.
    mutating func rotate(_ now: Instant) {
        let passed = since.duration(to: now).nanoseconds / Self.window.nanoseconds
        guard passed > 0 else { return }
        let fresh = Array(repeating: ServerOutcomes(), count: min(Int(passed), Self.windowsMax))
        windows = Array((fresh + windows).prefix(Self.windowsMax))
        since = passed > Self.windowsMax ? now : since.advanced(by: Self.window * Int(passed))
    }

    /// Of the last ten to twenty seconds.
    var now: ServerOutcomes { ServerOutcomes(sum: windows.prefix(2)) }
    /// Of the last sixty to seventy.
    var minute: ServerOutcomes { ServerOutcomes(sum: windows) }
}

/// What became of requests that a server, or a backend's servers together, were sent.
struct ServerOutcomes: Sendable, Equatable {
    var requests: UInt64 = 0
    /// That went on to another server.
    var retries: UInt64 = 0
    /// Without an answer that could be used.
    var errors: UInt64 = 0
    /// Answers with status 500 and above.
    var responses5: UInt64 = 0
    var latency = LatencyMetrics()

    init() {}

    init(sum parts: some Sequence<ServerOutcomes>) { for part in parts { add(part) } }

    /// What is so now: the last ten to twenty seconds, where enough was asked in them, or nothing fails any more; else the last minute.
    init(lately: ServerOutcomes, minute: ServerOutcomes) {
        let isTelling = lately.requests >= Self.tellingMin || lately.requests > 0 && lately.failed == 0
        self = isTelling ? lately : minute
    }

    /// So many requests tell how a server or a backend does.
    static let tellingMin: UInt64 = 20

    /// What was counted between two words of a node.
    init(_ now: ServerRow, since last: ServerRow) {
        func grown(_ place: ServerPlace) -> UInt64 { ClusterMetrics.grown(now[place], last[place]) }
        (requests, retries, errors) = (grown(.requests), grown(.retries), grown(.errors))
        responses5 = grown(.responses5)
        for (index, (new, old)) in zip(now.latency.counts, last.latency.counts).enumerated() {
            latency.counts[index] = ClusterMetrics.grown(new, old)
        }
    }

    mutating func add(_ other: ServerOutcomes) {
        (requests, retries) = (requests +| other.requests, retries +| other.retries)
        (errors, responses5) = (errors +| other.errors, responses5 +| other.responses5)
        for index in latency.counts.indices {
            latency.counts[index] = latency.counts[index] +| other.latency.counts[index]
        }
    }

    var failed: UInt64 { min(requests, errors +| responses5) }

    /// 0 to 1; nil when nothing was asked.
    var failedShare: Double? { requests == 0 ? nil : Double(failed) / Double(requests) }

    /// Half of the requests and more, and not just a few.
    var isFailing: Bool { requests >= Self.tellingMin / 2 && (failedShare ?? 0) >= 0.5 }

    /// The same as clients see it, for whom a request that another server answered is one that succeeded.
    var felt: ServerOutcomes {
        var felt = self
        felt.requests = requests -| min(requests, retries)
        felt.errors = errors -| min(errors, retries)
        felt.retries = 0
        return felt
    }
}

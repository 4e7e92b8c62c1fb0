// ScalingDecision: computes a backend's desired server count from its load. Pure: one sample per second in, a count
// out.
//
// The count rises as soon as the mean load over `window` needs more servers. It falls only to the largest count
// needed at any time during `coolDown`, assuming that each server takes only `fill` of its share. So a short lull
// changes nothing, and the count doesn't flap. Scaling down is a single step, because that count was enough for the
// whole period. Any two changes are at least `upCoolDown` apart, so that new servers have time to start.
//
// No decision is made while the metrics are incomplete. A gap longer than `gapMax` restarts the window and the
// cool-down.

import Gossip
import NodeConfiguration
import NodeSupport

struct ScalingDecision: Sendable {
    /// Oldest first: at most one sample per second, covering the cool-down and one window.
    private var samples: [(at: Instant, load: Double, enough: Int)] = []
    /// The start of the current unbroken series of samples.
    private var since: Instant?
    /// The desired count at the last `decide`, and since when it has had that value.
    private var wanted: (count: Int?, since: Instant)?
    /// The mean load over the window; nil until the window is full.
    private(set) var load: Double?

    /// A longer gap discards the earlier samples. A node restart or an election takes less time.
    static let gapMax = Duration.seconds(5)

    /// Suspends decisions, because the metrics are incomplete.
    mutating func interrupt() { load = nil }

    /// Adds a load sample. Call it once a second.
    mutating func record(_ load: Double, _ rules: ScalingRules, now: Instant) {
        if let last = samples.last, last.at.duration(to: now) > Self.gapMax {
            samples = []
            since = nil
        }
        let first = since ?? now
        since = first
        samples.append((now, load, 0))
        let mean = mean(rules.window, now: now)
        samples[samples.count - 1].enough = rules.needed(for: mean, fill: ScalingRules.fill)
        let kept = samples.firstIndex { $0.at.duration(to: now) <= rules.coolDown + rules.window } ?? 0
        samples.removeFirst(kept)
        self.load = first.duration(to: now) >= rules.window ? mean : nil
    }

    private func mean(_ window: Duration, now: Instant) -> Double {
        let recent = samples.reversed().prefix { $0.at.duration(to: now) < window }
        return recent.isEmpty ? 0 : recent.reduce(0) { $0 + $1.load } / Double(recent.count)
    }

    /// Returns the new desired count and the reason; nil if the count stays the same.
    /// - Parameters:
    ///   - current: the cluster's agreed count; nil if there is none yet.
    ///   - serving: servers that take requests now.
    mutating func decide(current: Int?, serving: Int, _ rules: ScalingRules, now: Instant) -> (
        count: Int, reason: String
    )? {
        if wanted?.count != current { wanted = (current, now) }
        guard let load else { return nil }
        let need = rules.needed(for: load)
        let reported =
            "\(JSONWriter.text(load, decimals: load < 10 ? 1 : 0)) \(rules.share.unit), \(rules.share.perServer) per server"
        guard let current else {
            // The first decision starts from the servers that are already serving.
            return (rules.clamped(Swift.max(need, serving)), "starting from \(serving) serving: \(reported)")
        }
        if current < rules.min { return (rules.min, "the configured minimum is \(rules.min)") }
        if current > rules.max { return (rules.max, "the configured maximum is \(rules.max)") }
        let rested = wanted.map { $0.since.duration(to: now) } ?? .zero
        guard rested >= rules.upCoolDown else { return nil }
        let more = rules.clamped(need)
        if more > current { return (more, reported) }
        guard let since, since.duration(to: now) >= rules.coolDown + rules.window else { return nil }
        let recent = samples.reversed().prefix { $0.at.duration(to: now) <= rules.coolDown }
        let fewer = rules.clamped(recent.reduce(0) { Swift.max($0, $1.enough) })
        let span = Quantity.text(rules.coolDown)
        return fewer < current ? (fewer, "\(reported): \(fewer) would have been enough for the last \(span)") : nil
    }
}

// LastMinute: samples of this node's data plane counters over the last minute, and the problems that they show. Pure.

import Gossip
import Proxy

package struct LastMinute: Sendable {
    private static let span = Duration.seconds(60)
    /// The shortest window. Rates are taken from the shortest one that has enough events, so a problem appears within
    /// seconds, and old failures never outweigh newer successes.
    private static let spanMin = Duration.milliseconds(1900)
    /// The longest window for refused requests. Slower ones come from monitors and scanners.
    private static let nearSpan = Duration.seconds(10)

    private struct Sample {
        let at: Instant
        let frontends: [String: Tally<FrontendMetric>]
        let totals: Tally<WorkerMetric>
        /// The requests of all frontends that matched no route.
        let unrouted: Int
        /// By frontend: the isolated failures since the previous sample.
        let isolated: [String: Tally<ClientEvent>]

        func count(_ frontend: String, _ metrics: [FrontendMetric]) -> Int {
            frontends[frontend].map { tally in metrics.reduce(0) { $0 + tally[$1] } } ?? 0
        }
    }
    /// Oldest first, about a second apart.
    private var samples: [Sample] = []
    private var watches: [String: ClientWatch] = [:]
    private var proxyWatches: [String: UnlistedProxyWatch] = [:]
    /// Host names that clients requested, and that no certificate covers any more.
    var lostNames: [String] = []

    mutating func record(
        _ frontends: [String: Tally<FrontendMetric>], _ totals: Tally<WorkerMetric> = Tally(),
        unrouted: Int = 0, clients: [String: ClientGroups] = [:], now: Instant
    ) {
        watches = watches.filter { clients[$0.key] != nil }
        var found: [String: Tally<ClientEvent>] = [:]
        for (name, groups) in clients { found[name] = watches[name, default: ClientWatch()].step(groups) }
        samples.append(Sample(at: now, frontends: frontends, totals: totals, unrouted: unrouted, isolated: found))
        samples.removeAll { $0.at.duration(to: now) > Self.span }
    }

    /// - Parameter trusted: the `trustedProxies` of each HTTP frontend.
    mutating func watchProxies(_ metrics: Metrics, trusted: [String: [Network]]) {
        proxyWatches = proxyWatches.filter { trusted[$0.key] == $0.value.trusted }
        for (name, networks) in trusted {
            proxyWatches[name, default: UnlistedProxyWatch(trusting: networks)]
                .step(metrics.frontends[name] ?? Tally(), metrics.frontendClients[name] ?? ClientGroups())
        }
    }

    package var facts: [any Fact] {
        let proxies = proxyWatches.filter(\.value.isNoticed).keys.sorted().map(UnlistedProxyFact.init)
        return (handshakes as [any Fact]) + (refusals as [any Fact]) + (proxies as [any Fact])
    }

    /// The first frontend that most clients can't connect to.
    var shutOut: String? { handshakes.first { $0.problems.first?.level == .outage }?.frontend }

    /// The frontends that accepted clients since the previous sample, or are at a connection limit.
    var busy: Set<String> {
        guard let last = samples.last, let before = samples.dropLast().last else { return [] }
        return Set(
            last.frontends.keys.filter {
                last.count($0, [.accepted]) > before.count($0, [.accepted]) || last.count($0, [.paused]) > 0
                    || last.totals[.acceptPaused] > 0
            })
    }

    /// The start of the shortest window in which `all` grew by `needed`; nil if there is none, or if `failed` didn't
    /// grow lately: on a quiet site, no successes would end the problem that a burst of bots has caused.
    private func window(
        within span: Duration, needed: Int, failed: (Sample) -> Int, all: (Sample) -> Int
    ) -> Sample? {
        guard let last = samples.last,
            let near = samples.first(where: { $0.at.duration(to: last.at) <= Self.nearSpan }),
            failed(last) > failed(near)
        else { return nil }
        let total = all(last)
        return samples.last {
            let age = $0.at.duration(to: last.at)
            return age >= Self.spanMin && age <= span && total - all($0) >= needed
        }
    }

    private func isolatedFailures(_ event: ClientEvent, at frontend: String, since first: Sample) -> Int {
        samples.filter { $0.at > first.at }.reduce(0) { $0 + ($1.isolated[frontend]?[event] ?? 0) }
    }

    private var handshakes: [HandshakeFact] {
        guard let last = samples.last else { return [] }
        let bad = HandshakeFact.reasons.map(\.metric)
        let good: [FrontendMetric] = [.newTLS12, .resumedTLS12, .newTLS13, .resumedTLS13]
        return last.frontends.keys.sorted().compactMap { name in
            window(
                within: Self.span, needed: HandshakeFact.failuresMin, failed: { $0.count(name, bad) },
                all: { $0.count(name, bad + good) }
            ).map { first in
                func grown(_ metrics: [FrontendMetric]) -> Int {
                    max(0, last.count(name, metrics) - first.count(name, metrics))
                }
                return HandshakeFact(
                    frontend: name, good: grown(good), failed: bad.map { grown([$0]) },
                    isolated: isolatedFailures(.rejected, at: name, since: first), lost: lostNames)
            }
        }
    }

    private var refusals: [FrontendFact] {
        guard let last = samples.last else { return [] }
        let responses: [FrontendMetric] = [.responses1, .responses2, .responses3, .responses4, .responses5]
        let ruled: [FrontendMetric] = [.ruleResponses4, .ruleResponses5]
        func limited(_ sample: Sample) -> Int {
            sample.totals[.sourceConnections] + sample.totals[.sourceConnectionRate]
        }
        var facts = [
            nearlyAll(
                "", .malformed, failed: { $0.totals[.refused] }, all: { $0.totals[.refused] + $0.totals[.requests] }),
            nearlyAll("", .sources, failed: limited, all: { limited($0) + $0.totals[.accepted] }),
        ]
        for name in last.frontends.keys.sorted() {
            if samples.count > 1, samples.suffix(2).allSatisfy({ $0.count(name, [.paused]) > 0 }) {
                facts.append(FrontendFact(frontend: name, cause: .full))
            }
            let logins: [FrontendMetric] = [.loginsAllowed, .loginsDenied, .loginsFailed]
            let login = [
                (FrontendFact.Cause.loginsFailed, FrontendMetric.loginsFailed), (.loginsDenied, .loginsDenied),
            ]
            .lazy.compactMap { cause, metric in
                nearlyAll(name, cause, failed: { $0.count(name, [metric]) }, all: { $0.count(name, logins) })
            }.first
            facts.append(login)
            // A frontend that has never served a request may exist only to refuse them.
            if login == nil, last.count(name, responses) > last.count(name, [.ruleResponses4]) {
                facts.append(
                    nearlyAll(name, .rules, failed: { $0.count(name, ruled) }, all: { $0.count(name, responses) }))
            }
        }
        return facts.compactMap(\.self)
    }

    /// The fact, if nearly all recent requests failed.
    private func nearlyAll(
        _ frontend: String, _ cause: FrontendFact.Cause, failed: (Sample) -> Int, all: (Sample) -> Int
    ) -> FrontendFact? {
        guard let last = samples.last,
            let first = window(within: Self.nearSpan, needed: FrontendFact.requestsMin, failed: failed, all: all)
        else { return nil }
        let (bad, requests) = (failed(last) - failed(first), all(last) - all(first))
        guard Double(bad) >= Double(requests) * FrontendFact.shareMin else { return nil }
        let excused = cause == .loginsFailed ? isolatedFailures(.failed, at: frontend, since: first) : 0
        var fact = FrontendFact(frontend: frontend, cause: cause, failed: bad, requests: requests, isolated: excused)
        if cause == .rules { fact.unrouted = min(bad, unrouted(at: frontend, from: first, to: last)) }
        return fact
    }

    /// A lower bound: workers don't count these requests by frontend, so any refusal of another frontend may be one.
    private func unrouted(at frontend: String, from first: Sample, to last: Sample) -> Int {
        let elsewhere = last.frontends.keys.filter { $0 != frontend }.map {
            max(0, last.count($0, [.ruleResponses4]) - first.count($0, [.ruleResponses4]))
        }
        return max(0, last.unrouted - first.unrouted - elsewhere.reduce(0, +))
    }
}

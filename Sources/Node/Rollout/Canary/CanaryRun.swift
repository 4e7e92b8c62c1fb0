// CanaryRun: the coordinator's side of a canary: one standby node serves one client in twenty, and is compared with the
// owner. Pure.
//
//   offering ── the owner names a node ──▶ starting ── it is ready ──▶ running ──▶ passed, failed or skipped
//
// Each poll renews the two nodes' leases (`CanaryParticipant`), so a canary ends by itself if its coordinator crashes.

import Gossip
import NodeConfiguration
import NodeSupport

enum CanaryResult: Sendable, Equatable {
    case passed(node: String, requests: Int)
    case failed(String)
    case skipped(because: String)

    var name: String {
        switch self {
        case .passed: "passed"
        case .failed: "failed"
        case .skipped: "skipped"
        }
    }

    var text: String {
        switch self {
        case .passed(let node, let requests): "canary passed: \(node) served \(requests) requests without a regression"
        case .failed(let reason): "canary failed: \(reason)"
        case .skipped(let reason): "canary skipped, because \(reason)"
        }
    }
}

struct CanaryRun: ChangeProcedure {
    private enum Timeout {
        static let poll = Duration.milliseconds(250)
        /// For the VIP to have an owner, and for a node to respond. Shorter than a participant's lease.
        static let response = Duration.seconds(4)
        /// For the canary node to load the configuration and check its servers.
        static let start = Duration.seconds(20)
    }

    /// One of the two nodes.
    private struct Side: Sendable {
        let node: String
        var respondedAt: Instant
        var isAsked = false
        /// The node's counters when clients were first diverted, and now.
        var first: TrafficStats?
        var latest = TrafficStats()

        var stats: TrafficStats { latest.since(first ?? latest) }

        mutating func record(_ stats: TrafficStats, now: Instant) { (latest, respondedAt) = (stats, now) }
    }

    private let session: CanarySession
    private let chosenNode: String?
    private let comparesRefusals: Bool
    private let comparesLogins: Bool
    private let opensRoutes: Bool
    private var startedAt: Instant?
    private var owner: Side?
    private var canary: Side?
    /// The ports to divert; empty until the canary node is ready.
    private var ports: [UInt16] = []
    private var divertedAt: Instant?
    private var effects: [ProcedureEffect] = []
    private(set) var deadline: Instant?
    private(set) var result: CanaryResult?

    /// - Parameters:
    ///   - node: the canary node; nil: any.
    ///   - plan: the operator has accepted its effects, so they are no regressions.
    init(_ session: CanarySession, on node: String? = nil, plan: Plan? = nil) {
        self.session = session
        chosenNode = node
        let accepted = plan?.changes.filter { $0.isDisruptive && $0.kind != .members }.map(\.kind) ?? []
        comparesRefusals = accepted.isEmpty
        comparesLogins = !accepted.contains(.loginRequired)
        opensRoutes = plan?.changes.contains { $0.kind == .allowed } ?? false
    }

    static func reasonToSkip(_ revision: Revision, _ plan: Plan?) -> String? {
        if plan?.changes.contains(where: { $0.kind == .protocolChanged }) == true {
            return "clients have to connect in another way after the change"
        }
        if !revision.fileNames.isEmpty { return "the change adds or replaces files, which a canary can't test" }
        let noEffect = "the change doesn't affect how requests are served"
        if plan?.onlyAddsUnusedSites == true { return "\(noEffect): no recent request reaches its additions" }
        // The sections are relative to the last revision, so they miss a manual edit that the change undoes.
        if plan?.keys.contains(where: { [.sample, .canary].contains($0.check) }) == true { return nil }
        return revision.sections.contains { $0 != "comments" && ConfigurationDifference.affectsRequests($0) }
            ? nil : noEffect
    }

    /// The canary node, once it gets clients.
    var servingNode: String? { divertedAt == nil ? nil : canary?.node }

    mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    /// Tells both nodes to stop. A node that misses it stops when its lease expires.
    mutating func end() {
        if let owner, let canary { effects += [owner, canary].map { .request(node: $0.node, .canary(.end(session))) } }
        (owner, canary, deadline) = (nil, nil, nil)
    }

    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        guard result == nil else { return }
        startedAt = startedAt ?? now
        if case .response(let node, let request, let response) = event {
            result = read(response, of: node, to: request, view, now: now)
        }
        let isDue = now >= (deadline ?? now)
        if result == nil, isDue { result = poll(view, now: now) }
        if result != nil { end() }
    }

    private mutating func poll(_ view: ChangeView, now: Instant) -> CanaryResult? {
        deadline = now.advanced(by: Timeout.poll)
        let elapsed = (startedAt ?? now).duration(to: now)
        guard let owner else {
            guard let node = view.owner else {
                let awaitsOwner = view.hasVIP && elapsed < Timeout.response
                return awaitsOwner ? nil : .skipped(because: "no node owns a VIP")
            }
            self.owner = Side(node: node, respondedAt: now)
            effects.append(.request(node: node, .canaryOffer))
            return nil
        }
        guard let canary else { return nil }
        for side in [canary, owner] where side.respondedAt.duration(to: now) > Timeout.response {
            return .failed("\(side.node) stopped responding; see its log")
        }
        if divertedAt == nil, elapsed > Timeout.start {
            return .failed("\(canary.node) wasn't ready in time; see its log")
        }
        if !canary.isAsked { effects.append(.request(node: canary.node, .canary(.serve(session)))) }
        self.canary?.isAsked = true
        guard !ports.isEmpty else {
            self.owner?.respondedAt = now
            return nil
        }
        if !owner.isAsked {
            effects.append(.request(node: owner.node, .canary(.split(session, to: canary.node, ports: ports))))
        }
        self.owner?.isAsked = true
        guard let divertedAt else { return nil }
        let analysis = CanaryAnalysis(
            baseline: owner.stats, canary: canary.latest.begun(after: canary.first ?? canary.latest),
            comparesRefusals: comparesRefusals, comparesLogins: comparesLogins, opensRoutes: opensRoutes)
        if view.breaks(.noDataPasses), elapsed > Timeout.response { return .passed(node: canary.node, requests: 0) }
        return analysis.result(on: canary.node, after: divertedAt.duration(to: now))
    }

    private mutating func read(
        _ response: Result<PeerResponse, PeerRequestError>, of node: String, to request: PeerRequest,
        _ view: ChangeView,
        now: Instant
    ) -> CanaryResult? {
        switch request {
        case .canary(.serve): canary?.isAsked = false
        case .canary(.split): owner?.isAsked = false
        case .canaryOffer: break
        default: return nil
        }
        switch response {
        case .success(.offer(let offer)): return choose(offer, view, now: now)
        case .success(.canary(let report)): return read(report, of: node, now: now)
        case .failure(let problem) where request == .canaryOffer:
            return .failed("\(node), which owns the VIP: \(problem)")
        default: return nil
        }
    }

    private mutating func choose(_ offer: CanaryOffer, _ view: ChangeView, now: Instant) -> CanaryResult? {
        if !offer.skipReason.isEmpty { return .skipped(because: offer.skipReason) }
        let able = offer.nodes.filter { chosenNode == nil || chosenNode == $0 }
        // If the configuration crashes the canary node, the coordinator should survive to say so.
        guard let node = able.first(where: { $0 != view.node }) ?? able.first else {
            return .skipped(because: "the VIP's owner can't divert clients to \(chosenNode ?? "another node")")
        }
        owner?.latest = offer.stats
        (canary, deadline) = (Side(node: node, respondedAt: now), now)
        return nil
    }

    private mutating func read(_ report: CanaryReport, of node: String, now: Instant) -> CanaryResult? {
        if node == canary?.node { canary?.record(report.stats, now: now) }
        if node == owner?.node { owner?.record(report.stats, now: now) }
        guard let canary, let owner else { return nil }
        switch report.state {
        // A restart resets the canary node's counters, and the configuration may have crashed it.
        case .starting where node == canary.node && !ports.isEmpty: return .failed("\(node) restarted; see its log")
        case .starting: break
        case .refused(let reason): return .failed("\(node) can't use the configuration: \(reason)")
        case .unavailable(let reason) where divertedAt == nil:
            return .skipped(because: "\(node) can't take part: \(reason)")
        case .unavailable(let reason), .interrupted(let reason):
            return .failed("it was interrupted on \(node) (\(reason)). Try again")
        case .on where node == canary.node && ports.isEmpty:
            ports = canary.latest.ports(sharedWith: owner.latest)
            if ports.isEmpty { return .skipped(because: "no HTTP port stays as it is") }
            self.canary?.first = canary.latest
            deadline = now
        case .on where node == owner.node && divertedAt == nil:
            self.owner?.first = owner.latest
            divertedAt = now
        case .on: break
        }
        return nil
    }
}

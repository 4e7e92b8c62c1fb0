// CanaryParticipant: a node's part in a canary: it serves with the proposed configuration, or diverts clients to the
// node that does. Pure.
//
// A part lasts only while the coordinator renews it, the change is pending and the node has a quorum. A part that has
// ended can't be resumed, so a delayed request doesn't bring back a configuration that was rejected.

import Gossip

/// The control thread's tasks for a canary.
package struct CanaryDemand: Sendable, Equatable {
    /// The session, and the hash of the configuration to use in place of the agreed one.
    package var session: CanarySession?
    /// Accept packets for the VIPs, which another node owns.
    package var accepts = false
    package var split: (node: String, ports: [UInt16])?

    package init() {}

    package static func == (left: Self, right: Self) -> Bool {
        (left.session, left.accepts, left.split?.node) == (right.session, right.accepts, right.split?.node)
    }
}

/// How far the control thread is with a demand.
package struct CanaryProgress: Sendable, Equatable {
    package enum Loading: Sendable, Equatable {
        case off, loading
        /// The configuration is in use, but some of its servers haven't been checked yet.
        case checking
        case ready
        case refused(String)
        /// The node returned to the agreed configuration by itself.
        case left(String)
    }

    /// The session that the other fields are about.
    package var session: UInt64?
    package var loading = Loading.off
    package var accepting = CanaryPathState.off
    package var splitting = CanaryPathState.off

    package init(
        session: UInt64? = nil, loading: Loading = Loading.off, accepting: CanaryPathState = CanaryPathState.off,
        splitting: CanaryPathState = CanaryPathState.off
    ) {
        (self.session, self.loading, self.accepting) = (session, loading, accepting)
        self.splitting = splitting
    }
}

package struct CanaryParticipant {
    static let lease = Duration.seconds(5)
    /// A server whose check takes longer gets no requests at first.
    private static let checkTimeout = Duration.seconds(8)
    private static let endedMax = 16

    private struct Part {
        let request: CanaryRequest
        let startedAt: Instant
        var expiresAt: Instant
        var state = CanaryState.starting
    }

    private var part: Part?
    private var ended: [(id: UInt64, state: CanaryState)] = []
    private var demand = CanaryDemand()
    private var effects: [CanaryDemand] = []

    var deadline: Instant? { part?.expiresAt }

    mutating func nextEffect() -> CanaryDemand? { effects.isEmpty ? nil : effects.removeFirst() }

    /// The response to a request that `step` has seen.
    package func state(for request: CanaryRequest) -> CanaryState {
        if let part, part.request.session == request.session { return part.state }
        return ended.first { $0.id == request.session.id }?.state ?? .interrupted("another canary is running")
    }

    mutating func step(_ request: CanaryRequest?, _ view: ChangeView, now: Instant) {
        if request == nil, part?.state == .on, view.breaks(.canaryOutlivesChange) {
            part?.expiresAt = now.advanced(by: Self.lease)
            return
        }
        if let part, now >= part.expiresAt {
            end(part.request.session, .interrupted("its coordinator didn't renew it"))
        }
        if let request { read(request, now: now) }
        var wanted = CanaryDemand()
        if let part {
            let state = observe(part, view, now: now, &wanted)
            self.part?.state = state
            if state != .starting, state != .on {
                end(part.request.session, state)
                wanted = CanaryDemand()
            }
        }
        if wanted != demand { effects.append(wanted) }
        demand = wanted
    }

    private mutating func read(_ request: CanaryRequest, now: Instant) {
        let (session, expiresAt) = (request.session, now.advanced(by: Self.lease))
        if ended.contains(where: { $0.id == session.id }) { return }
        if case .end = request { return end(session, .interrupted("it has ended")) }
        if part == nil { part = Part(request: request, startedAt: now, expiresAt: expiresAt) }
        if part?.request == request { part?.expiresAt = expiresAt }
    }

    private mutating func end(_ session: CanarySession, _ state: CanaryState) {
        if part?.request.session == session { part = nil }
        ended = ended.suffix(Self.endedMax - 1) + [(session.id, state)]
    }

    private func observe(_ part: Part, _ view: ChangeView, now: Instant, _ wanted: inout CanaryDemand) -> CanaryState {
        let session = part.request.session
        if !view.hasQuorum { return .interrupted("it lost the quorum") }
        // A node whose log lags behind can't know of the change yet.
        if session.text != nil, view.version >= session.version, view.pending?.id != session.id {
            return .interrupted("the change isn't pending any more")
        }
        let progress = view.canary.session == session.id ? view.canary : CanaryProgress()
        wanted.session = session
        if case .split(_, let node, let ports) = part.request {
            wanted.split = (node, ports)
            return CanaryState(progress.splitting)
        }
        if view.leads { return .interrupted("it became the leader") }
        switch progress.loading {
        case .refused(let reason): return .refused(reason)
        case .left(let reason): return .interrupted(reason)
        case .checking where part.startedAt.duration(to: now) >= Self.checkTimeout, .ready: wanted.accepts = true
        default: wanted.accepts = session.text == nil || demand.session == session && demand.accepts
        }
        return CanaryState(progress.accepting)
    }
}

extension CanaryState {
    fileprivate init(_ path: CanaryPathState) {
        switch path {
        case .off, .starting: self = .starting
        case .on: self = .on
        case .failed(let reason): self = .unavailable(reason)
        }
    }
}

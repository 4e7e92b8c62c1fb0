// Publication: carries out one `triad publish`, `--back` or `--forget`, on the node that got the request. Pure.
//
//   preparing ── every reachable node has the release ──▶ the list is written ──▶ switching ── they all serve it ──▶ done
//
// The list holds the id of the change, and a write names the revision that it replaces. So a write may be repeated, by any
// node and after any failure, and takes effect at most once. The phase follows from the agreed list alone.

package import Gossip
import NodeSupport
import Proxy

/// A publication's view of its node and the cluster.
package struct PublicationView: Sendable {
    /// The reachable nodes that serve clients, including this one.
    package var nodes: [String] = []
    /// The same with the unreachable ones.
    package var allNodes: [String] = []
    /// Why this node can't commit a change; nil if it can.
    package var lackOfQuorum: String?
    package var agreed = AgreedReleases()
    /// The configuration has the backend, with `files`.
    package var isConfigured = true
    package var wallMs: Int64 = 0

    package init() {}
}

package struct PublishError: Error, Equatable, Sendable {
    /// 409: nothing changed. 503: nothing changed, and a repetition may work. 504: the change may have been committed.
    /// 424: it is committed, but may not be live everywhere. With 5xx, the command would ask node after node forever.
    package let status: Int
    package let text: String
}

package struct Publication: Sendable {
    package enum Event: Sendable {
        case tick
        /// The command has repeated its request.
        case asked
        case standing(node: String, Result<SiteStanding, PublishError>)
        /// A write has ended, whatever its result. A successful one shows in the view.
        case written(problem: String?)
    }

    package enum Effect: Equatable, Sendable {
        /// The result is `standing`. The node may be this one.
        case ask(node: String, about: Content?)
        /// nil deletes the list. The result is `written`.
        case write(ReleaseList?, replacing: UInt64)
        /// The last effect.
        case finish(Result<PublishResponse.Outcome, PublishError>)
    }

    package enum Timeout {
        package static let poll = Duration.milliseconds(50)
        /// A change is written only this soon after a request, so an interrupted command causes no switch much later.
        static let command = Duration.seconds(1)
        /// Without a request of the command, or without progress on any node.
        package static let stall = Duration.seconds(30)
    }

    private struct Node {
        var standing: SiteStanding?
        var error: String?
        /// nil while a question is on its way.
        var askAt: Instant?
    }

    package let id: UInt64
    package let order: ReleaseOrder
    /// The index of the release that is to become current.
    package private(set) var target: Content?
    private let author: String
    /// The release that `--back` leaves.
    private let left: Release?
    private var nodes: [String: Node] = [:]
    private var effects: [Effect] = []
    private var isWriting = false
    private var writeProblem: String?
    /// The revision that the latest write replaces. That write may take effect until the list has another revision.
    private var writtenOver: UInt64?
    private var writeAt: Instant
    private var askedAt: Instant
    private var progressAt: Instant
    private var isNew = true
    private var isFinished = false
    /// The first revision in which this node has seen the change.
    private var committed: UInt64?

    package init(id: UInt64, _ order: ReleaseOrder, by author: String, _ view: PublicationView, now: Instant) {
        self.author = author
        self.id = id
        self.order = order
        let releases = view.agreed.list?.releases ?? []
        left = releases.first
        switch order {
        case .publish(let release): target = release.index
        case .back: target = releases.dropFirst().first?.index
        case .forget: target = nil
        }
        writeAt = now
        askedAt = now
        progressAt = now
    }

    package var progress: [PublishResponse.NodeProgress] {
        nodes.sorted { $0.key < $1.key }.compactMap { name, node in
            node.standing.map { PublishResponse.NodeProgress(node: name, missingBytes: $0.missingBytes) }
        }
    }

    package mutating func nextEffect() -> Effect? { effects.isEmpty ? nil : effects.removeFirst() }

    /// It needs a `tick` every `Timeout.poll`.
    package mutating func step(_ event: Event, _ view: PublicationView, now: Instant) {
        guard !isFinished else { return }
        switch event {
        case .tick: break
        case .asked: askedAt = now
        case .standing(let name, let result): learn(result, of: name, now: now)
        case .written(let problem):
            isWriting = false
            writeProblem = problem
            writeAt = now.advanced(by: Timeout.poll)
        }
        guard let list = view.agreed.list else {
            return fail("a later version of Triad has published to this backend; upgrade this node", view)
        }
        let isDeleted = order == .forget && !view.isConfigured && view.agreed.revision == 0
        if committed == nil, list.includes(change: id) || isDeleted && writtenOver != nil {
            committed = view.agreed.revision
            progressAt = now
            target = nil
            for name in nodes.keys { nodes[name]?.standing = nil }
        }
        if let committed { awaitSwitch(to: committed, list, view, now: now) } else { prepare(list, view, now: now) }
        if !isFinished { ask(view, now: now) }
        isNew = false
    }

    // MARK: Before the commit

    private mutating func prepare(_ list: ReleaseList, _ view: PublicationView, now: Instant) {
        if isNew, let lack = view.lackOfQuorum { return fail(lack, status: 503, view) }
        if let refusal = refusal(list, view) { return fail(refusal, view) }
        if askedAt.duration(to: now) > Timeout.stall {
            return fail("the command has stopped asking", status: 503, view)
        }
        let waiting = target == nil ? [] : view.nodes.filter { nodes[$0]?.standing?.isWhole != true }
        for name in waiting {
            guard let problem = nodes[name]?.standing?.problem, !problem.isEmpty else { continue }
            return fail("\(name) can't store the release: \(problem)", view)
        }
        if progressAt.duration(to: now) > Timeout.stall {
            let cause = view.lackOfQuorum ?? waiting.first.map(stall) ?? writeProblem ?? "the cluster doesn't respond"
            return fail(cause, view)
        }
        let hasCommand = askedAt.duration(to: now) < Timeout.command
        guard waiting.isEmpty, hasCommand, view.lackOfQuorum == nil, !isWriting, now >= writeAt else { return }
        var changed = list
        switch order {
        case .publish(var release):
            release.author = author
            release.atMs = view.wallMs
            changed.publish(release)
        case .back: changed.goBack()
        case .forget: changed.forget(keepingCurrent: view.isConfigured)
        }
        changed.note(change: id)
        isWriting = true
        writtenOver = view.agreed.revision
        effects.append(.write(order == .forget && !view.isConfigured ? nil : changed, replacing: view.agreed.revision))
    }

    private func refusal(_ list: ReleaseList, _ view: PublicationView) -> String? {
        switch order {
        case .forget: return list.current == nil ? "nothing is published" : nil
        case _ where !view.isConfigured: return "the configuration has no such backend with `files`"
        case .publish: return nil
        case .back where target == nil: return "there is no earlier release"
        case .back:
            let isUnchanged = list.current == left && list.releases.dropFirst().first?.index == target
            return isUnchanged ? nil : "another change came first; see `triad publish --status`"
        }
    }

    private func stall(of name: String) -> String {
        nodes[name]?.error.map { "\(name) can't be asked: \($0)" }
            ?? "\(name) gets no further content; check that the nodes reach each other's status ports"
    }

    // MARK: After the commit

    private mutating func awaitSwitch(to revision: UInt64, _ list: ReleaseList, _ view: PublicationView, now: Instant) {
        let late = view.nodes.filter { name in
            guard let standing = nodes[name]?.standing else { return true }
            // A deleted list has revision 0, and a new one may follow it.
            let hasRevision = revision == 0 ? standing.revision == view.agreed.revision : standing.revision >= revision
            return !hasRevision || !standing.servesCurrent && order != .forget
        }
        if let name = late.first {
            guard progressAt.duration(to: now) > Timeout.stall else { return }
            let problem = nodes[name]?.standing?.problem ?? ""
            let cause = problem.isEmpty ? stall(of: name) : "\(name) can't store the release: \(problem)"
            return finish(.failure(PublishError(status: 424, text: "the change is committed, but \(cause)")))
        }
        finish(.success(outcome(list, view)))
    }

    private func outcome(_ list: ReleaseList, _ view: PublicationView) -> PublishResponse.Outcome {
        let absent = view.allNodes.filter { !view.nodes.contains($0) }
        let current = list.current.map { "release \($0.name)" } ?? "no release"
        var outcome = PublishResponse.Outcome(text: "\(current) is live on \(view.nodes.listed)", nodes: view.nodes)
        if order == .forget {
            outcome.text = "\(current) is kept, and all others are deleted on \(view.nodes.listed)"
            if !absent.isEmpty {
                outcome.warning = "the releases stay on \(absent.listed) until Triad runs there again"
            }
            return outcome
        }
        if case .publish(let release) = order, list.current?.index != release.index {
            outcome.warning = "release \(release.name) was published, but another change has replaced it already"
        } else if view.nodes.count == 1, !absent.isEmpty {
            outcome.warning =
                "only \(view.nodes.listed) has the release; keep the folder until \(absent.listed) can fetch it"
        }
        return outcome
    }

    // MARK: Nodes

    private mutating func ask(_ view: PublicationView, now: Instant) {
        // A node that was unreachable may have restarted, and have deleted the release.
        for name in nodes.keys where !view.nodes.contains(name) { nodes[name]?.standing = nil }
        for name in view.nodes {
            let node = nodes[name] ?? Node(askAt: now)
            guard let askAt = node.askAt, now >= askAt else { continue }
            nodes[name, default: node].askAt = nil
            effects.append(.ask(node: name, about: target))
        }
    }

    private mutating func learn(_ result: Result<SiteStanding, PublishError>, of name: String, now: Instant) {
        guard var node = nodes[name] else { return }
        node.askAt = now.advanced(by: Timeout.poll)
        switch result {
        case .success(let standing):
            if let before = node.standing, before.missingBytes != standing.missingBytes { progressAt = now }
            node.standing = standing
            node.error = nil
        case .failure(let error):
            node.standing = nil
            node.error = error.text
        }
        nodes[name] = node
    }

    private mutating func fail(_ cause: String, status: Int = 409, _ view: PublicationView) {
        guard writtenOver == view.agreed.revision else {
            return finish(.failure(PublishError(status: status, text: "nothing changed: \(cause)")))
        }
        let text =
            "the change may or may not be committed: \(cause). `triad publish --status` shows the current release"
        finish(.failure(PublishError(status: 504, text: text)))
    }

    private mutating func finish(_ result: Result<PublishResponse.Outcome, PublishError>) {
        isFinished = true
        effects.append(.finish(result))
    }
}

extension PublishError {
    /// A node couldn't be asked.
    package init(unanswered text: String) { self.init(status: 503, text: text) }
}

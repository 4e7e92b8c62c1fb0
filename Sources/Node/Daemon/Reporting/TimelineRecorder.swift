// TimelineRecorder: selects the events that the timeline is made of, and passes them to the journal. See
// Status/Timeline/DESIGN.md.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeStorage
import NodeSupport

final class TimelineRecorder: Component {
    /// A step takes time for each backend that has failures.
    private let watching: BackgroundTask<(OutageWatch, [Journal.Record])>
    /// nil during a step.
    private var outages: OutageWatch?
    private var fileHash: String
    private var lastRevision = 0

    init(_ start: NodeStart, _ drivers: Drivers) {
        watching = BackgroundTask("outages", on: drivers.tasks)
        outages = OutageWatch(node: start.configuration.nodes[start.me.index].id)
        fileHash = start.configuration.source.hash
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .core(.log(let note)): recordAgreed(note, view)
        case .attributed(let note, let author): recordAuthor(author, of: note, view)
        case .containersApplied(let summary) where view.hasCaughtUp:
            keep(view.event(.containers, "containers: \(summary)"))
        case .stopped:
            for event in outages?.finish() ?? [] { keep(event, isUrgent: true) }
        case .problemsFound(let findings): watchOutages(findings, view)
        case .tick:
            guard let (watch, records) = watching.take() else { return }
            outages = watch
            if !records.isEmpty { announce(.keep(.events, records, isUrgent: false)) }
        case .reloadFinished(problem: nil, let changes): recordReload(changes, view)
        case .secondElapsed where view.hasCaughtUp: recordRevisions(view)
        default: break
        }
    }

    private func watchOutages(_ findings: Findings, _ view: NodeView) {
        guard let before = outages else { return }
        let knowsHealth = view.hasQuorum || view.decidesAlone
        // A node that has just started has yet to check its servers.
        let hasClients = view.servesClients && knowsHealth && view.uptime > PeerFact.settlingTime
        let isStarted = watching.start { [nowMs = view.wallMs] in
            var watch = before
            let events = watch.step(findings, hasClients: hasClients, nowMs: nowMs)
            return (watch, events.map { $0.record(key: nil) })
        }
        if isStarted { outages = nil }
    }

    /// All nodes apply an entry of the cluster's log, some much later. The key lets the earliest record win.
    private func recordAgreed(_ note: LogEvent, _ view: NodeView) {
        let kind = EventKind(note.kind)
        var event = view.event(kind, note.text, atMs: note.atMs > 0 ? note.atMs : nil)
        event.backend = note.subject?.backendName ?? ""
        let key = note.journalKey
        switch (kind, note.subject) {
        case (.serverUp, .server(let id)), (.serverDown, .server(let id)):
            let reason = view.core.table[id].flatMap { $0.health == .up || $0.reason.isEmpty ? nil : $0.reason }
            event.subject = id.description
            event.text = kind == .serverUp ? "" : "went down\(reason.map { ": \($0)" } ?? "")"
            keep(event, key: key)
        case (.deploy, _), (.deployFailed, _):
            // Each step replaces the one before.
            guard let deploy = view.core.table.deploys[event.backend] else { return }
            if !deploy.plan.options.note.isEmpty { event.note = ", \"\(deploy.plan.options.note)\"" }
            keep(event, key: deploy.journalKey, rank: note.entry ?? 0)
        case (.evacuation, .server), (.names, _): break
        default: if key != nil { keep(event, key: key) }
        }
    }

    private func recordAuthor(_ author: String, of note: LogEvent, _ view: NodeView) {
        // A deploy has one row, which names the operator who began it.
        let deploy = note.subject?.backendName.flatMap { view.core.table.deploys[$0] }
        guard let key = deploy?.id == note.entry ? deploy?.journalKey : note.journalKey else { return }
        let record = Journal.Record(author: author, of: key, origin: view.node.id, atMs: view.wallMs)
        announce(.keep(.events, [record], isUrgent: false))
    }

    private func recordRevisions(_ view: NodeView) {
        guard let revision = view.revisions.log?.last, assign(revision.number, to: &lastRevision) else { return }
        let changes = revision.sections + revision.fileNames
        keep(revision, changes: changes.isEmpty ? "no changes" : "changed \(changes.listed(atMost: 8))", rank: 0, view)
    }

    /// A reload knows more about the changes than the revision does.
    private func recordReload(_ changes: String?, _ view: NodeView) {
        let isNewFile = assign(view.configuration.source.hash, to: &fileHash)
        guard let changes else { return }
        guard let revision = view.revisions.log?.last, revision.text == fileHash,
            isNewFile || revision.number != lastRevision
        else { return keep(view.event(.reload, "reloaded the file: \(changes)", about: view.node.id)) }
        // A node that was away loads several revisions at once.
        if revision.number - lastRevision <= 1 { keep(revision, changes: changes, rank: 1, view) }
    }

    private func keep(_ revision: Revision, changes: String, rank: UInt64, _ view: NodeView) {
        let origin = revision.origin > 0 ? " (rollback to \(revision.origin))" : ""
        var event = view.event(.reload, "revision \(revision.number)\(origin): \(changes)", atMs: revision.atMs)
        if !revision.note.isEmpty { event.note = ", \"\(revision.note)\"" }
        if !revision.from.isEmpty { event.note += ", by \(revision.from)" }
        keep(event, key: "revision \(revision.number) \(revision.atMs)", rank: rank)
    }
}

extension Component {
    /// Adds an event to the timeline.
    /// - Parameters:
    ///   - key: identifies what several nodes may record, or one node several times.
    ///   - isUrgent: only this node knows it, and may be about to exit.
    final func keep(_ event: KeptEvent, key: String? = nil, rank: UInt64 = 0, isUrgent: Bool = false) {
        announce(.keep(.events, [event.record(key: key, rank: rank)], isUrgent: isUrgent))
    }
}

extension NodeView {
    func event(_ kind: EventKind, _ text: String, about subject: String = "", atMs: Int64? = nil) -> KeptEvent {
        KeptEvent(kind, text, about: subject, node: node.id, atMs: atMs ?? wallMs)
    }

    /// An event that says what a node did.
    func event(_ kind: EventKind, of member: MemberID, _ reason: Reason, _ details: String = "") -> KeptEvent {
        var event = event(kind, reason.predicate + details, about: name(member))
        event.reason = reason
        return event
    }
}

extension LogEvent {
    /// The text tells apart the entries of a cluster that was rebuilt.
    fileprivate var journalKey: String? { entry.map { "entry \($0) \(text.cut(toBytes: 40))" } }
}

extension Deploy {
    fileprivate var journalKey: String { "deploy \(plan.backend) \(id)" }
}

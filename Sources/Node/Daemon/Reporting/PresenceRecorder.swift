// PresenceRecorder: records when nodes go down and come back, this one included.
//
// A node that dies can't record that. So it writes the event in advance, again and again with the current time, and its
// next run adds that event to the journal. Its rank is its time, so that the copy in a restored backup can't replace a
// later one. The event of a shutdown has the same key and the highest rank.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeStorage
import NodeSupport

final class PresenceRecorder: Component {
    private static let fileName = StateFile.lastRun.rawValue
    private static let fileBytesMax = 4_096
    private static let refreshPause = Duration.seconds(2)
    /// Peers don't miss a node that stalls for less.
    private static let stallMin = Duration.seconds(2)

    private enum Presence {
        case present, absent
        /// Absent at one check. The next one decides, so that this node's own isolation isn't blamed on its peers.
        case doubtful(KeptEvent)
    }

    private let disk: any JournalDisk
    private let machine: any Machine
    /// The result is the content of the file that the previous run left; nil after a write.
    private let task: BackgroundTask<[UInt8]?>
    private let key: String
    private var presences: [String: Presence] = [:]
    /// nil until the previous run's file has been read.
    private var refreshAt: Instant?
    private var hasCrashed = false
    private var recordedStall: Instant?

    init(_ start: NodeStart, _ drivers: Drivers) {
        disk = drivers.journals
        machine = drivers.machine
        task = BackgroundTask("last-run", on: drivers.tasks)
        key = "run \(start.configuration.nodes[start.me.index].id) \(drivers.storage.boot)"
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started: keep(view.event(.nodeUp, "", about: view.node.id))
        case .secondElapsed:
            recordStall(view)
            checkMembers(view)
        case .tick: tendFile(view)
        case .stopped(let exit): recordEnd(exit == .stop ? .stopped : .restarted, view)
        case .vipAcquired: postponeEnd(view)
        case .recoveredFromCrash: hasCrashed = true
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for member in view.members where !view.isInMaintenance(view.host(of: member)) {
            if let loop = view.crashLoop(of: member) { situation.facts.append(loop) }
        }
    }

    // MARK: This node's end

    private func recordEnd(_ reason: Reason, _ view: NodeView) {
        keep(view.event(.nodeDown, of: view.me, reason), key: key, rank: UInt64(WallTime.msMax), isUrgent: true)
    }

    /// The end of this run must not seem to precede an event that has just been recorded.
    private func postponeEnd(_ view: NodeView) { if refreshAt != nil { refreshAt = view.now } }

    private func tendFile(_ view: NodeView) {
        if case let bytes?? = task.take() {
            refreshAt = view.now
            if let record = JournalFormat.decode(bytes[...]).records.first { recordPreviousEnd(record, view) }
        }
        guard !task.isPending else { return }
        guard let due = refreshAt else {
            task.start { [disk] in (try? disk.read(Self.fileName, limit: Self.fileBytesMax)) ?? [] }
            return
        }
        guard view.now >= due else { return }
        refreshAt = view.now.advanced(by: Self.refreshPause)
        // In this file, the rank holds the machine's boot.
        let end = view.event(.nodeDown, of: view.me, .died).record(key: key, rank: machine.boot)
        task.start { [disk] in
            // `JournalKeeper` reports a disk that fails.
            try? disk.overwrite(Self.fileName, with: JournalFormat.encode([end]))
            return nil
        }
    }

    private func recordPreviousEnd(_ record: Journal.Record, _ view: NodeView) {
        // The data directory may be a copy of another node's.
        guard record.origin == view.node.id else { return }
        var end = view.event(
            .nodeDown, of: view.me, hasCrashed ? .crashed : record.rank == machine.boot ? .killed : .died)
        end.atMs = record.atMs
        // Earlier versions use this prefix, and give a shutdown the rank 1.
        keep(end, key: record.key, rank: record.key.hasPrefix("end ") ? 0 : UInt64(clamping: record.atMs))
    }

    // MARK: Absences

    private func recordStall(_ view: NodeView) {
        guard view.lastStall >= Self.stallMin, let end = view.stalledAt, end != recordedStall else { return }
        recordedStall = end
        let endMs = view.wallMs - Int64(end.duration(to: view.now).wholeMilliseconds)
        var event = view.event(.nodeDown, of: view.me, .stalled, view.stallDetails)
        event.atMs = endMs - Int64(view.lastStall.wholeMilliseconds)
        keep(event)
        keep(view.event(.nodeUp, "", about: view.node.id, atMs: endMs))
    }

    private func checkMembers(_ view: NodeView) {
        let reachable = view.members.count { $0 == view.me || view.isAlive($0) }
        // A forced owner serves clients, so it is its peers that are absent.
        guard 2 * reachable > view.members.count || view.decidesAlone else {
            // A node that has just started hasn't lost anything.
            guard presences[view.node.id] != nil else { return }
            let link = view.lostLink.map { view.event(.nodeDown, of: view.me, .linkLost, " on \($0)") }
            for name in presences.keys where name != view.node.id {
                if case .doubtful = presences[name] { presences[name] = .present }
            }
            return note(absence: link ?? view.event(.nodeDown, of: view.me, .noQuorum))
        }
        notePresence(of: view.node.id, view)
        for peer in view.peers {
            if peer.isAlive {
                notePresence(of: view.name(peer.member), view)
            } else if peer.lastAlive != nil || view.uptime > PeerFact.settlingTime {
                var event = view.event(.nodeDown, of: peer.member, .unreachable)
                event.gapMs = Int64(silence(of: peer, view).wholeMilliseconds)
                event.atMs -= event.gapMs
                note(absence: event)
            }
        }
    }

    /// Other nodes' reports can make a peer seem alive for a moment after its fence has announced its end.
    private func silence(of peer: PeerStatus, _ view: NodeView) -> Duration {
        guard let reported = peer.lastAlive else { return .zero }
        let sinceExit = view.roles.exits[peer.member]?.duration(to: view.now) ?? reported
        return sinceExit < reported + .seconds(1) ? max(sinceExit, reported) : reported
    }

    private func note(absence event: KeptEvent) {
        switch presences[event.subject] {
        case .absent: break
        case .doubtful(let first):
            presences[event.subject] = .absent
            keep(first)
        case .present, nil: presences[event.subject] = .doubtful(event)
        }
    }

    private func notePresence(of name: String, _ view: NodeView) {
        switch presences.updateValue(.present, forKey: name) {
        case .absent, nil:
            keep(view.event(.nodeUp, "", about: name))
            if name == view.node.id { postponeEnd(view) }
        case .present, .doubtful: break
        }
    }
}

extension NodeView {
    func crashLoop(of member: MemberID) -> CrashLoop? { events.timeline.crashLoop(of: name(member), atMs: wallMs) }
}

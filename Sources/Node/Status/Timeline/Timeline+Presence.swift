// Timeline+Presence: the rows of nodes and servers that go down and come back, and of changes. Pure.
//
// Several nodes report the same absence, so only the first report of a state counts. Many absences of one subject become
// one row, and so do simultaneous ones of many subjects.

import NodeConfiguration
import NodeSupport

extension Timeline {
    /// This many repetitions are one row, if each begins within the pause after the one before.
    private static let flapping = (countMin: 4, pauseMs: Int64(3_600_000))
    /// Equal happenings within this time are one row.
    private static let togetherMs: Int64 = 5_000
    static let namesMax = 7

    private struct Absence {
        var down: KeptEvent
        var upAtMs: Int64?
    }

    /// A row that lacks its subjects, and the time since they went down.
    private struct Draft {
        var row: Row
        var subjects: [String]
    }

    static func presence(_ events: [KeptEvent]) -> [Row] {
        let kinds: Set<EventKind> = [.nodeDown, .nodeUp, .serverDown, .serverUp]
        let bySubject = Dictionary(grouping: events.filter { kinds.contains($0.kind) }, by: \.subject)
        let drafts = bySubject.sorted { $0.key < $1.key }.flatMap { _, events in
            // An absence that lasts has a row of its own.
            series(absences(events), countMin: flapping.countMin) { earlier, later in
                earlier.down.reason == later.down.reason && continues(earlier.upAtMs, at: later.down.atMs)
                    && later.upAtMs != nil
            }.flatMap(drafts(of:))
        }
        return joined(drafts)
    }

    static func changes(_ events: [KeptEvent]) -> [Row] {
        let kinds: [EventKind: Row.Kind] = [
            .reload: .change, .admin: .change, .serverSelected: .change, .evacuation: .change, .members: .change,
            .containers: .change, .scaling: .change, .deploy: .deploy, .deployFailed: .deploy, .release: .change,
        ]
        var lastContainers: [String: KeptEvent] = [:]
        let drafts = events.compactMap { event -> Draft? in
            guard let kind = kinds[event.kind] else { return nil }
            // Each node reports the containers that it serves.
            if event.kind == .containers {
                let first = lastContainers[event.text]
                if let first, first.node != event.node, event.atMs - first.atMs <= togetherMs { return nil }
                lastContainers[event.text] = event
            }
            var row = Row(kind, event.text, atMs: event.atMs)
            row.backend = event.backend
            row.note = event.note
            return Draft(row: row, subjects: event.subject.isEmpty ? [] : [event.subject])
        }
        return joined(drafts)
    }

    // MARK: Repetitions

    static func continues(_ endMs: Int64?, at startMs: Int64) -> Bool {
        endMs.map { startMs - $0 <= flapping.pauseMs } ?? false
    }

    /// Splits items into series that are long enough to count as flapping, and single ones.
    static func series<Item>(_ items: [Item], countMin: Int, belongTogether: (Item, Item) -> Bool) -> [[Item]] {
        var runs: [[Item]] = []
        for item in items {
            if let last = runs.last?.last, belongTogether(last, item) {
                runs[runs.count - 1].append(item)
            } else {
                runs.append([item])
            }
        }
        return runs.flatMap { $0.count >= countMin ? [$0] : $0.map { [$0] } }
    }

    private static func absences(_ events: [KeptEvent]) -> [Absence] {
        var absences: [Absence] = []
        for event in events {
            let isDown = event.kind == .nodeDown || event.kind == .serverDown
            guard let open = absences.last, open.upAtMs == nil else {
                if isDown { absences.append(Absence(down: event)) }
                continue
            }
            let hasOutlivedStart = event.reason?.endsProcess == true && event.atMs - open.down.atMs > skewMs
            if !isDown {
                // A peer's report may be of an earlier return. A node that has dated its own end also reports its start.
                if open.down.isDatedByFile, event.node != event.subject { continue }
                absences[absences.count - 1].upAtMs = event.atMs
            } else if open.down.reason == .unreachable, event.reason != .unreachable, !hasOutlivedStart {
                // The node's own report has the cause.
                absences[absences.count - 1].down = event
                absences[absences.count - 1].down.atMs = open.down.atMs
                absences[absences.count - 1].down.gapMs = open.down.gapMs
            } else if event.reason == .unreachable, event.gapMs > 0, open.down.gapMs == 0, open.down.isDatedByFile {
                // A peer knows better when it last heard the node.
                absences[absences.count - 1].down.atMs = event.atMs
                absences[absences.count - 1].down.gapMs = event.gapMs
            } else if event.reason?.endsProcess == true {
                absences.append(Absence(down: event))
            }
        }
        return absences
    }

    private static func drafts(of series: [Absence]) -> [Draft] {
        guard let first = series.first, let last = series.last else { return [] }
        let isNode = first.down.kind == .nodeDown
        var down = Row(isNode ? .nodeDown : .serverDown, last.down.text, atMs: first.down.atMs)
        down.backend = first.down.backend
        down.reason = first.down.reason
        var rows = [down]
        if series.count > 1 {
            rows[0].kind = .flapping
            rows[0].text += "; \(series.count) times, last at \(StatusText.date(last.down.atMs)) UTC, and came back"
            rows[0].endMs = last.upAtMs ?? last.down.atMs
            rows[0].occurrences = joined(series.flatMap { drafts(of: [$0]) })
        } else if let upAtMs = first.upAtMs, down.reason != .restarted, down.reason != .crashed {
            let text = down.reason == .noQuorum ? "reached the majority again" : "came back"
            var up = Row(isNode ? .nodeUp : .serverUp, text, atMs: upAtMs)
            up.backend = down.backend
            up.durationMs = upAtMs - down.atMs
            rows.append(up)
        }
        return rows.map { Draft(row: $0, subjects: [first.down.subject]) }
    }

    // MARK: Simultaneous happenings

    private static func joined(_ drafts: [Draft]) -> [Row] {
        var groups: [Draft] = []
        // By kind and text, the groups that began within `togetherMs`.
        var recent: [String: [Int]] = [:]
        for draft in drafts.sorted(by: { $0.row.atMs < $1.row.atMs }) {
            let key = "\(draft.row.kind) \(draft.row.text)"
            recent[key]?.removeAll { draft.row.atMs - groups[$0].row.atMs > togetherMs }
            let alike = recent[key]?.last { isAboutAsLong(draft.row, groups[$0].row) }
            guard let index = alike, !draft.subjects.isEmpty, groups[index].subjects.last != draft.subjects.last else {
                recent[key, default: []].append(groups.count)
                groups.append(draft)
                continue
            }
            groups[index].subjects += draft.subjects
            groups[index].row.occurrences += draft.row.occurrences
            if groups[index].row.backend != draft.row.backend { groups[index].row.backend = "" }
        }
        return groups.map { group in
            var row = group.row
            let names = Set(group.subjects).sorted().listed(atMost: namesMax)
            if !names.isEmpty { row.text = "\(names) \(row.text)" }
            if let durationMs = row.durationMs { row.text += " after \(StatusText.age(durationMs))" }
            return row
        }
    }

    private static func isAboutAsLong(_ one: Row, _ other: Row) -> Bool {
        abs((one.durationMs ?? 0) - (other.durationMs ?? 0)) <= togetherMs
    }
}

extension KeptEvent {
    /// A node has recorded this end of its own in advance, so the time may be some seconds too early.
    var isDatedByFile: Bool { reason == .died || reason == .killed || reason == .crashed }
}

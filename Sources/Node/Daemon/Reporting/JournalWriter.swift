// JournalWriter: runs the calls of a `JournalFile` in the background, one at a time. A disk that is full or hangs only
// makes the file fall behind the journal in memory.

import Gossip
import NodeStatus
import NodeStorage
import NodeSupport

struct JournalWriter {
    typealias Loaded = (records: [Journal.Record], warning: String?)

    /// Each save syncs, and the cluster's log may be on the same disk.
    private static let savePause = Duration.milliseconds(200)
    private static let retryPause = Duration.seconds(5)
    private static let hangTime = Duration.seconds(10)

    private let kind: Journal.Kind
    private let disk: any JournalDisk
    private let storage: any StorageDriver
    private let task: BackgroundTask<(JournalFile, Loaded?)>
    private var file: JournalFile
    private var hasBegunLoading = false
    private var startedAt = Instant(nanoseconds: 0)
    /// The end of the pause after a call; nil once `advance` has run after it.
    private var pausedUntil: Instant?
    /// Records wait, because the rest of the disk belongs to the cluster's log.
    private var isYielding = false

    init(_ kind: Journal.Kind, _ drivers: Drivers) {
        self.kind = kind
        disk = drivers.journals
        storage = drivers.storage
        task = BackgroundTask("journal-disk", on: drivers.tasks)
        file = JournalFile(kind, on: disk)
    }

    func isDue(now: Instant) -> Bool { pausedUntil.map { now >= $0 } ?? false }

    /// - Returns: the file's content, once.
    mutating func collect(now: Instant) -> Loaded? {
        guard let (done, loaded) = task.take() else { return nil }
        file = done
        pausedUntil = loaded != nil ? now : now.advanced(by: file.error == nil ? Self.savePause : Self.retryPause)
        return loaded
    }

    mutating func advance(_ state: JournalState, _ policy: JournalPolicy, now: Instant) {
        if isDue(now: now) { pausedUntil = nil }
        guard !task.isPending, pausedUntil == nil else { return }
        startedAt = now
        guard hasBegunLoading else { return hasBegunLoading = load(isWanted: policy.isOnDisk) }
        let isBehind = policy.isOnDisk && state.isLoaded && file.isBehind(state.journal, overdueMs: policy.overdueMs)
        isYielding = isBehind && storage.lacksRoom
        guard policy.isOnDisk ? isBehind && !isYielding : file.mayExist else { return }
        task.start { [file] in
            var file = file
            if policy.isOnDisk { file.save(state.journal, overdueMs: policy.overdueMs) } else { file.remove() }
            return (file, nil)
        }
    }

    private func load(isWanted: Bool) -> Bool {
        task.start { [file, kind] in
            var file = file
            guard isWanted else { return (file, ([], nil)) }
            let (records, damagedBytes) = file.load()
            let damage = "\(damagedBytes) bytes of the file \(kind.fileName) are damaged; its other records were read"
            let failure = file.error.map { "the saved records can't be read: \($0)" }
            return (file, (records, failure ?? (damagedBytes > 0 ? damage : nil)))
        }
    }

    /// Appends what the file lacks, before the node exits.
    func finish(_ journal: Journal, adding records: [Journal.Record]) {
        guard !storage.lacksRoom else { return }
        disk.finish { [file] in file.appendRest(of: journal, and: records) }
    }

    func fact(now: Instant) -> JournalFact? {
        let hangs = task.isPending && startedAt.duration(to: now) >= Self.hangTime
        let cause =
            hangs ? "the disk doesn't respond" : isYielding ? "the disk is nearly full" : file.error?.description
        return cause.map { JournalFact(content: kind == .events ? "events" : "failed requests", cause: $0) }
    }
}

// Storage: keeps term, vote, log and snapshot on disk, on a thread of its own, so that no heartbeat waits for a disk.
//
// The control thread submits operations and goes on; the storage thread takes all that have come in meanwhile, makes
// them durable with one fdatasync (group commit), and reports that through an eventfd. In order, always: a ticket
// reported as persisted includes all tickets before it.
//
//   working --disk error--> failing (said once) --written anew--> working (`persisted` for all that waited)
//   working --no answer for `silenceMax`--> failing (said once) --the disk answers--> working
//   working --operations that don't follow, or far too many waiting--> stopped (said once; until a restart)
//
// While failing, operations are kept and everything is written anew every `retryMs`, since after a failed fsync the
// file can't be trusted. Nothing is ever reported as persisted that isn't.

import Glibc
import Gossip
import Proxy
import Synchronization
import NodeBase

final class Storage: Sendable {
    enum Completion: Equatable, Sendable {
        /// Everything submitted with this ticket or an earlier one is durable.
        case persisted(ticket: UInt64)
        /// What was submitted is not durable; storage goes on trying unless it says otherwise.
        case failed(reason: String)
    }

    /// Operations waiting for a disk that doesn't answer; beyond it storage gives up.
    static let waitingMax = 100_000

    /// How long a disk may take over one write. Beyond it the node gives no votes, whether or not the write succeeds in the end.
    static let silenceMax = Duration.seconds(5)

    /// What the directory held at start.
    let recovered: RecoveredState
    /// This process's first: larger than any before in this directory; durable already. See `durableBoot`.
    let boot: UInt64
    /// The last one that the directory knew of before this start; 0: none.
    let formerBoot: UInt64
    /// For the operator, from the start: what was cut off.
    let notes: [String]
    private let channel: StorageChannel
    private let thread: BackgroundThread

    /// Opens the directory (made if missing), reads it, and starts the thread.
    /// - Parameters:
    ///   - identity: `CLUSTER/NODE`; a directory that another node wrote is refused.
    ///   - retryMs: pause between attempts while the disk fails.
    /// - Throws: why it can't be used, with the remedy.
    init(
        directory: String, identity: String = "", disk: Disk = Disk(), retryMs: Int32 = 1000
    ) throws(StorageProblem) {
        // The clock makes boots unique even when the directory was emptied; the directory, when the clock went back.
        let (file, notes) = try StorageFile.open(directory, identity: identity, bootMin: Self.clock, disk: disk)
        let image = file.image
        do {
            let channel = try StorageChannel(directory, boot: image.boot, lacksRoom: file.lacksRoom)
            let writer = StorageWriter(file, channel, retryMs: retryMs)
            thread = try BackgroundThread(name: "storage") { writer.run() }
            self.channel = channel
        } catch {
            file.close()
            throw StorageProblem(description: "storage can't be started: \(error)")
        }
        self.recovered = image.state
        boot = image.boot
        formerBoot = file.formerBoot
        self.notes = notes
    }

    private static var clock: UInt64 { UInt64(clamping: System.wallMilliseconds()) *| 1000 }

    /// Readable when there are completions.
    var eventDescriptor: Int32 { channel.completed }

    /// Asks for operations to be made durable after all earlier ones. Returns at once. Any thread.
    func submit(_ operations: [StorageOperation], ticket: UInt64) { channel.submit(operations, ticket: ticket) }

    /// Looks whether the disk hangs: the storage thread, which waits for it, can't say so. Call it now and then.
    func look(now: UInt64) { channel.look(now: now) }

    /// The boot id that the directory holds: `boot`, or what came of `raiseBoot`.
    var durableBoot: UInt64 { channel.boots.durable }

    /// Asks for a boot id above `known`, which an earlier life had that the directory has forgotten; `durableBoot` tells when
    /// it is there. May be repeated.
    func raiseBoot(above known: UInt64) {
        channel.raiseBoot(to: max(known +| 1, Self.clock), above: known)
    }

    /// There is less free room on the disk than the next writes may need. What is there is kept for them.
    var lacksRoom: Bool { channel.lacksRoom }

    /// How long a write took that was of late, or has been taking, whichever is longer.
    func slowestWrite(now: UInt64) -> Duration { channel.slowestWrite(now: now) }

    /// What was done since the last call.
    func takeCompletions() -> [Completion] { channel.takeCompletions() }

    /// Writes what was submitted, if the disk lets it, and ends the thread. The directory is free then.
    func close() {
        channel.stop()
        thread.join()
    }
}

/// What the control thread and the storage thread share.
private final class StorageChannel: Sendable {
    struct State {
        var operations: [StorageOperation] = []
        var ticket: UInt64 = 0
        var completions: [Storage.Completion] = []
        var isStopping = false
        /// Since when something has been waiting for the disk, CLOCK_BOOTTIME nanoseconds; nil when nothing is.
        var waitingSince: UInt64?
        /// The last thing that was reported is a failure.
        var isFailing = false
        /// It said that it gave up: nothing is taken any more.
        var hasGivenUp = false
        /// The boot id on disk, and the one that is to be there.
        var boots: (durable: UInt64, wanted: UInt64)
        /// When the write under way began; nil: none is.
        var writingSince: UInt64?
        /// How long writes took, the longest of the last `slownessKept`.
        var slowest: (took: UInt64, at: UInt64) = (0, 0)
        var lacksRoom: Bool
    }

    /// How long a slow write is remembered.
    private static let slownessKept: UInt64 = 30_000_000_000

    private let directory: String
    private let state: Mutex<State>
    /// Tells the storage thread that there is work.
    let work: Int32
    /// Tells the control thread that there are completions.
    let completed: Int32

    init(_ directory: String, boot: UInt64, lacksRoom: Bool) throws(SystemError) {
        self.directory = directory
        state = Mutex(State(boots: (boot, boot), lacksRoom: lacksRoom))
        work = try System.eventDescriptor()
        completed = try System.eventDescriptor()
    }

    deinit {
        System.close(work)
        System.close(completed)
    }

    func submit(_ operations: [StorageOperation], ticket: UInt64) {
        let isTooMuch = state.withLock { state in
            if state.hasGivenUp { return false }
            state.operations += operations
            state.ticket = ticket
            if state.waitingSince == nil { state.waitingSince = System.bootNanoseconds() }
            return state.operations.count > Storage.waitingMax
        }
        if isTooMuch { giveUp("more than \(Storage.waitingMax) operations are waiting for the disk; restart this node") }
        System.signal(work)
    }

    func takeCompletions() -> [Storage.Completion] {
        System.drain(completed)
        return state.withLock { state in
            defer { state.completions = [] }
            return state.completions
        }
    }

    func stop() {
        state.withLock { $0.isStopping = true }
        System.signal(work)
    }

    var boots: (durable: UInt64, wanted: UInt64) { state.withLock { $0.boots } }

    var lacksRoom: Bool { state.withLock { $0.lacksRoom } }

    func note(lacksRoom: Bool) { state.withLock { $0.lacksRoom = lacksRoom } }

    func raiseBoot(to boot: UInt64, above known: UInt64) {
        let isNew = state.withLock { state in
            guard state.boots.wanted <= known else { return false }
            state.boots.wanted = boot
            return true
        }
        if isNew { System.signal(work) }
    }

    func noteDurable(boot: UInt64) { state.withLock { $0.boots.durable = boot } }

    /// The storage thread begins to wait for the disk, or has done so.
    func noteWriting(_ isWriting: Bool) {
        let now = System.bootNanoseconds()
        state.withLock { state in
            if let since = state.writingSince, now - since >= state.slowest.took || now >= Self.end(of: state.slowest) {
                state.slowest = (now - since, now)
            }
            state.writingSince = isWriting ? now : nil
        }
    }

    func slowestWrite(now: UInt64) -> Duration {
        state.withLock { state in
            let present = state.writingSince.map { now > $0 ? now - $0 : 0 } ?? 0
            let past = now < Self.end(of: state.slowest) ? state.slowest.took : 0
            return .nanoseconds(Int64(max(present, past)))
        }
    }

    private static func end(of slowest: (took: UInt64, at: UInt64)) -> UInt64 { slowest.at + slownessKept }

    /// All that waits, for the storage thread.
    func take() -> (operations: [StorageOperation], ticket: UInt64, isStopping: Bool) {
        System.drain(work)
        return state.withLock { state in
            defer { state.operations = [] }
            return (state.operations, state.ticket, state.isStopping)
        }
    }

    func report(_ completion: Storage.Completion) {
        state.withLock { state in
            // Once given up, a commit that was under way must not look like recovery.
            if case .persisted = completion, state.hasGivenUp { return }
            if case .persisted(let ticket) = completion {
                state.waitingSince = ticket == state.ticket ? nil : System.bootNanoseconds()
                state.isFailing = false
            } else {
                state.isFailing = true
            }
            state.completions.append(completion)
        }
        System.signal(completed)
    }

    func look(now: UInt64) {
        let hangs = state.withLock { state in
            guard let since = state.waitingSince, !state.isFailing, !state.hasGivenUp else { return false }
            return now >= since + UInt64(Storage.silenceMax.components.seconds) * 1_000_000_000
        }
        if hangs {
            let silence = Storage.silenceMax.components.seconds
            report(.failed(reason: "the disk of \(directory) has not responded for \(silence)s"))
        }
    }

    func giveUp(_ reason: String) {
        let isNew = state.withLock { state in
            defer {
                state.hasGivenUp = true
                state.operations = []
            }
            return !state.hasGivenUp
        }
        if isNew { report(.failed(reason: reason)) }
    }

    var hasGivenUp: Bool { state.withLock { $0.hasGivenUp } }
}

/// The storage thread's loop.
private final class StorageWriter: Sendable {
    private let file: Mutex<StorageFile?>
    private let channel: StorageChannel
    private let retryMs: Int32
    /// Between two looks whether there is room again on a disk that had too little.
    private static let roomMs: Int32 = 10_000

    init(_ file: StorageFile, _ channel: StorageChannel, retryMs: Int32) {
        self.file = Mutex(file)
        self.channel = channel
        self.retryMs = retryMs
    }

    func run() {
        // WHY: the mutex hands the file over from the thread that opened it; nobody else ever takes it.
        guard var file = file.withLock({ $0.take() }) else { return }
        var reported: UInt64 = 0
        while true {
            let taken = channel.take()
            raiseBoot(of: &file)
            let isNew = !taken.operations.isEmpty || taken.ticket != reported
            if isNew || file.isDoubtful, !channel.hasGivenUp, write(taken.operations, ticket: taken.ticket, to: &file) {
                reported = taken.ticket
            }
            if taken.isStopping { break }
            channel.note(lacksRoom: file.lacksRoom)
            guard taken.operations.isEmpty || file.isDoubtful else { continue }
            if pause(file), file.lacksRoom, !file.isDoubtful { file.reserve() }
        }
        file.close()
    }

    /// Whether everything up to `ticket` is durable now.
    private func write(_ operations: [StorageOperation], ticket: UInt64, to file: inout StorageFile) -> Bool {
        let wasFailing = file.isDoubtful
        channel.noteWriting(true)
        defer { channel.noteWriting(false) }
        do {
            try file.commit(operations)
            channel.noteDurable(boot: file.image.boot)
            channel.report(.persisted(ticket: ticket))
            return true
        } catch let error as StorageImage.Disorder {
            channel.giveUp("internal error: can't store \(error); restart this node")
        } catch {
            if !wasFailing { channel.report(.failed(reason: "\(error)")) }
        }
        return false
    }

    private func raiseBoot(of file: inout StorageFile) {
        let wanted = channel.boots.wanted
        guard wanted > file.image.boot, !file.isDoubtful else { return }
        do {
            try file.raiseBoot(to: wanted)
            channel.noteDurable(boot: wanted)
        } catch {
            channel.report(.failed(reason: "\(error)"))
        }
    }

    /// Waits for work; while failing for the time between two attempts, whatever comes in.
    /// - Returns: whether none came.
    private func pause(_ file: StorageFile) -> Bool {
        var descriptors = pollfd(fd: file.isDoubtful ? -1 : channel.work, events: Int16(POLLIN), revents: 0)
        return poll(&descriptors, 1, file.isDoubtful ? retryMs : file.lacksRoom ? Self.roomMs : -1) == 0
    }
}

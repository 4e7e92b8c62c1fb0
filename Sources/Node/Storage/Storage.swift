// Storage: keeps term, vote, log and snapshot on disk, on a thread of its own, so that no heartbeat waits for a disk.
//
// The control thread submits operations without blocking. The storage thread makes all pending operations durable with
// one fdatasync (group commit), and reports that through an eventfd. Order is preserved: a persisted ticket includes
// all earlier tickets.
//
//   working --disk error--> failing (reported once) --file rewritten--> working (`persisted` for all pending)
//   working --no response for `silenceMax`--> failing (reported once) --the disk responds--> working
//   working --inconsistent operations, or too many pending--> stopped (reported once; until a restart)
//
// While the disk fails, operations are kept and the whole file is rewritten every `retryMs`, because a file can't be
// trusted after a failed fsync. Only durable operations are ever reported as persisted.

import Glibc
package import Gossip
package import NodeSupport
import ProxySystem
import Synchronization

package final class Storage: Sendable {
    package enum Completion: Equatable, Sendable {
        /// Everything submitted with this ticket or an earlier one is durable.
        case persisted(ticket: UInt64)
        /// The submitted operations aren't durable. Storage keeps retrying unless the reason asks for a restart.
        case failed(reason: String)
    }

    /// The most operations that may wait for the disk. Beyond this, storage stops until a restart.
    static let waitingMax = 100_000

    /// How long one write may take. After that the node stops voting until the write completes.
    static let silenceMax = Duration.seconds(5)

    /// The state read from the directory at start.
    package let recovered: RecoveredState
    /// The boot id at start, already durable and higher than any earlier one in this directory. See `durableBoot`.
    package let boot: UInt64
    /// The directory's boot id before this start; 0 for none.
    package let formerBoot: UInt64
    /// Messages for the operator about an incomplete write that was discarded at start.
    package let notes: [String]
    private let channel: StorageChannel
    private let thread: BackgroundThread

    /// Opens and reads the directory, creating it if necessary, and starts the thread.
    /// - Parameters:
    ///   - identity: `CLUSTER/NODE`; a directory that another node wrote is refused.
    ///   - retryMs: pause between attempts while the disk fails.
    /// - Throws: why the directory can't be used, with the remedy.
    package init(
        directory: String, identity: String = "", disk: Disk = Disk(), retryMs: Int32 = 1000
    ) throws(StorageError) {
        // The clock keeps boot ids increasing if the directory was emptied, and the stored id does if the clock went
        // back.
        let (file, notes) = try StorageFile.open(directory, identity: identity, bootMin: Self.clock, disk: disk)
        let image = file.image
        do {
            let channel = try StorageChannel(directory, boot: image.boot, lacksRoom: file.lacksRoom)
            let writer = StorageWriter(file, channel, retryMs: retryMs)
            thread = try BackgroundThread(name: "storage") { writer.run() }
            self.channel = channel
        } catch {
            file.close()
            throw StorageError(description: "storage can't be started: \(error)")
        }
        self.recovered = image.state
        boot = image.boot
        formerBoot = file.formerBoot
        self.notes = notes
    }

    private static var clock: UInt64 { UInt64(clamping: System.wallMilliseconds()) *| 1000 }

    /// Readable when there are completions.
    package var eventDescriptor: Int32 { channel.completed }

    /// Asks for operations to be made durable after all earlier ones. Returns at once. Any thread.
    package func submit(_ operations: [StorageOperation], ticket: UInt64) { channel.submit(operations, ticket: ticket) }

    /// Detects a hung disk, which the blocked storage thread can't report. Call it periodically.
    package func detectHang(now: UInt64) { channel.detectHang(now: now) }

    /// The boot id on disk: `boot`, or the result of `raiseBoot`.
    package var durableBoot: UInt64 { channel.boots.durable }

    /// Requests a boot id above `known`, the id of a run that the directory has no record of. `durableBoot` changes
    /// once the new id is stored. May be repeated.
    package func raiseBoot(above known: UInt64) {
        channel.raiseBoot(to: max(known +| 1, Self.clock), above: known)
    }

    /// The disk has too little free space to reserve for the next writes. The available space is reserved.
    package var lacksRoom: Bool { channel.lacksRoom }

    /// The duration of the slowest recent write, including the one in progress.
    package func slowestWrite(now: UInt64) -> Duration { channel.slowestWrite(now: now) }

    /// The completions since the last call.
    package func drainCompletions() -> [Completion] { channel.drainCompletions() }

    /// Writes the pending operations if the disk works, stops the thread and unlocks the directory.
    package func close() {
        channel.stop()
        thread.join()
    }
}

/// The state shared by the control thread and the storage thread.
private final class StorageChannel: Sendable {
    struct State {
        var operations: [StorageOperation] = []
        var ticket: UInt64 = 0
        var completions: [Storage.Completion] = []
        var isStopping = false
        /// Since when operations have been waiting for the disk, in CLOCK_BOOTTIME nanoseconds; nil if none are.
        var waitingSince: UInt64?
        /// The last reported completion was a failure.
        var isFailing = false
        /// Storage has stopped and accepts no more operations.
        var hasGivenUp = false
        /// The boot id on disk, and the requested one.
        var boots: (durable: UInt64, wanted: UInt64)
        /// When the write in progress began; nil if there is none.
        var writingSince: UInt64?
        /// The duration and end time of the slowest write in the last `slownessKept`.
        var slowest: (took: UInt64, at: UInt64) = (0, 0)
        var lacksRoom: Bool
    }

    /// How long a slow write is remembered. A single one must not last long enough for an alert.
    private static let slownessKept: UInt64 = 10_000_000_000

    private let directory: String
    private let state: SignaledState<State>
    /// Tells the storage thread that there is work.
    let work: SignaledState<Void>
    /// Tells the control thread that there are completions.
    var completed: Int32 { state.descriptor }

    init(_ directory: String, boot: UInt64, lacksRoom: Bool) throws(SystemError) {
        self.directory = directory
        work = try SignaledState(())
        state = try SignaledState(State(boots: (boot, boot), lacksRoom: lacksRoom))
    }

    func submit(_ operations: [StorageOperation], ticket: UInt64) {
        let isTooMuch = state.withLock { state in
            if state.hasGivenUp { return false }
            state.operations += operations
            state.ticket = ticket
            if state.waitingSince == nil { state.waitingSince = System.bootNanoseconds() }
            return state.operations.count > Storage.waitingMax
        }
        if isTooMuch {
            giveUp("more than \(Storage.waitingMax) operations are waiting for the disk; restart this node")
        }
        work.signal()
    }

    func drainCompletions() -> [Storage.Completion] {
        state.take { state in exchange(&state.completions, with: []) }
    }

    func stop() {
        state.withLock { $0.isStopping = true }
        work.signal()
    }

    var boots: (durable: UInt64, wanted: UInt64) { state.withLock { $0.boots } }

    var lacksRoom: Bool { state.withLock { $0.lacksRoom } }

    func record(lacksRoom: Bool) { state.withLock { $0.lacksRoom = lacksRoom } }

    func raiseBoot(to boot: UInt64, above known: UInt64) {
        let isNew = state.withLock { state in
            guard state.boots.wanted <= known else { return false }
            state.boots.wanted = boot
            return true
        }
        if isNew { work.signal() }
    }

    func recordDurable(boot: UInt64) { state.withLock { $0.boots.durable = boot } }

    /// Records that the storage thread starts or finishes a write.
    func recordWriting(_ isWriting: Bool) {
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

    /// Removes and returns the pending operations. Called by the storage thread.
    func dequeue() -> (operations: [StorageOperation], ticket: UInt64, isStopping: Bool) {
        work.drain()
        return state.withLock { state in
            defer { state.operations = [] }
            return (state.operations, state.ticket, state.isStopping)
        }
    }

    func report(_ completion: Storage.Completion) {
        state.post { state in
            // After storage has stopped, a commit that was still in progress must not look like a recovery.
            if case .persisted = completion, state.hasGivenUp { return }
            if case .persisted(let ticket) = completion {
                state.waitingSince = ticket == state.ticket ? nil : System.bootNanoseconds()
                state.isFailing = false
            } else {
                state.isFailing = true
            }
            state.completions.append(completion)
        }
    }

    func detectHang(now: UInt64) {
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
    /// The interval between attempts to reserve space on a nearly full disk.
    private static let roomMs: Int32 = 10_000

    init(_ file: StorageFile, _ channel: StorageChannel, retryMs: Int32) {
        self.file = Mutex(file)
        self.channel = channel
        self.retryMs = retryMs
    }

    func run() {
        // WHY: the mutex only transfers the file from the thread that opened it. No other thread locks it.
        guard var file = file.withLock({ $0.take() }) else { return }
        var reported: UInt64 = 0
        while true {
            let taken = channel.dequeue()
            raiseBoot(of: &file)
            let isNew = !taken.operations.isEmpty || taken.ticket != reported
            if isNew || file.isDoubtful, !channel.hasGivenUp, write(taken.operations, ticket: taken.ticket, to: &file) {
                reported = taken.ticket
            }
            if taken.isStopping { break }
            channel.record(lacksRoom: file.lacksRoom)
            guard taken.operations.isEmpty || file.isDoubtful else { continue }
            if pause(file), file.lacksRoom, !file.isDoubtful { file.reserve() }
        }
        file.close()
    }

    /// Whether everything up to `ticket` is durable now.
    private func write(_ operations: [StorageOperation], ticket: UInt64, to file: inout StorageFile) -> Bool {
        let wasFailing = file.isDoubtful
        channel.recordWriting(true)
        defer { channel.recordWriting(false) }
        do {
            try file.commit(operations)
            channel.recordDurable(boot: file.image.boot)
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
            channel.recordDurable(boot: wanted)
        } catch {
            channel.report(.failed(reason: "\(error)"))
        }
    }

    /// Waits for work. While the disk fails, waits for the whole retry interval even if work arrives.
    /// - Returns: true on a timeout.
    private func pause(_ file: StorageFile) -> Bool {
        var descriptors = pollfd(fd: file.isDoubtful ? -1 : channel.work.descriptor, events: Int16(POLLIN), revents: 0)
        return poll(&descriptors, 1, file.isDoubtful ? retryMs : file.lacksRoom ? Self.roomMs : -1) == 0
    }
}

// SimulatedStorage: the Raft log's file, in memory. A crash loses the writes that weren't complete.

@testable import Gossip
@testable import NodeDaemon
@testable import NodeStorage

final class SimulatedStorage: StorageDriver {
    private let process: SimulatedProcess
    let recovered: RecoveredState
    let boot: UInt64
    let formerBoot: UInt64
    var lacksRoom = false
    var slowest = Duration.zero
    /// While it is set, writes fail for this reason.
    var failure: String? { didSet { process.wake(.storage, after: write) } }
    var completions: [Storage.Completion] = []
    /// What the next start finds.
    var image: StorageImage
    private var pending: [(operations: [StorageOperation], ticket: UInt64)] = []

    init(_ process: SimulatedProcess, _ image: StorageImage) {
        (self.process, self.image, recovered, formerBoot) = (process, image, image.state, image.boot)
        boot = max(image.boot + 1, UInt64(process.world.wallMs) * 1_000 + UInt64(process.world.number(below: 1_000)))
        self.image.boot = boot
    }

    var durableBoot: UInt64 { image.boot }

    func submit(_ operations: [StorageOperation], ticket: UInt64) {
        pending.append((operations, ticket))
        process.wake(.storage, withinMs: 8, after: write)
    }

    func drainCompletions() -> [Storage.Completion] { exchange(&completions, with: []) }
    func raiseBoot(above known: UInt64) { image.boot = max(image.boot, known + 1) }
    func detectHang(now: UInt64) {}
    func slowestWrite(now: UInt64) -> Duration { slowest }

    private func write() {
        guard let ticket = pending.last?.ticket else { return }
        if let failure { return completions.append(.failed(reason: failure)) }
        for operation in exchange(&pending, with: []).flatMap(\.operations) {
            do { try image.apply(operation) } catch {
                process.world.fail("ordered writes: \(process.id) stored \(error)")
            }
        }
        completions.append(.persisted(ticket: ticket))
    }
}

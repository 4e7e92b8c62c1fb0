// HiccupMeter: detects scheduling stalls. One thread per CPU, at the lab's priority, wakes every millisecond and
// records when it was late. A stall (typically a hypervisor running another guest) also delays nodes and clients, so
// millisecond timings measured during one are unreliable.

import CLinux
import Glibc
import Proxy
import Synchronization

final class HiccupMeter: Sendable {
    struct Stall {
        let processor: Int
        let from: UInt64
        let to: UInt64
    }

    /// Measures from its first use until the process ends.
    static let shared = HiccupMeter()

    /// Shorter delays are normal and are ignored.
    private static let stallMinNs: UInt64 = 1_000_000
    private static let stallsMax = 100_000

    private let stalls = Mutex<[Stall]>([])

    private init() {
        for processor in 0..<Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))) {
            _ = try? BackgroundThread(name: "hiccups") { [self] in watch(processor) }
        }
    }

    /// Call this before creating a lab: a thread that has entered the lab's PID namespace can't start other threads.
    static func start() { _ = shared }

    /// The sum of all CPUs' stalls between two times, in milliseconds.
    func stalledMs(from: UInt64, to: UInt64) -> Double {
        stalls(from: from, to: to).reduce(0) { $0 + Double($1.to - $1.from) / 1e6 }
    }

    /// Whether the machine was too busy for the default timings between two times.
    func wasBusy(from: UInt64, to: UInt64) -> Bool { Self.isBusy(stalls(from: from, to: to), spanNs: to - from) }

    /// One stall has taken a third of the default lease, or one CPU was unavailable for a twentieth of the time.
    static func isBusy(_ stalls: [Stall], spanNs: UInt64) -> Bool {
        let totalsNs = Dictionary(stalls.map { ($0.processor, $0.to - $0.from) }, uniquingKeysWith: +)
        return stalls.contains { $0.to - $0.from >= 50_000_000 } || totalsNs.values.contains { $0 * 20 >= spanNs }
    }

    /// The parts of the stalls that lie between two times.
    private func stalls(from: UInt64, to: UInt64) -> [Stall] {
        stalls.withLock { $0 }.map { Stall(processor: $0.processor, from: max($0.from, from), to: min($0.to, to)) }
            .filter { $0.from < $0.to }
    }

    private func watch(_ processor: Int) {
        guard clinux_stay_on_processor(Int32(processor)) == 0 else { return }
        setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, -10)
        var last = System.bootNanoseconds()
        while true {
            usleep(1000)
            let now = System.bootNanoseconds()
            if now - last > Self.stallMinNs + 1_000_000 {
                let stall = Stall(processor: processor, from: last + 1_000_000, to: now)
                stalls.withLock { if $0.count < Self.stallsMax { $0.append(stall) } }
            }
            last = now
        }
    }
}

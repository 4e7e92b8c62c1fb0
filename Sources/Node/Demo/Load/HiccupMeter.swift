// HiccupMeter: detects scheduling stalls. One thread per CPU, at the lab's priority, wakes every millisecond and
// records when it was late. A stall (typically a hypervisor running another guest) also delays nodes and clients, so
// millisecond timings measured during one are unreliable.

import CLinux
import Glibc
import Proxy
import Synchronization

final class HiccupMeter: Sendable {
    /// Measures from its first use until the process ends.
    static let shared = HiccupMeter()

    /// Shorter delays are normal and are ignored.
    private static let stallMinNs: UInt64 = 1_000_000
    private static let stallsMax = 100_000

    private let stalls = Mutex<[(from: UInt64, to: UInt64)]>([])

    private init() {
        for processor in 0..<Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))) {
            _ = try? BackgroundThread(name: "hiccups") { [self] in watch(processor) }
        }
    }

    /// The sum of all CPUs' stalls between two times, in milliseconds.
    func stalledMs(from: UInt64, to: UInt64) -> Double {
        stalls.withLock { stalls in
            stalls.reduce(0) { sum, stall in
                let (start, end) = (max(stall.from, from), min(stall.to, to))
                return end > start ? sum + Double(end - start) / 1e6 : sum
            }
        }
    }

    private func watch(_ processor: Int) {
        guard clinux_stay_on_processor(Int32(processor)) == 0 else { return }
        setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, -10)
        var last = System.bootNanoseconds()
        while true {
            usleep(1000)
            let now = System.bootNanoseconds()
            if now - last > Self.stallMinNs + 1_000_000 {
                stalls.withLock { if $0.count < Self.stallsMax { $0.append((last + 1_000_000, now)) } }
            }
            last = now
        }
    }
}

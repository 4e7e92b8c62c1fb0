// ProcessMetrics: this process's memory and CPU usage, and its CPU limit. Reading them touches no disk, so the control
// thread may do it.

import Glibc

package struct ProcessMetrics: Sendable, Equatable {
    /// Largest resident set so far, in bytes.
    var residentBytesMax: UInt64 = 0
    /// User and system time of all threads.
    package var cpuSeconds: Double = 0
    /// The CPUs that the process may use: its cgroup limit, or all CPUs of the machine.
    var cpuLimit: Double = 0
    /// How often the kernel throttled the process at that limit, counted over the cgroup's lifetime.
    var cpuStandstills = 0
    /// Recent steal time as a fraction, 0 to 1.
    var cpuStolen: Double = 0

    /// - Parameter processor: what ProcessorLimit found.
    package static func current(_ processor: ProcessorFact = ProcessorFact()) -> ProcessMetrics {
        var usage = rusage()
        guard getrusage(Int32(RUSAGE_SELF.rawValue), &usage) == 0 else { return ProcessMetrics() }
        return ProcessMetrics(
            residentBytesMax: UInt64(max(0, usage.ru_maxrss)) * 1024,
            cpuSeconds: seconds(usage.ru_utime) + seconds(usage.ru_stime),
            cpuLimit: processor.limit, cpuStandstills: processor.standstills, cpuStolen: processor.stolen)
    }

    private static func seconds(_ time: timeval) -> Double { Double(time.tv_sec) + Double(time.tv_usec) / 1e6 }
}

// ProcessMetrics: what this process costs the machine, and what it gets. Asked of the kernel without touching a disk, so that the
// control thread may do it.

import Glibc

package struct ProcessMetrics: Sendable, Equatable {
    /// Largest resident set so far, in bytes.
    var residentBytesMax: UInt64 = 0
    /// User and system time of all threads.
    package var cpuSeconds: Double = 0
    /// Processors that it may use: its limit, or all that the machine has.
    var cpuLimit: Double = 0
    /// How often the kernel made it stand still at that limit; grows as long as the limit's group stays.
    var cpuStandstills = 0
    /// The part of the machine's time that its host took of late, 0 to 1.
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

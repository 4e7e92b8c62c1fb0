// Work: records the health check, DNS lookup or certificate order that a thread is running. After a crash, the process
// that restarts this one can tell which task caused it (CLinux, Faults.c).

import CLinux
import Glibc

public enum Work: String, Sendable {
    case check, name, order

    /// Records that this thread is starting the task.
    /// - Parameter name: a server for a check (`api/api_1`), a host name, or the first name of a certificate.
    public func begin(_ name: String) {
        clinux_take_work(rawValue, name)
        #if TRIAD_BREAKAGES
            if let folder = Self.breakages, access("\(folder)/\(rawValue) \(name)", F_OK) == 0 {
                fatalError("a deliberate fault")
            }
        #endif
    }

    /// Records that this thread has finished its task.
    public static func end() { clinux_leave_work() }

    #if TRIAD_BREAKAGES
        /// A directory through which tests inject crashes: while it has a file `check api/api_1`, that check crashes
        /// its process.
        private static let breakages = getenv("TRIAD_BREAKAGES").map { String(cString: $0) }
    #endif
}

// Work: records the health check, DNS lookup or certificate order that a thread is running. After a crash, the process
// that restarts this one can tell which task caused it (CLinux, Faults.c).

import CLinux

public enum Work: String, Sendable {
    case check, name, order

    /// Records that this thread is starting the task.
    /// - Parameter name: a server for a check (`api/api_1`), a host name, or the first name of a certificate.
    public func begin(_ name: String) {
        clinux_take_work(rawValue, name)
    }

    /// Records that this thread has finished its task.
    public static func end() { clinux_leave_work() }
}

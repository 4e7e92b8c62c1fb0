// Fault: the crash report that a Triad process wrote in its signal handler (CLinux, Faults.c). Control thread only.

import CLinux
import Glibc
import ProxySystem

package struct Fault {
    /// The signal, thread and stack addresses, formatted for the log.
    package let cause: String
    let endedAt: UInt64
    /// The PID of the crashed process's fence; 0 if it had none.
    let fence: Int32
    /// The request that the crashing thread was handling, if any.
    let request: (text: String, frontend: Int)?
    /// Other work of the crashing thread, such as `check api/api_1`; empty if unknown.
    package let work: String

    /// - Parameter file: the crash file of another process. With nil, this reads the report of this process's previous
    ///   run, and enables restart after a crash.
    /// - Returns: nil if there was no crash.
    package init?(recordedIn file: Int32?) {
        guard let fault = file == nil ? clinux_faults_begin() : clinux_faults_left(file ?? -1) else { return nil }
        let end = fault.pointee
        let thread = String(cString: clinux_fault_thread(fault))
        let sender = end.sender > 0 ? ", sent by process \(end.sender)" : ""
        let places = (0..<end.frame_count).map { "0x" + String(clinux_fault_frame(fault, $0), radix: 16) }
        cause = "\(Self.name(end.signal))\(sender) in thread \"\(thread)\" at \(places.joined(separator: " < "))"
        (endedAt, fence) = (end.ended_at, end.child)
        let client = SocketAddress(
            high: end.request.client_high, low: end.request.client_low, port: 0, isIPv6: end.request.is_ipv6 != 0)
        let target = String(cString: clinux_fault_target(fault))
        request = target.isEmpty ? nil : ("\(target) of \(client.host)", Int(end.request.frontend))
        work = String(cString: clinux_fault_work(fault))
    }

    private static func name(_ signal: Int32) -> String {
        switch signal {
        case SIGILL: "SIGILL"
        case SIGTRAP: "SIGTRAP"
        case SIGABRT: "SIGABRT"
        case SIGBUS: "SIGBUS"
        case SIGFPE: "SIGFPE"
        case SIGVTALRM: "SIGVTALRM (CPU time limit exceeded)"
        default: "SIGSEGV"
        }
    }
}

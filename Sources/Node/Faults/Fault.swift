// Fault: how a process of triad's ended that met one, as it noted itself (CLinux, Faults.c). Control thread only.

import CLinux
import Glibc
import Proxy

struct Fault {
    /// Signal and place, for people.
    let cause: String
    let endedAt: UInt64
    /// The fence that it had started; 0 for none.
    let fence: Int32
    /// What the thread worked on that met the fault; nil when it was no request.
    let request: (text: String, frontend: Int)?
    /// What it was, if not a request: `check api/api_1`; empty when it has no name.
    let work: String

    /// - Parameter file: another process's; nil: this one's from its life before, and from now on a fault starts it again.
    /// - Returns: nil when no fault ended it.
    init?(notedIn file: Int32?) {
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

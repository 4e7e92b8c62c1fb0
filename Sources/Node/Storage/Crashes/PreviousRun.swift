// PreviousRun: what this process knows about its previous run, if that crashed. The crash handler is in CLinux
// (Faults.c), and DESIGN.md explains the design. Used on the control thread, before the rest of the node starts.

import CLinux
import Glibc
package import Gossip
package import NodeSupport
import ProxySystem

package struct PreviousRun {
    /// The election promises of the previous run; nil if they were lost.
    package let promises: Promises?
    private let fault: Fault

    /// Enables restart after a crash.
    /// - Returns: nil unless this run follows a crash.
    package static func begin() -> PreviousRun? {
        Fault(recordedIn: nil).map { PreviousRun(promises: PromiseMemory.read(), fault: $0) }
    }

    /// Re-executes the binary with the same arguments, so that the supervisor keeps seeing the same process. Returns
    /// only on failure.
    package static func startAgain() {
        // Reap the fence, which has been told to exit and holds no VIP.
        for _ in 0..<30 {
            while waitpid(-1, nil, WNOHANG) > 0 {}
            usleep(10_000)
        }
        clinux_begin_anew("/proc/self/exe")
    }

    /// Kills the previous run's fence, which must not act alongside the new one. Normally it has already exited.
    package func endFence() {
        for _ in 0..<200 where fault.fence > 0 && !Subprocess.reap(fault.fence) {
            kill(fault.fence, SIGKILL)
            usleep(1000)
        }
    }

    /// The text of the `restarted` event.
    /// - Parameter frontends: the frontends' names, in configuration order.
    package func text(frontends: [String]) -> MarkedText {
        let awayMs = (System.bootNanoseconds() - fault.endedAt) / 1_000_000
        let work = fault.request.map { request in
            let frontend =
                frontends.indices.contains(request.frontend) ? " at frontend \(frontends[request.frontend])" : ""
            return "\(request.text)\(frontend)"
        }
        return Self.text(away: .milliseconds(awayMs), cause: fault.cause, work: work)
    }

    /// - Parameter work: the client's request that the process was serving.
    static func text(away: Duration, cause: String, work: String?) -> MarkedText {
        let crash = "this process crashed and restarted itself after \(Quantity.text(away)): \(cause)"
        let plea = "; please report it with this line and the backtrace that follows it"
        guard let work else { return MarkedText(crash + plea) }
        return "\(crash)\(private: "; it worked on \(work)\(plea)", as: "")"
    }
}

// PreviousRun: what this process knows of its life before, when that ended by a fault. DESIGN.md has the whole story; what is done
// in the broken process itself is in CLinux (Faults.c). Control thread, before anything else of a node is there.

import CLinux
import Glibc
import Gossip
import Proxy
import NodeBase

struct PreviousRun {
    /// nil: what it promised is forgotten.
    let promises: Promises?
    private let fault: Fault

    /// From now on a fault starts this process again.
    /// - Returns: nil when that isn't what has just happened.
    static func begin() -> PreviousRun? {
        Fault(notedIn: nil).map { PreviousRun(promises: PromiseMemory.read(), fault: $0) }
    }

    /// Becomes the same program with the same arguments, as after a fault: who started this process knows no other one. Returns when
    /// that can't be.
    static func startAgain() {
        // The fence has been told to end, and holds nothing.
        for _ in 0..<30 {
            while waitpid(-1, nil, WNOHANG) > 0 {}
            usleep(10_000)
        }
        clinux_begin_anew("/proc/self/exe")
    }

    /// Its fence may not act beside the next one. As a rule it has let go of the VIP and ended long before.
    func endFence() {
        for _ in 0..<200 where fault.fence > 0 && !Subprocess.reap(fault.fence) {
            kill(fault.fence, SIGKILL)
            usleep(1000)
        }
    }

    /// What people are told.
    /// - Parameter frontends: their names, in the file's order.
    func text(frontends: [String]) -> String {
        let away = (System.bootNanoseconds() - fault.endedAt) / 1_000_000
        let work = fault.request.map { request in
            let frontend =
                frontends.indices.contains(request.frontend) ? " at frontend \(frontends[request.frontend])" : ""
            return "; it worked on \(request.text)\(frontend)"
        }
        return
            "this process crashed and restarted itself after \(Quantity.text(.milliseconds(away))): \(fault.cause)\(work ?? ""); "
            + "please report it with this line and the backtrace that follows it"
    }
}

// Runtime+Restart: replaces a stopped node with the installed binary.

import CLinux
import Glibc
import NodeRollout
import NodeSupport

extension Runtime {
    /// Replaces the stopped process with the installed binary, with the same pid and arguments.
    /// - Returns: the exit code, if systemd has to restart the node instead or if the binary can't be run.
    func beginAnew() -> Int32 {
        // Two fences of one node must not run at once.
        for _ in 0..<2_000 {
            guard let process = fence?.process, !Subprocess.reap(process) else { break }
            usleep(1_000)
        }
        if ServiceUnit.needsRestartBySystemd {
            Console.error("the service's unit has changed, so systemd restarts this node")
            return ServiceUnit.restartCode
        }
        clinux_begin_anew(InstalledBinary.path)
        return 1
    }
}

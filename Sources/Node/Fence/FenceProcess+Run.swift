// FenceProcess+Run: the entry point of `triad fence`.

import CLinux
import Glibc
import NodeSupport
import ProxySystem

extension FenceProcess {
    /// Runs the fence and returns its exit status.
    static func run() -> Int32 {
        Subprocess.ignoreSignals()
        clinux_name_thread("triad-fence")
        _ = clinux_raise_priority()
        // Pass CAP_NET_ADMIN on to `ip`, which wouldn't inherit it from a process that isn't root.
        _ = clinux_pass_on_capability(12)
        _ = clinux_set_nonblocking(STDIN_FILENO)
        guard let settings = firstCommand() else {
            Console.error("triad fence: this is an internal command that only `triad run` starts")
            return 2
        }
        do throws(SystemError) {
            var process = try FenceProcess(settings)
            try process.loop()
            process.localClients.finish()
            return 0
        } catch {
            _ = Subprocess.write(STDIN_FILENO, FenceAnswer.failed("the fence failed: \(error)").encoded())
            return 1
        }
    }

    /// Reads the `hello` command; nil if standard input delivers anything else.
    private static func firstCommand() -> FenceSettings? {
        while true {
            var entry = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
            _ = poll(&entry, 1, -1)
            switch Subprocess.read(STDIN_FILENO, max: FenceCommand.bytesMax) {
            case .bytes(let bytes):
                guard case .hello(let settings) = FenceCommand.decoded(bytes) else { return nil }
                return settings
            case .nothing: continue
            // The main process exited before `hello`, so there is nothing to release.
            case .ended: exit(0)
            case .failed: return nil
            }
        }
    }
}

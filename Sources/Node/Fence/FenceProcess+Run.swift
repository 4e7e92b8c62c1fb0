// FenceProcess+Run: the program `triad fence`: from the main process's first word to the end.

import CLinux
import Glibc
import NodeBase
import Proxy

extension FenceProcess {
    /// The whole life of the process: its exit status.
    static func run() -> Int32 {
        Subprocess.ignoreSignals()
        clinux_name_thread("triad-fence")
        _ = clinux_raise_priority()
        // CAP_NET_ADMIN: where we are not root but have it, `ip` must have it too.
        _ = clinux_pass_on_capability(12)
        _ = clinux_set_nonblocking(STDIN_FILENO)
        guard let settings = firstCommand() else {
            Console.error("triad fence: this is an internal command that only `triad run` starts")
            return 2
        }
        do throws(SystemError) {
            var process = try FenceProcess(settings)
            process.loop()
            process.localClients.finish()
            return 0
        } catch {
            _ = Subprocess.write(STDIN_FILENO, FenceAnswer.failed("the fence failed to initialize: \(error)").encoded())
            return 1
        }
    }

    /// The hello; nil when standard input is not a main process that says it.
    private static func firstCommand() -> FenceSettings? {
        while true {
            var entry = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
            _ = poll(&entry, 1, -1)
            switch Subprocess.read(STDIN_FILENO, max: FenceCommand.bytesMax) {
            case .bytes(let bytes):
                guard case .hello(let settings) = FenceCommand.decoded(bytes) else { return nil }
                return settings
            case .nothing: continue
            // The main process ended before it said anything: nothing to let go of.
            case .ended: exit(0)
            case .failed: return nil
            }
        }
    }
}

// Interruption: what Ctrl-C does to a command.
//
// While the command waits for a change, the first SIGINT or SIGTERM half-closes the connection. The node takes that as a
// cancellation and still sends its response, so the operator learns whether anything changed. A second signal ends the
// command, as does any signal at other times.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

enum Interruption {
    private static let socket = Atomic<Int32>(-1)
    /// A C string, because a signal handler must not allocate or lock. It is never freed.
    nonisolated(unsafe) private static let finalMessage = Atomic<UnsafeMutablePointer<CChar>?>(nil)
    private static let signals = [SIGINT, SIGTERM]

    static func cancelsRequest(on descriptor: Int32) {
        socket.store(descriptor, ordering: .relaxed)
        for number in signals {
            signal(number) { number in
                Interruption.endCommand(on: number)
                shutdown(Interruption.socket.load(ordering: .relaxed), Int32(SHUT_WR))
            }
        }
    }

    /// Signals end the command again.
    static func reset() { for number in signals { endCommand(on: number) } }

    /// Prints a line to standard error if a signal ends the command.
    static func printBeforeEnding(_ line: String) {
        finalMessage.store(strdup("\n\(line)\n"), ordering: .relaxed)
        reset()
    }

    private static func endCommand(on number: Int32) {
        signal(number) { number in
            if let text = Interruption.finalMessage.load(ordering: .relaxed) {
                _ = write(STDERR_FILENO, text, strlen(text))
            }
            signal(number, SIG_DFL)
            raise(number)
        }
    }
}

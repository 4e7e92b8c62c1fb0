// Interruption: lets Ctrl-C cancel the request that a command is waiting for.
//
// The first SIGINT or SIGTERM half-closes the connection. The node takes that as a cancellation and still sends its
// response, so the operator learns whether anything changed. A second signal ends the command.

import Glibc
import Synchronization

enum Interruption {
    private static let socket = Atomic<Int32>(-1)
    private static let signals = [SIGINT, SIGTERM]

    static func cancelsRequest(on descriptor: Int32) {
        socket.store(descriptor, ordering: .relaxed)
        for number in signals {
            signal(number) { number in
                signal(number, SIG_DFL)
                shutdown(Interruption.socket.load(ordering: .relaxed), Int32(SHUT_WR))
            }
        }
    }

    /// Signals end the command again.
    static func reset() { for number in signals { signal(number, SIG_DFL) } }
}

// ListenerWatch: detects frontends that do not accept clients although their workers run. Either a listener was shut
// down and cannot be reopened, or clients are waiting and the worker never accepts. Owned by `DataPlane`, under its
// lock.
//
// The watch reads the length of each accept queue from the kernel. A test connection would prove more, but it would
// appear in access logs, count against limits and reach the servers of TCP frontends. Listeners that a worker has
// paused deliberately (out of descriptors, or at a connection limit) are not reported.

/// A frontend that doesn't accept clients.
public struct StalledFrontend: Equatable, Sendable {
    public enum Cause: Sendable {
        /// One of the frontend's sockets no longer listens.
        case closed
        /// Clients are waiting at a socket, and its worker does not try to accept them.
        case ignored
    }

    public let name: String
    public let cause: Cause
}

struct ListenerWatch {
    /// A worker's activity on one listener, according to its counters.
    struct Attention {
        /// The worker has the listener registered with its reactor.
        let listens: Bool
        /// How often the worker has tried to accept clients.
        let acceptAttempts: Int
    }

    /// For each socket that had waiting clients at the last check: the worker's `acceptAttempts` at that time.
    private var acceptAttempts: [ObjectIdentifier: Int] = [:]

    /// Checks all listeners. Each frontend has one per worker.
    /// - Parameter attention: returns a worker's activity for a frontend slot.
    mutating func inspect(
        at frontends: [(name: String, slot: Int, sockets: [ListenerSocket])],
        attention: (_ worker: Int, _ slot: Int) -> Attention
    ) -> [StalledFrontend] {
        var fresh: [ObjectIdentifier: Int] = [:]
        var stalled: [StalledFrontend] = []
        for frontend in frontends {
            var cause: StalledFrontend.Cause?
            for (worker, socket) in frontend.sockets.enumerated() {
                let attention = attention(worker, frontend.slot)
                guard let waiting = System.waitingClients(socket.descriptor) else {
                    cause = .closed
                    continue
                }
                guard attention.listens, waiting > 0 else { continue }
                fresh[ObjectIdentifier(socket)] = attention.acceptAttempts
                if acceptAttempts[ObjectIdentifier(socket)] == attention.acceptAttempts { cause = cause ?? .ignored }
            }
            if let cause { stalled.append(StalledFrontend(name: frontend.name, cause: cause)) }
        }
        acceptAttempts = fresh
        return stalled
    }
}

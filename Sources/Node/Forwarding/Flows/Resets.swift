// Resets: tells the client and the server of a TCP flow that it is gone, with tickle ACKs (`Tickler`). Their answers find no
// conntrack entry and no socket, so this kernel resets both.

import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import Proxy

struct Resets {
    /// Each tickle is repeated once, against packet loss. Linux answers at most one in 500 ms.
    private static let pause: Duration = .milliseconds(600)

    private let tickler = BackgroundTask<String?>("tickles", on: ThreadRunner())
    private var waiting: [Flow] = []
    private var repeats: [(flows: [Flow], at: Instant)] = []

    mutating func add(_ flow: KernelFlow) {
        guard !flow.path.isUDP else { return }
        waiting.append(Flow(remote: flow.clientAddress, local: flow.path.front.address))
        waiting.append(Flow(remote: flow.path.back.address, local: flow.sourceAddress))
    }

    /// Call it after the flows' entries have been deleted.
    mutating func send(vips: [SocketAddress], now: Instant) {
        _ = tickler.take()
        guard !tickler.isPending else { return }
        var due = exchange(&waiting, with: [])
        if !due.isEmpty { repeats.append((due, now.advanced(by: Self.pause))) }
        while let first = repeats.first, now >= first.at { due += repeats.removeFirst().flows }
        if !due.isEmpty { tickler.start { [due] in Tickler.tickle(due, from: vips) } }
    }

    /// Sends the waiting tickles once, and waits for that.
    func finish(vips: [SocketAddress]) {
        while tickler.isPending, tickler.take() == nil { usleep(1_000) }
        _ = Tickler.tickle(waiting, from: vips)
    }
}

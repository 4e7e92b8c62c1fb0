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
    private var waiting: [KernelFlow] = []
    private var repeats: [(flows: [KernelFlow], at: Instant)] = []

    mutating func add(_ flow: KernelFlow) {
        if !flow.path.isUDP { waiting.append(flow) }
    }

    /// Call it after the flows' entries have been deleted.
    mutating func send(vips: [SocketAddress], now: Instant) {
        _ = tickler.take()
        guard !tickler.isPending else { return }
        var due = exchange(&waiting, with: [])
        if !due.isEmpty { repeats.append((due, now.advanced(by: Self.pause))) }
        while let first = repeats.first, now >= first.at { due += repeats.removeFirst().flows }
        if !due.isEmpty { tickler.start { [due] in Self.tickle(due, vips: vips) } }
    }

    /// Sends the waiting tickles once, and waits for that.
    func finish(vips: [SocketAddress]) {
        while tickler.isPending, tickler.take() == nil { usleep(1_000) }
        _ = Self.tickle(waiting, vips: vips)
    }

    private static func tickle(_ flows: [KernelFlow], vips: [SocketAddress]) -> String? {
        func atServer(_ flow: KernelFlow) -> Flow { Flow(remote: flow.path.back.address, local: flow.sourceAddress) }
        let atClients = flows.map { Flow(remote: $0.clientAddress, local: $0.path.front.address) }
        let failure = Tickler.tickle(atClients + flows.filter { !$0.keepsSource }.map(atServer), from: vips)
        Tickler.tickle(onBehalfOf: flows.filter(\.keepsSource).map(atServer))
        return failure
    }
}

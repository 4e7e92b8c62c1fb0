// FenceState+Events: the events, effects and timing constants of FenceState.

import Gossip

/// A command line for `ip`.
enum FenceLine: Equatable, Sendable {
    /// Adds a VIP or renews it, for one second.
    case put(vip: Int)
    case remove(vip: Int)
    case clear(FenceStray)
}

/// A VIP's address where it should not be: on another interface or with another prefix length.
struct FenceStray: Equatable, Sendable {
    var vip: Int
    var prefix: Int
    var interface: String

    /// - Parameter vip: the VIP's text, as used in reports.
    func text(of vip: String) -> String { "\(vip.prefix { $0 != "/" })/\(prefix) on \(interface)" }
}

/// A local condition that makes this node unfit to own the VIPs.
struct LocalFault: Equatable, Sendable {
    /// The cause and its remedy.
    var reason: String
    /// Indices of the VIPs that can't be added.
    var impossible: [Int] = []
}

extension FenceState {
    /// The state of one VIP.
    struct Slot: Sendable {
        var text: String
        /// The VIP is in the configuration.
        var isNamed = true
        var present = false
        /// The kernel has confirmed our own add since the current hold began.
        var confirmed = false
        /// The earliest time of the next renewal or retry.
        var dueAt = Instant(nanoseconds: 0)
        var announceAt: Instant?
        var announcements = 0
        /// The address disappeared while it was held.
        var lost = false
        /// Tracks removals by other programs.
        var removals = Removals()
        /// The VIP can't be added; see `LocalFault`.
        var isImpossible = false
        /// A conflict probe for the VIP is in progress.
        var isAwaited = false
        var mayBePut: Bool { isNamed && !isImpossible && !isAwaited }
        /// The address is present although the fence didn't add it.
        var unwanted = false
        /// Why the last command failed. Reported if the next address listing shows that it matters.
        var refusal: String?
    }

    struct Sent: Sendable {
        let id: UInt64
        let line: FenceLine
        let at: Instant
    }

    enum Leaving: Sendable { case closed, bye }

    enum Event: Equatable, Sendable {
        case tick
        /// - Parameter order: the increasing sequence number of this hold or drop.
        case hold(until: Instant, term: UInt64, order: UInt64)
        case drop(order: UInt64)
        /// Stop answering ARP and NDP, but keep the addresses and accept their packets.
        case yield(order: UInt64)
        case forward(to: FlowRoute?)
        /// The main process is gone.
        case closed
        case bye
        /// The kernel reported that a VIP was added or renewed.
        case appeared(vip: Int)
        case vanished(vip: Int)
        case strayAppeared(FenceStray)
        case strayVanished(FenceStray)
        /// The result of `listAddresses`: the addresses that exist now.
        case listed(present: [Bool], strays: [FenceStray])
        /// Kernel notifications were lost.
        case overrun
        /// `ip` refused a line; all lines before it are done.
        case refused(line: UInt64, reason: String)
        /// FenceProcess didn't write the command, because its deadline had passed.
        case withheld(line: UInt64)
        /// `ip` ended or could not be started.
        case toolEnded(reason: String)
        /// A condition that `ip` can't fix keeps clients from a VIP; nil when it has cleared.
        case obstructed(LocalFault?)
        /// These VIPs are being probed for conflicts, and must not be added meanwhile.
        case inquiring([Int])
        /// The configured VIPs or their interfaces changed.
        case named([Naming])
        /// The MAC address of a VIP's interface changed.
        case hardwareChanged(vip: Int)
        /// Repeat the announcement of these VIPs now, if they are owned.
        case announce(vips: [Int])
        case gate(GateState.Event)
    }

    enum Effect: Equatable, Sendable {
        case gate(GateState.Effect)
        case startTool
        case stopTool
        /// - Parameters:
        ///   - id: identifies the command in `refused` and `withheld`.
        ///   - before: the deadline for writing the command; nil if there is none.
        case write(FenceLine, id: UInt64, before: Instant?)
        /// List all addresses. The result arrives as `listed`.
        case listAddresses
        /// Set the timer that kills this process; nil disarms it.
        case killAt(Instant?)
        /// - Parameter isSettled: the VIP has been announced for so long that a conflicting reply can't be from a
        ///   former owner.
        case announce(vip: Int, isSettled: Bool = false)
        case report(FenceAnswer)
        /// Close local programs' connections to a VIP, which broke because the VIP left or arrived.
        case endLocalClients(vip: Int, hasLeft: Bool)
        /// These slots are removed, the last one first. Each removal decreases the indices of later VIPs by one.
        case forget(vips: [Int])
        /// Tell the peers that the lease is released.
        case release
        case exit
    }

    enum Timing {
        static let renewal: Duration = .milliseconds(300)
        /// Behind an open gate a renewal waits this long for the gate's next one, to share its wake-up.
        static let renewalSlack: Duration = .milliseconds(80)
        /// Releasing starts this long before `until`, so that it is complete by then.
        static let lead: Duration = .milliseconds(3)
        /// The kernel kills this process this long after `until`. So a delayed command can re-add an address no later
        /// than that, for at most 1.25 s, which is within the 1.3 s that a new owner waits (`Timing.addressLifetime`).
        /// With a gate the value is capped at `lineGrace`, because an announcement that is about to be sent bypasses
        /// the gate.
        static let killGrace: Duration = .milliseconds(30)
        /// Timeouts after which `ip` counts as stuck. On a slow machine the timeout grows to three times the recent
        /// response time, but stays below the lifetime that the address has left when it is renewed.
        static let stuckHolding: Duration = .milliseconds(50)
        static let stuckRelinquishing: Duration = .milliseconds(10)
        static let stuckMax: Duration = .milliseconds(400)
        /// Backoff between two attempts for the same VIP.
        static let retry: Duration = .milliseconds(20)
        static let retryMax: Duration = .milliseconds(500)
        /// Delays between the announcements after a VIP appeared. Later ones follow at `announceEvery`.
        static let burst: [Duration] = [.zero, .milliseconds(50), .milliseconds(150), .milliseconds(800)]
        static let announceEvery: Duration = .seconds(10)
        static let releases: [Duration] = [.zero, .milliseconds(30), .milliseconds(70)]
        /// An orphaned fence exits after this time even if it can't remove the addresses. They then expire by
        /// themselves.
        static let leaving: Duration = .seconds(2)
        /// An idle `ip` that has run for this long counts as working again.
        static let provenAfter: Duration = .seconds(1)
    }
}

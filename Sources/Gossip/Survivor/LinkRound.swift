// LinkRound: one attempt to learn from the VIPs' links whether another machine has the VIPs. Pure.
//
// A *link* here is an interface with an address family, and a *claim* is an ARP or NDP packet in which another machine
// uses a VIP's address. Silence counts only if the routers answer the request that goes out with the last probe.
// Otherwise this node may be unplugged, or its fence may be stalled.

/// What the fence must send on the VIPs' links.
public enum LinkOrder: Equatable, Sendable {
    public struct Probe: Equatable, Sendable {
        /// The fence's reports name it.
        public var number: UInt64
        /// Also resolve the links' routers, from this node's own address.
        public var resolvesRouters: Bool
        /// Also probe for an unused address, so that a machine which answers for every address isn't taken for the owner.
        public var isTest: Bool

        public init(number: UInt64, resolvesRouters: Bool, isTest: Bool) {
            self.number = number
            self.resolvesRouters = resolvesRouters
            self.isTest = isTest
        }
    }

    /// Probe for one VIP of each link. This updates no neighbour's cache.
    case probe(Probe)
    /// As owner: announce, and probe for, one VIP of each link.
    case announceOnePerLink
    /// As owner: announce every VIP.
    case announceAll
}

/// What the fence has received on the VIPs' links.
public enum LinkReport: Equatable, Sendable {
    /// Another machine uses a VIP.
    case claim
    /// Every link has had a claim since this probe.
    case allClaimed(probe: UInt64)
    /// On each interface that has a router, one has answered the request of this probe.
    case routersAnswered(probe: UInt64)
}

struct LinkRound: Sendable {
    enum Purpose: Equatable, Sendable {
        /// The leader of this term has the VIPs, so every link must show a claim.
        case test(term: UInt64)
        /// There is no quorum, and any claim shows an owner.
        case search
    }

    enum Result: Equatable, Sendable { case claimed, vacant, inconclusive }

    enum Step: Equatable, Sendable {
        case send(LinkOrder.Probe)
        case end(Result)
    }

    /// A step that is later than this follows a stall, so the answers are out of date.
    private static let delayMax = Duration.milliseconds(100)

    let purpose: Purpose
    private var schedule = AddressProbe()
    /// The number of the last probe, which continues from round to round.
    private(set) var number: UInt64
    private var isClaimed = false
    private var haveRoutersAnswered = false

    init(_ purpose: Purpose, at start: Instant, after number: UInt64) {
        self.purpose = purpose
        self.number = number
        schedule.begin(now: start)
    }

    var deadline: Instant? { schedule.deadline }

    mutating func hear(_ report: LinkReport) {
        guard schedule.hasAsked else { return }
        switch report {
        case .claim: if purpose == .search { isClaimed = true }
        case .allClaimed(let probe): if probe == number { isClaimed = true }
        case .routersAnswered(let probe): if probe == number { haveRoutersAnswered = true }
        }
    }

    mutating func next(now: Instant) -> Step? {
        if isClaimed, purpose != .search { return .end(.claimed) }
        guard let due = schedule.deadline, now >= due else { return nil }
        let isLate = due.duration(to: now) > Self.delayMax
        if isLate, schedule.hasAsked { return .end(.inconclusive) }
        if isLate { schedule.begin(now: now) }
        guard schedule.next(now: now) == .ask else {
            return .end(isClaimed ? .claimed : haveRoutersAnswered ? .vacant : .inconclusive)
        }
        number += 1
        return .send(LinkOrder.Probe(number: number, resolvesRouters: schedule.hasAskedAll, isTest: purpose != .search))
    }
}

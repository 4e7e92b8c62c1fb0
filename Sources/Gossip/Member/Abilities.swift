// Abilities: what a member needs for serving clients, besides its servers. The runtime measures and exchanges them, and
// `Gaps` compares them.

public enum Ability: Comparable, Sendable {
    case ipv4Route, ipv6Route
    /// The router of that default route responds.
    case ipv4NextHop, ipv6NextHop
    /// The kernel sends packets from the VIPs to the destinations of `vip.routes`.
    case vipRoutes
    /// Free local ports for connections to servers.
    case ports
    /// File descriptors and memory for new sockets.
    case sockets
    /// The current release of each published site is on the disk.
    case releases
    /// The host names that hash to this bucket resolve.
    case names(bucket: Int)

    public static let nameBuckets = 48

    /// Sorted.
    static let all: [Ability] =
        [.ipv4Route, .ipv6Route, .ipv4NextHop, .ipv6NextHop, .vipRoutes, .ports, .sockets, .releases]
        + (0..<nameBuckets).map(Ability.names)

    /// The wire format.
    fileprivate var bit: UInt64 {
        switch self {
        case .ipv4Route: 1
        case .ipv6Route: 2
        case .ipv4NextHop: 4
        case .ipv6NextHop: 8
        case .ports: 16
        case .sockets: 32
        case .vipRoutes: 64
        case .releases: 128
        case .names(let bucket): 256 << UInt64(bucket)
        }
    }

    /// How long members may disagree only because they notice a shared fault, or its end, at different times.
    var skew: Duration {
        switch self {
        case .ipv4Route, .ipv6Route, .vipRoutes, .ports, .sockets, .releases: .seconds(3)
        // A silent router is probed every ten seconds.
        case .ipv4NextHop, .ipv6NextHop: .seconds(10)
        // A silent name server is queried at least every eight seconds.
        case .names: .seconds(9)
        }
    }

    /// What a member without this ability suffers from. The member is the subject.
    public var lack: String {
        switch self {
        case .ipv4Route: "has no default route for IPv4"
        case .ipv6Route: "has no default route for IPv6"
        case .ipv4NextHop: "gets no response from its IPv4 router"
        case .ipv6NextHop: "gets no response from its IPv6 router"
        case .vipRoutes: "can't send replies along vip.routes"
        case .ports: "has no local port for connections to servers"
        case .sockets: "is out of file descriptors or memory"
        case .releases: "lacks the current release of a site"
        case .names: "can't resolve host names of servers"
        }
    }
}

/// One member's abilities, as two bit sets. An ability in neither set is unknown, as all are for an older version.
public struct Abilities: Equatable, Sendable {
    public private(set) var present: UInt64
    public private(set) var absent: UInt64

    public init(present: UInt64 = 0, absent: UInt64 = 0) {
        self.present = present
        self.absent = absent
    }

    /// Whether the member has the ability; nil if that is unknown.
    public subscript(ability: Ability) -> Bool? {
        get {
            if absent & ability.bit != 0 { return false }
            return present & ability.bit != 0 ? true : nil
        }
        set {
            present = newValue == true ? present | ability.bit : present & ~ability.bit
            absent = newValue == false ? absent | ability.bit : absent & ~ability.bit
        }
    }
}

// Inspectors: what configuration changes ask of the data plane, the machine and the other nodes' disks. The daemon
// passes in the real ones, and a simulation its own. The calls may block, so only background tasks make them.

package import Gossip
package import NodeAdminAPI
package import NodeConfiguration
package import NodeFence
package import Proxy

package struct Inspectors: Sendable {
    package let dataPlane: any DataPlaneInspector
    package let machine: any MachineInspector
    let histories: any PeerHistories

    package init(dataPlane: any DataPlaneInspector, machine: any MachineInspector, histories: any PeerHistories) {
        (self.dataPlane, self.machine, self.histories) = (dataPlane, machine, histories)
    }
}

extension DataPlane: DataPlaneInspector {}

package protocol DataPlaneInspector: Sendable {
    var workers: Int { get }
    var connectionSlots: Int { get }
    var bans: AddressSet { get }
    var metrics: Metrics { get }
    func trafficSample() -> [SampleEntry]
    func busiestClientShare() -> Double
    func recentRequests(after cursor: RequestCursor?) -> RecentRequests
    func failedRequests(after cursor: RequestCursor?) -> RecentRequests
    /// Doesn't block.
    var failureMark: UInt64 { get }
    func waitingRequests() -> [RecordedRequest]
    func busiest(_ dimension: TopDimension) -> TopList
    func objection(to settings: ProxySettings) -> ProxyError?
}

package protocol MachineInspector: Sendable {
    /// The machine's IP addresses; nil if they are unknown.
    var addresses: [SocketAddress]? { get }
    /// The networks of the machine's addresses, other than the given ones; nil if they are unknown.
    func networks(withoutAddresses excluded: Set<String>) -> [Network]?
    /// Whether a program on this machine, other than the node and its scout, has sent the request.
    func isLocal(_ origin: RequestOrigin, scout: Int32?) -> Bool
    /// Why this machine can't set up the VIPs or bind the node's ports in `fresh`.
    func error(in fresh: Configuration, _ node: NodeSnapshot) -> String?
    /// Why the fence wouldn't start with another `gate` setting.
    func fenceErrors(in fresh: Configuration, on member: MemberID) -> [String]
    /// Probes the network for other machines that have one of these addresses.
    /// - Throws: why this process can't probe the network.
    func conflict(of vips: [FenceAddress], members: [SocketAddress]) throws -> String?
    /// Whether one of these servers accepts a TCP connection.
    func reachesAny(of servers: [SocketAddress]) -> Bool
    /// Throws unless the installed binary can read the data directory, and the configuration file if one is given.
    func checkBinary(file: String?, data: String) throws(PeerRequestError)
}

package protocol PeerHistories: Sendable {
    /// Empty if the peer doesn't have it.
    func content(
        _ hash: String, _ kind: History.Kind, of peer: NodeSnapshot.Peer, _ configuration: Configuration
    ) throws(PeerRequestError) -> [UInt8]
    func files(
        _ paths: [String], of peer: NodeSnapshot.Peer, _ configuration: Configuration
    ) throws(PeerRequestError) -> UsedFiles?
}

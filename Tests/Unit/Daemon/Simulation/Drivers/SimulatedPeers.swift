// SimulatedPeers: requests to other nodes' status ports, and what a configuration change asks of this machine.

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeRollout
@testable import Proxy

final class SimulatedPeers: PeerTransport, PeerHistories, @unchecked Sendable {
    private let process: SimulatedProcess
    private var results: [(call: PeerCall, result: PeerResult)] = []

    init(_ process: SimulatedProcess) { self.process = process }

    func send(_ call: PeerCall) {
        let world = process.world
        let deadline = world.now.advanced(by: .milliseconds(call.timeoutMs))
        var connection: (peer: SimulatedNode, call: SimulatedCall)?
        // TCP retransmits, so a partition only delays a call.
        func advance() -> PeerResult? {
            if world.now >= deadline { return call.unreachable("timed out") }
            guard world.connects(process.id, call.peer.id) else { return nil }
            if let response = connection?.call.response {
                return call.result(status: response.status, body: response.body)
            }
            guard let peer = connection?.peer ?? world.node(call.peer.id), peer.isRunning else {
                return call.unreachable("connection refused")
            }
            connection =
                connection ?? (
                    peer, peer.statusPort.post(.configuration(ChangeRequest(verb: .question, body: call.body)))
                )
            return nil
        }
        func poll() {
            process.schedule(at: world.time(withinMs: 20)) { [self] in
                guard let result = advance() else { return poll() }
                connection?.call.hasDisconnected = true
                results.append((call, result))
                process.handle(.ready(.tasks))
            }
        }
        poll()
    }

    func nextResult() -> (call: PeerCall, result: PeerResult)? { results.isEmpty ? nil : results.removeFirst() }

    func content(_ hash: String, _ kind: History.Kind, of peer: NodeSnapshot.Peer, _ configuration: Configuration)
        throws(PeerRequestError) -> [UInt8]
    {
        let node = try reach(peer)
        return node.view.snapshot(node.drivers.inspectors).contentForPeer(hash, kind)
    }

    func files(_ paths: [String], of peer: NodeSnapshot.Peer, _ configuration: Configuration)
        throws(PeerRequestError) -> UsedFiles?
    {
        let node = try reach(peer)
        let versions = node.view.snapshot(node.drivers.inspectors).versions(of: paths)
        return UsedFiles(revision: node.view.revisions.follower.usedRevision, versions: versions)
    }

    private func reach(_ peer: NodeSnapshot.Peer) throws(PeerRequestError) -> SimulatedNode {
        guard let node = process.world.node(peer.id), node.isRunning, !node.process.isFrozen,
            process.world.connects(process.id, peer.id)
        else { throw PeerRequestError(description: "its status port doesn't respond", isUnreachable: true) }
        return node
    }
}

extension SimulatedDataPlane: DataPlaneInspector {
    func trafficSample() -> [SampleEntry] { [] }
    func busiestClientShare() -> Double { 0 }
    func recentRequests(after cursor: RequestCursor?) -> RecentRequests { RecentRequests() }
    func failedRequests(after cursor: RequestCursor?) -> RecentRequests {
        var recent = RecentRequests()
        recent.requests = Array(failures.dropFirst(Int(cursor?.numbers.first ?? 0)))
        recent.cursor = RequestCursor(run: 1, numbers: [failureMark])
        return recent
    }
    var failureMark: UInt64 { UInt64(failures.count) }
    func waitingRequests() -> [RecordedRequest] { [] }
    func busiest(_ dimension: TopDimension) -> TopList { TopList() }
    func objection(to settings: ProxySettings) -> ProxyError? { applyError.map(ProxyError.init) }
}

extension SimulatedInstallation: MachineInspector {
    var addresses: [SocketAddress]? { nil }

    func networks(withoutAddresses excluded: Set<String>) -> [Network]? { nil }
    func isLocal(_ origin: RequestOrigin, scout: Int32?) -> Bool { origin.hasMachineAddress }
    func error(in fresh: Configuration, _ node: NodeSnapshot) -> String? { nil }
    func fenceErrors(in fresh: Configuration, on member: MemberID) -> [String] { [] }
    func conflict(of vips: [FenceAddress], members: [SocketAddress]) -> String? { nil }
    func reachesAny(of servers: [SocketAddress]) -> Bool { !servers.allSatisfy(isStopped) }
    func checkBinary(file: String?, data: String) throws(PeerRequestError) {}
}

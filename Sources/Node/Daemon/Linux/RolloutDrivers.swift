// RolloutDrivers: the real drivers of configuration changes: HTTP to the other nodes, and this machine's kernel and binary.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeFence
import NodeHTTPClient
import NodeNetlink
import NodeRollout
import NodeSupport
import Proxy

final class HTTPPeerTransport: PeerTransport {
    private let task: BackgroundTask<(call: PeerCall, result: PeerResult)>
    private var refused: ArraySlice<PeerCall> = []

    init(_ tasks: any WorkRunner) { task = BackgroundTask("call", limit: 128, on: tasks) }

    func send(_ call: PeerCall) { if !task.start({ (call, call.post()) }) { refused.append(call) } }

    func nextResult() -> (call: PeerCall, result: PeerResult)? {
        task.take() ?? refused.popFirst().map { ($0, .failure(.busy)) }
    }
}

struct HTTPPeerHistories: PeerHistories {
    func content(
        _ hash: String, _ kind: History.Kind, of peer: NodeSnapshot.Peer, _ configuration: Configuration
    ) throws(PeerRequestError) -> [UInt8] {
        if case .content(let bytes) = try ask(.content(hash, kind), peer, configuration) { bytes } else { [] }
    }

    func files(
        _ paths: [String], of peer: NodeSnapshot.Peer, _ configuration: Configuration
    ) throws(PeerRequestError) -> UsedFiles? {
        if case .files(let used) = try ask(.files(paths), peer, configuration) { used } else { nil }
    }

    private func ask(
        _ request: PeerRequest, _ peer: NodeSnapshot.Peer, _ configuration: Configuration
    ) throws(PeerRequestError) -> PeerResponse {
        let (wallMs, random) = (System.wallMilliseconds(), UInt64.random(in: 0...UInt64.max))
        return try PeerCall(request, to: peer, configuration, wallMs: wallMs, random: random).post().get()
    }
}

extension PeerCall {
    fileprivate func post() -> PeerResult {
        do {
            let response = try HTTPCall.post(
                body, to: ChangeRequest.nodesPath, at: address, usesTLS: usesTLS, timeoutMs: timeoutMs)
            return result(status: response.status, body: response.body)
        } catch { return unreachable("\(error)") }
    }
}

struct LinuxInspector: MachineInspector {
    var addresses: [SocketAddress]? { StartupCheck.machineAddresses() }

    func networks(withoutAddresses excluded: Set<String>) -> [Network]? {
        guard var watch = try? AddressWatch(), let entries = try? watch.listAddresses() else { return nil }
        return entries.filter { !excluded.contains($0.address.host) }.map { Network($0.address, prefix: $0.prefix) }
    }

    func isLocal(_ origin: RequestOrigin, scout: Int32?) -> Bool { AdminClient.isOtherProgram(origin, scout: scout) }

    func error(in fresh: Configuration, _ node: NodeSnapshot) -> String? {
        node.configuration.vipProblem(in: fresh, on: node.me) ?? node.ports.problem(in: fresh)
    }

    func fenceErrors(in fresh: Configuration, on member: MemberID) -> [String] {
        FencePreflight.check(vips: fresh.fenceAddresses(on: member), gate: fresh.gateUse).filter(\.isFatal).map(\.text)
    }

    func conflict(of vips: [FenceAddress], members: [SocketAddress]) throws -> String? {
        try ProposedVIPCheck.conflict(of: vips, members: members)
    }

    func reachesAny(of servers: [SocketAddress]) -> Bool {
        let end = System.deadline(afterMs: 2_000)
        return servers.contains { System.bootNanoseconds() < end && HTTPCall(timeoutMs: 500).canConnect(to: $0) }
    }

    func checkBinary(file: String?, data: String) throws(PeerRequestError) {
        try InstalledBinary.checkRelease()
        if let file { try InstalledBinary.checkSettings(in: file) }
        try InstalledBinary.checkData(in: data)
    }
}

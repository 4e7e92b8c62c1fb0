// RolloutDrivers: the real drivers of configuration changes: HTTP to the other nodes, and this machine's kernel and binary.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeFence
import NodeHTTPClient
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
        let (wallMs, random) = (System.wallMilliseconds(), UInt64.random(in: 0...UInt64.max))
        let call = try PeerCall(.content(hash, kind), to: peer, configuration, wallMs: wallMs, random: random)
        return if case .content(let bytes) = try call.post().get() { bytes } else { [] }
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
        if let file { try InstalledBinary.checkSettings(in: file) }
        try InstalledBinary.checkData(in: data)
    }
}

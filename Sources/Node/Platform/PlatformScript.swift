// PlatformScript: runs the script in `vip.platform`, which queries a cloud API for a VIP's route (`where`) or reassigns
// the VIP to this node (`take`). cluster/docs/clouds.md explains how to write one.

package import NodeConfiguration
package import NodeStatus
import NodeSupport
import Proxy

package struct PlatformScript: Sendable, Equatable {
    package var path: String
    /// `NAME=value`
    package var environment: [String]
    /// The number of VIPs that use this script.
    package var vipCount = 1
    /// The command that starts the script; empty to start it directly.
    package var launcher: [String] = []

    /// Runs the script until it exits, times out, or `isWanted` returns false. Never call it on the control thread. The
    /// first call after an election gets TRIAD_AWAITED=1, because clients are waiting for it.
    package func ask(
        _ call: PlatformRouting.Call, within timeout: Duration, while isWanted: () -> Bool = { true }
    ) -> PlatformRouting.Answer {
        let isAwaited = timeout == PlatformRouting.Limit.firstCheck
        let job = EventJob(
            command: launcher + [path, call.rawValue], timeoutMs: timeout.wholeMilliseconds,
            environment: environment + (isAwaited ? ["TRIAD_AWAITED=1"] : []), isQuestion: true)
        switch job.run(while: isWanted) {
        case .failed(let why): return .refused(launcher.first.map { why.replacing($0, with: path) } ?? why)
        case .killed: return .refused("\(path) \(call.rawValue) took longer than \(Quantity.text(timeout))")
        case .done where call == .take: return .accepted
        case .done(let words):
            return Self.parseDestination(words)
                ?? .refused(
                    "\(path) where printed \"\(words)\"; expected here, elsewhere NAME or nowhere")
        }
    }

    /// Parses the output of `where`: `here`, `elsewhere NAME` or `nowhere`. Text after `here` or `nowhere` is a remark
    /// for the operator.
    static func parseDestination(_ text: String) -> PlatformRouting.Answer? {
        let word = text.prefix { $0 != " " }
        let rest = String(text.dropFirst(word.count).trimmed)
        return switch word {
        case "here": .leads(.here, remark: rest)
        case "elsewhere": .leads(.elsewhere(rest), remark: "")
        case "nowhere": .leads(.nowhere, remark: rest)
        default: nil
        }
    }
}

extension Configuration {
    /// Whether any VIP is routed by a cloud platform.
    package var hasPlatform: Bool { vips.contains { $0.platform != nil } }

    /// The script for each VIP; nil for a VIP that moves by ARP alone.
    /// - Parameters:
    ///   - node: the index of the node that runs the scripts; nil if this machine isn't a node.
    ///   - inherited: this process's own environment.
    package func platformPrograms(on node: Int?, inherited: [String]) -> [PlatformScript?] {
        // Don't pass the node's keys and tokens to the script.
        let others = inherited.filter { !$0.hasPrefix("TRIAD_") }
        return vips.map { vip -> PlatformScript? in
            guard let path = vip.platform else { return nil }
            let me = node.map { nodes[$0] }
            let interface = node.map { self.interface(of: vip, on: $0) } ?? vip.interface
            let owners = nodes.filter { !$0.votesOnly }.map(\.address)
            let own = [
                "TRIAD_VIP=\(vip.host)", "TRIAD_INTERFACE=\(interface)", "TRIAD_NODE=\(me?.id ?? "")",
                "TRIAD_ADDRESS=\(me?.address ?? "")", "TRIAD_ADDRESSES=\(owners.joined(separator: " "))",
                "TRIAD_CLUSTER=\(cluster)", "TRIAD_CREDENTIALS=\(credentials(of: path))",
            ]
            return PlatformScript(path: path, environment: others + own, vipCount: vips.count { $0.platform == path })
        }
    }
}

extension AddressDestination {
    package func report(sinceSeconds: Double? = nil, problem: String? = nil) -> StatusReport.VIP.Platform {
        switch self {
        case .here: .init(leads: .here, sinceSeconds: sinceSeconds, problem: problem)
        case .elsewhere(let name):
            .init(leads: .elsewhere, name: name.isEmpty ? nil : name, sinceSeconds: sinceSeconds, problem: problem)
        case .nowhere: .init(leads: .nowhere, sinceSeconds: sinceSeconds, problem: problem)
        }
    }
}

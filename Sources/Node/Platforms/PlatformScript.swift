// PlatformScript: the program that asks a platform, for one VIP, where it leads that, and has it lead the VIP to this node
// (`vip.platform`). How to write one: cluster/CLOUDS.md.

import NodeBase
import NodeConfiguration
import Proxy

struct PlatformScript: Sendable, Equatable {
    var path: String
    /// `NAME=value`
    var environment: [String]

    /// Runs it until it ends, its time is over, or nobody wants to know any more; any thread but the control thread. After an election, when
    /// clients wait for the answer, it finds TRIAD_AWAITED=1.
    func ask(
        _ call: AddressCourse.Call, within patience: Duration, while isWanted: () -> Bool = { true }
    ) -> AddressCourse.Answer {
        let isAwaited = patience == AddressCourse.Limit.firstLook
        let job = EventJob(
            command: [path, call.rawValue], timeoutMs: patience.wholeMilliseconds,
            environment: environment + (isAwaited ? ["TRIAD_AWAITED=1"] : []), isQuestion: true)
        switch job.run(while: isWanted) {
        case .failed(let why): return .refused(why)
        case .killed: return .refused("\(path) \(call.rawValue) took longer than \(Quantity.text(patience))")
        case .done where call == .take: return .accepted
        case .done(let words):
            return Self.place(words)
                ?? .refused(
                    "\(path) where printed \"\(words)\"; expected here, elsewhere NAME or nowhere")
        }
    }

    /// What `where` prints: `here`, `elsewhere NAME` or `nowhere`. What follows `here` and `nowhere` is for people.
    static func place(_ text: String) -> AddressCourse.Answer? {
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
    /// A platform leads a VIP to its owner.
    var hasPlatform: Bool { vips.contains { $0.platform != nil } }

    /// The programs by VIP; nil where ARP moves it.
    /// - Parameters:
    ///   - node: the one that runs them; nil: this machine is none.
    ///   - inherited: this process's own environment.
    func platformPrograms(on node: Int?, inherited: [String]) -> [PlatformScript?] {
        // The keys and tokens of the node are nobody else's.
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
            return PlatformScript(path: path, environment: others + own)
        }
    }
}

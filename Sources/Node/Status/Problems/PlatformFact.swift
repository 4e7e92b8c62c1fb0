// PlatformFact: problems with a VIP that a cloud platform must route to its owner.

import NodeSupport

package struct PlatformFact: Fact {
    /// Platforms take a few seconds to move an address. That isn't reported as a problem.
    private static let moveSecondsMax = 10.0

    /// The address without its prefix length.
    var vip: String
    /// This node.
    var node: String
    /// Where the platform routes the VIP; nil if this node doesn't hold it.
    package var platform: StatusReport.VIP.Platform?
    /// Why the platform couldn't route the VIP to this node, which is a standby.
    var failureReason: String?

    package let isOwn = true

    package init(vip: String, node: String, platform: StatusReport.VIP.Platform?, failureReason: String? = nil) {
        self.vip = vip
        self.node = node
        self.platform = platform
        self.failureReason = failureReason
    }

    package func isRoutedHere(forSeconds seconds: Double) -> Bool {
        platform.map { $0.leads == .here && ($0.sinceSeconds ?? 0) >= seconds } ?? false
    }

    package var problems: [Problem] {
        guard let platform else {
            guard let failureReason else { return [] }
            let why = ": \(failureReason); test it with `triad check --platform FILE`"
            return [
                Problem(
                    .warning, .platformUnready, node: Problem.thisNode, of: vip,
                    marked: "the platform wouldn't be able to route \(vip) to this node\(scriptOutput: why)")
            ]
        }
        if platform.leads == .here {
            guard let problem = platform.problem else { return [] }
            let text: MarkedText = "the next move of \(vip) may fail\(scriptOutput: ": \(problem)")"
            return [Problem(.warning, .platformUnready, of: vip, marked: text)]
        }
        guard platform.problem != nil || (platform.sinceSeconds ?? 0) > Self.moveSecondsMax else { return [] }
        let isKnown = platform.leads != .unknown
        let destination =
            isKnown
            ? "the platform routes it \(platform.destinationText)" : "the platform hasn't reported where it routes it"
        let what = "clients \(isKnown ? "don't" : "may not") reach \(vip): \(node) owns it, but \(destination)"
        let outlook = "; the node keeps retrying"
        guard let problem = platform.problem else { return [Problem(.outage, .vipMisrouted, of: vip, what + outlook)] }
        return [Problem(.outage, .vipMisrouted, of: vip, marked: "\(what)\(scriptOutput: " (\(problem))\(outlook)")")]
    }
}

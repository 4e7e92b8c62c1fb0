// VersionSupport: which nodes lack a wire version, and which run a release that this one can't work beside.

import Gossip
import NodeStatus
import NodeSupport

extension NodeView {
    /// Whether a member keeps the cluster from using a wire version.
    func lacks(wireVersion: Int, _ member: MemberID) -> Bool {
        core.wireVersion(of: member) ?? WireVersion.oldest < wireVersion
    }

    /// A build without its history has no release number, so there only the wire version tells.
    var unsupportedMembers: [MemberID] {
        otherMembers.filter { member in
            guard let row = freshMetrics(of: member) else { return false }
            return Version.isUnsupported(row[.version]) || lacks(wireVersion: WireVersion.oldest, member)
        }
    }
}

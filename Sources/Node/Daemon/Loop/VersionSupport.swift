// VersionSupport: whether all nodes support a wire version, and which of them don't.

import Gossip
import NodeStatus

struct VersionSupport {
    /// The members that keep the cluster from using the version, whether they are older or unknown.
    let lacking: [MemberID]
    /// The other members that have reported an earlier version.
    let older: [MemberID]

    /// The members that haven't reported their exact version. One that has just started does so within a second.
    var unknown: [MemberID] { lacking.filter { !older.contains($0) } }
}

extension NodeView {
    func support(for version: Int) -> VersionSupport {
        VersionSupport(
            lacking: core.wireVersion >= version ? [] : members.filter { !isKnown($0, toSupport: version) },
            older: otherMembers.filter { isKnown($0, toPrecede: version) })
    }

    func isKnown(_ member: MemberID, toSupport version: Int) -> Bool {
        guard let own = core.wireVersion(of: member) else { return false }
        return own >= version
    }

    /// Until the first metrics of a node's run arrive, the core only assumes its version.
    private func isKnown(_ member: MemberID, toPrecede version: Int) -> Bool {
        guard let own = core.wireVersion(of: member) else { return false }
        return own < version && metrics(of: member)?[.wireVersion] == UInt64(own)
    }
}

// DiskFact: disks that can't store votes and changes, and the effect on the cluster. NodeFact reports why this node's
// own disk fails.

package struct DiskFact: Fact {
    /// This node's data directory.
    var data: String
    /// There is too little free space to reserve room for writes on a full disk.
    package var lacksRoom: Bool
    /// Other nodes that can't write.
    package var others: [String]
    /// Names the failing disks when too few work for a change or an election.
    package var standstill: String?

    package init(data: String, lacksRoom: Bool = false, others: [String] = [], standstill: String? = nil) {
        self.data = data
        self.lacksRoom = lacksRoom
        self.others = others
        self.standstill = standstill
    }

    package var shared: [Problem] { DiskFact(data: data, lacksRoom: lacksRoom).problems }

    package var problems: [Problem] {
        var problems: [Problem] = []
        if let standstill {
            problems.append(
                Problem(
                    .warning, .changesBlocked,
                    "changes and elections are blocked: \(standstill); clients are still served, but if the owner of the VIP "
                        + "fails, no other node can take over"))
        }
        problems += others.map {
            Problem(
                .warning, .stateUnwritable, node: $0,
                "node \($0) can't write its state: it can't vote until it can write again; see its own status for the cause"
            )
        }
        if lacksRoom {
            problems.append(
                Problem(
                    .warning, .diskNearlyFull,
                    "the disk of \(data) is nearly full: no space can be reserved for votes and changes; free some space, or this "
                        + "node may be unable to take part in elections"))
        }
        return problems
    }
}

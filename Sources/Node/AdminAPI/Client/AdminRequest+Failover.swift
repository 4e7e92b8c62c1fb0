// AdminRequest+Failover: which requests a client may take to another node.

extension AdminRequest {
    /// The request acts on the node that receives it.
    package var addressesOneNode: Bool {
        switch self {
        case .reload, .retry, .forceLeader: true
        case .configuration(let change): change.verb == .forget
        default: false
        }
    }

    /// The request may be sent again although a node may have carried it out: it only reads, or the cluster recognizes it.
    var isRepeatable: Bool {
        switch self {
        case .deploy, .evacuate, .restore, .docker, .publish, .search: true
        case .configuration(let change): [.plan, .show, .explain].contains(change.verb)
        case .setAdmin, .setWeight, .add, .remove, .handover, .reload, .forceLeader, .certificate, .bans,
            .forgetContainers, .retry:
            false
        }
    }
}

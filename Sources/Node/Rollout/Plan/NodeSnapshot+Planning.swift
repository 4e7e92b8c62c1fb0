// NodeSnapshot+Planning: the plan of a proposal, from the nodes' traffic samples and their findings about its files.

package import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    /// A rollback and a change with `--at-once` have a plan only if they lack consent for a critical change.
    package func criticalPlan(
        _ order: ChangeOrder, _ proposal: Proposal, _ findings: [String: Examination], _ log: RevisionLog,
        _ table: BackendTable, owner: String?
    ) throws -> Plan? {
        let undoesLatestRevision = order.isRollback && proposal.rollbackTarget == log.previous?.number
        if order.acceptsPlan || undoesLatestRevision { return nil }
        return try plan(order, proposal, findings, [:], table, owner: owner).criticalPart
    }

    /// Runs the traffic samples of all nodes that examined the proposal through both configurations.
    /// - Parameter owner: the node that has the VIP.
    package func plan(
        _ order: ChangeOrder, _ proposal: Proposal, _ findings: [String: Examination],
        _ responses: [String: PeerResult], _ table: BackendTable, owner: String?
    ) throws -> Plan {
        var samples: [TrafficSample] = []
        var missing: [String] = []
        for (node, response) in responses.sorted(by: { $0.key < $1.key }) {
            switch response {
            case .success(.sample(let sample)): samples.append(sample)
            case .success: break
            case .failure(let problem): missing.append("the traffic of \(node) is missing from this plan: \(problem)")
            }
        }
        var served = configuration
        if let owner, let examination = findings[owner] {
            do { served = try servedConfiguration(on: owner, examination) } catch {
                missing.append(
                    "this plan starts from the configuration of \(id), not from that of \(owner): \(error)".printable)
            }
        }
        let (old, unknown) = Self.baseline(served, on: id, findings) { replacedFiles(on: $0, $1) ?? [] }
        let text = try content(proposal.text, .text, from: proposal.coordinator)
        let new = try load(text, proposal)
        let byFiles =
            order.isRollback
            ? try changes(byRestoredFiles: proposal, findings, in: new) : changes(bySentFiles: order, findings, in: new)
        var plan = Plan(
            from: old, to: new, samples: samples, table: table,
            replacedFiles: Set(findings.values.flatMap(\.changedFiles)).sorted(),
            fileChanges: unknown.map {
                let text = "file \($0.printable) differs on other nodes, and can't be compared"
                return Plan.Change(text, can: Impact.altersGuard)
            } + Self.edits(findings) + byFiles)
        plan.notes += missing
        // On a node that uses another configuration, the change does more than this plan shows.
        if !missing.isEmpty || findings.values.contains(where: { $0.running != running }) {
            plan.onlyAddsUnusedSites = false
        }
        let regressions = configuration.certificateRegressions(in: new, now: Int(wallMs / 1_000))
        plan.warnings += regressions.filter { $0.kind == .older }.map(\.text.printable)
        plan.warnings += warnings(ofVIPsIn: new, replacing: old)
        return plan
    }

    /// The owner's configuration if only this node has reloaded a manual edit, and otherwise this node's. Before the first
    /// revision, the owner's configuration counts as the agreed one.
    private func servedConfiguration(on owner: String, _ found: Examination) throws -> Configuration {
        let agreed = log?.last?.text ?? found.running
        guard found.running != running, found.running == agreed else { return configuration }
        let isInFindings = History.hash(found.ownText) == agreed
        let text = isInFindings ? found.ownText : try content(agreed, .text, from: owner)
        return try FileChanges().preview(text, inPlaceOf: configuration)
    }

    /// The new VIPs that no client can reach without a route. A witness may be in another network.
    private func warnings(ofVIPsIn new: Configuration, replacing old: Configuration) -> [String] {
        let known = Set(old.vips.map(\.host))
        let added = new.vips.filter { !known.contains($0.host) && !$0.isRouted && $0.platform == nil }
        guard !added.isEmpty, configuration.witness == nil,
            let own = inspectors.machine.networks(withoutAddresses: known)
        else { return [] }
        // Clients reach the subnet of a VIP that stays in use, even if no node has an address there.
        let networks =
            own
            + new.vips.filter { known.contains($0.host) && !$0.isRouted }.compactMap { vip in
                SocketAddress(address: vip.host, port: 0).map { Network($0, prefix: vip.prefix) }
            }
        return added.compactMap { vip in
            guard let address = SocketAddress(address: vip.host, port: 0),
                !networks.contains(where: { $0.contains(address) })
            else { return nil }
            return
                "vip: no network of \(id) contains \(vip.host), so clients can't reach it unless a router forwards it "
                + "to the nodes; otherwise choose an unused address in the nodes' network"
        }
    }

    /// The configuration in use, with the other nodes' version of each list of addresses or users that was edited in
    /// place here. This node may use the edit already, and would find no difference.
    /// - Parameter replacedFiles: fetches a node's version of the files that the change would replace.
    /// - Returns: also the lists whose other version is unavailable or invalid.
    static func baseline(
        _ used: Configuration, on node: String, _ findings: [String: Examination],
        _ replacedFiles: (String, Examination) -> [CarriedFile]
    ) -> (Configuration, unknown: [String]) {
        let home = Disk.absolute(NodeFile(used).folder)
        let lists = used.source.namedFiles.filter { $0.kind == .confidential }
        let edited = Set(lists.compactMap { Disk.relative($0.path, to: home) })
            .intersection(findings.values.flatMap(\.changedFiles))
            .subtracting(findings[node]?.changedFiles ?? [])
        if edited.isEmpty { return (used, []) }
        let versions = findings.sorted { $0.key < $1.key }.flatMap { replacedFiles($0, $1) }
        let former = FileChanges(
            before: CarriedFiles([]), after: CarriedFiles(versions.filter { edited.contains($0.path) }))
        guard let old = try? former.preview(used.source.text, inPlaceOf: used) else { return (used, edited.sorted()) }
        return (old, edited.subtracting(former.paths).sorted())
    }

    /// The present version of the files that the change would replace on a node; nil if it doesn't tell.
    func replacedFiles(on node: String, _ found: Examination) -> [CarriedFile]? {
        guard History.isHash(found.replacedFiles), let bytes = try? content(found.replacedFiles, .files, from: node)
        else { return nil }
        return CarriedFiles(bytes)?.files
    }

    private static func edits(_ findings: [String: Examination]) -> [Plan.Change] {
        Set(findings.values.flatMap(\.warnings)).sorted { $0.text < $1.text }.compactMap { warning -> Plan.Change? in
            guard case .edit(let locksOut) = warning.kind else { return nil }
            let nodes = findings.filter { $0.value.warnings.contains(warning) }.keys.sorted()
            let text = "on \(nodes.listed), \(warning.text)"
            return locksOut ? Plan.Change(text, can: Impact.locksOut) : Plan.Change(kind: .fileReplaced, text: text)
        }
    }
}

extension FileChanges {
    /// Loads `text` with these changes, and with the certificates and containers that the cluster has added to `used`.
    fileprivate func preview(_ text: [UInt8], inPlaceOf used: Configuration) throws -> Configuration {
        var loaded = try preview(text, of: NodeFile(used)) { try $0.get() }
        loaded.agreedCertificates = used.agreedCertificates
        loaded.discover(from: used.discovery.source)
        return loaded
    }
}

// EditedFile: a file that a starting node finds in place of its last good configuration, and that no reload has judged.
//
// A node can check servers only once it runs. So if a reload would check this file's servers, the node starts with its last
// good configuration, and `Reload` loads the file after those checks. This reads files: never on the control thread.

import Glibc
package import Gossip
package import NodeConfiguration
import NodeSupport
import Proxy

package enum EditedFile {
    /// The node starts with the file, which ends these `maint` and `drain` states.
    case accepted(ending: [ActiveServer])
    /// The node starts with `interim`, until the file passes the preview.
    case deferred(Configuration, interim: Configuration, ServerPreview)

    /// nil if the file is unchanged, or if no command has changed a server.
    /// - Parameters:
    ///   - table: as stored, with the health from before the start. After a power loss, no server may be up yet.
    ///   - keys: those that open the table's documents.
    package init?(_ file: Configuration, node: String, _ table: BackendTable, keys: [[UInt8]]) {
        let hasCommands = table.records.contains { $0.hasOverride || $0.hasOrders }
        guard hasCommands || !table.deploys.all.isEmpty || !table.evacuations.isEmpty else { return nil }
        let stored = NodeFile(file)
        let record = stored.record(of: node)
        guard record.running != file.source.hash, let former = stored.lastGood(record) else { return nil }

        let preview = ServerPreview(from: former, to: file, table, label: "start", scope: .overridden)
        let isHarmless = preview.isChecked && preview.harms.isEmpty
        // A revision was judged before the cluster agreed on it.
        let isRevision = RevisionLog(table.documents[RevisionLog.document], keys: keys)?.ends(with: file) == true
        if isHarmless || isRevision || file.witness != nil || former.hasLostPort(absentFrom: file) {
            let servers = ServerList(configuration: file, table: table)
            self = .accepted(ending: servers.endedStates(since: ServerList(configuration: former, table: table)))
        } else {
            self = .deferred(file, interim: former.withStartupKeys(of: file), preview)
        }
    }
}

extension Configuration {
    /// Takes the keys that a later reload couldn't apply, and those that the node needs to reach its peers.
    fileprivate func withStartupKeys(of file: Configuration) -> Configuration {
        var former = self
        former.keepAgreed(of: file)
        former.gossip = file.gossip
        former.limits = file.limits
        var interim = file
        interim.adopt(former, connectionsMax: file.limits.connectionsMax)
        interim.adoptDigests(of: former, without: [.cluster, .nodes, .vip, .gossip, .limits])
        return interim
    }

    /// Another program has taken a port that the file gave up, so the node couldn't start with this configuration.
    fileprivate func hasLostPort(absentFrom file: Configuration) -> Bool {
        let kept = Set(file.frontends.map(\.endpoint))
        return frontends.filter { !$0.isForwardedByKernel && !kept.contains($0.endpoint) }.contains { frontend in
            let address = SocketAddress(address: frontend.address ?? "0.0.0.0", port: frontend.port)
            return address.flatMap { OwnPorts.refusal(SOCK_STREAM, at: $0) } != nil
        }
    }
}

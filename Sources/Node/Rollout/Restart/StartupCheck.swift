// StartupCheck: problems of a configuration that a reload accepts, and that would show only at the next restart or when a script is
// needed. It inspects this machine and changes nothing. Never on the control thread.

import Glibc
import Gossip
import NodeCertificates
package import NodeConfiguration
import NodeFence
import NodeNetlink
import NodeSupport
package import Proxy

package struct StartupCheck {
    struct Finding: Equatable {
        var text: String
        /// The node wouldn't start at all.
        var isFatal = false
    }

    let node: String
    /// The machine's IP addresses; nil if the kernel doesn't tell them.
    var addresses = Self.machineAddresses()

    /// Only problems that the change introduces: an existing one must not block an unrelated change.
    func problems(of fresh: Configuration, with files: FileChanges, replacing used: Configuration) -> [Finding] {
        guard let index = fresh.index(of: node) else {
            // A configuration may remove this node, but another id at its address is a typo.
            let own = used.nodes.first { $0.id == node }?.gossipAddress
            return fresh.nodes.filter { $0.gossipAddress == own }.map {
                let text = "nodes: \($0.address) is the address of \(node), which couldn't restart with the id \($0.id)"
                return Finding(text: text, isFatal: true)
            }
        }
        let known = used.index(of: node).map { problems(of: used, at: $0, FileChanges()) } ?? []
        var added = problems(of: fresh, at: index, files).filter { !known.contains($0) }
        if let dns = fresh.acme.dns, dns != used.acme.dns, !fresh.nodes[index].votesOnly,
            let problem = Lexicon.problem(with: dns)
        {
            added.append(Finding(text: "acme.dns: \(problem)"))
        }
        return added
    }

    /// Why the node wouldn't start with this configuration; nil if it would.
    func error(in configuration: Configuration) -> String? {
        guard let index = configuration.index(of: node) else {
            return "nodes: \(configuration.file) doesn't list \(node)"
        }
        return problems(of: configuration, at: index, FileChanges()).first(where: \.isFatal)?.text
    }

    /// New frontend addresses that no client could reach. The node starts with them, and another machine may have them on purpose.
    func warnings(of fresh: Configuration, replacing used: Configuration) -> [String] {
        let known = Set(fresh.vips.map(\.host) + fresh.nodes.map(\.address) + used.frontends.compactMap(\.address))
        return fresh.frontends.compactMap { frontend in
            guard let host = frontend.address, !known.contains(host), !has(host) else { return nil }
            return "frontend \(frontend.name) listens on \(host), which is neither a VIP nor an address of the machine"
        }
    }

    private func problems(of configuration: Configuration, at index: Int, _ files: FileChanges) -> [Finding] {
        let own = configuration.nodes[index]
        var fatal: [String] = []
        for (key, host) in [("nodes", own.address), ("status.address", configuration.status.address)] {
            guard let host, !has(host) else { continue }
            fatal.append("\(key): \(node) doesn't have the address \(host); correct it, or add it to the machine first")
        }
        if let problem = FileAccess(.store, configuration.data).problem { fatal.append("data: \(problem)") }
        var others = configuration.statusAddressProblem(of: own).map { ["status.address: \($0)"] } ?? []
        for file in configuration.source.namedFiles where [.log, .command].contains(file.kind) {
            guard let access = FileAccess(file), !own.votesOnly || !file.isForOwners else { continue }
            let change = Disk.relative(file.path, to: Disk.parent(of: configuration.file)).flatMap { files.byPath[$0] }
            let problem =
                if let change, access.use == .run {
                    Self.reasonAgainstRunning(change).map { "can't run \(file.path.printable): \($0)" }
                } else { access.problem }
            // Without its indices, the key is the same in both configurations.
            if let problem { others.append("\(file.key.filter { $0.isLetter || $0 == "." }): \(problem)") }
        }
        return fatal.map { Finding(text: $0, isFatal: true) } + others.map { Finding(text: $0) }
    }

    private func has(_ host: String) -> Bool {
        guard let addresses, let address = SocketAddress(address: host, port: 0) else { return true }
        let isAlwaysLocal = address.hostBytes.allSatisfy { $0 == 0 } || address.isLoopback && !address.isIPv6
        return isAlwaysLocal || addresses.contains { $0.hasSameHost(as: address) }
    }

    // WHY not a trial bind: with `ip_nonlocal_bind`, which is common on load balancers, it succeeds for any address.
    package static func machineAddresses() -> [SocketAddress]? {
        guard var watch = try? AddressWatch() else { return nil }
        return (try? watch.listAddresses())?.map(\.address)
    }

    /// - Parameter change: what the revision does to the script.
    private static func reasonAgainstRunning(_ change: FileChanges.Change) -> String? {
        guard let file = change.after else { return System.explain(ENOENT) }
        return file.mode & 0o111 == 0 ? FileAccess.notExecutable : FileAccess.interpreterProblem(file.bytes)
    }
}

extension StartupCheck {
    package static func error(_ configuration: Configuration, node: String) -> String? {
        StartupCheck(node: node).error(in: configuration)
    }
}

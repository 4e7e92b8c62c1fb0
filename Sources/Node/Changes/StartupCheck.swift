// StartupCheck: problems of a configuration that a reload accepts, and that would show only at the next restart or when a script is
// needed. It inspects this machine and changes nothing. Never on the control thread.

import Glibc
import Gossip
import NodeBase
import NodeConfiguration
import NodeFence
import Proxy

struct StartupCheck {
    struct Problem: Equatable {
        var text: String
        /// The node wouldn't start at all.
        var isFatal = false
    }

    let node: String
    /// The machine's IP addresses; nil if the kernel doesn't tell them.
    var addresses = Self.machineAddresses()

    /// Only problems that the change introduces: an existing one must not block an unrelated change.
    func problems(of fresh: Configuration, with files: FileChanges, replacing used: Configuration) -> [Problem] {
        guard let place = fresh.index(of: node) else {
            // A configuration may remove this node, but another id at its address is a typo.
            let own = used.nodes.first { $0.id == node }?.gossipAddress
            return fresh.nodes.filter { $0.gossipAddress == own }.map {
                let text = "nodes: \($0.address) is the address of \(node), which couldn't restart with the id \($0.id)"
                return Problem(text: text, isFatal: true)
            }
        }
        let known = used.index(of: node).map { problems(of: used, at: $0, FileChanges()) } ?? []
        var found = problems(of: fresh, at: place, files).filter { !known.contains($0) }
        if fresh.gateUse != used.gateUse {
            found += FencePreflight.check(vips: fresh.fenceAddresses(on: MemberID(place)), gate: fresh.gateUse)
                .filter(\.isFatal).map { Problem(text: $0.text, isFatal: true) }
        }
        return found
    }

    /// New frontend addresses that no client could reach. The node starts with them, and another machine may have them on purpose.
    func warnings(of fresh: Configuration, replacing used: Configuration) -> [String] {
        let known = Set(fresh.vips.map(\.host) + fresh.nodes.map(\.address) + used.frontends.compactMap(\.address))
        return fresh.frontends.compactMap { frontend in
            guard let host = frontend.address, !known.contains(host), !has(host) else { return nil }
            return "frontend \(frontend.name) listens on \(host), which is neither a VIP nor an address of the machine"
        }
    }

    private func problems(of configuration: Configuration, at place: Int, _ files: FileChanges) -> [Problem] {
        let own = configuration.nodes[place]
        var fatal: [String] = []
        for (key, host) in [("nodes", own.address), ("status.address", configuration.status.address)] {
            guard let host, !has(host) else { continue }
            fatal.append("\(key): \(node) doesn't have the address \(host); correct it, or add it to the machine first")
        }
        do { try Self.rehearseOpening(configuration.data, isDirectory: true) } catch {
            fatal.append("data: can't use the directory \(configuration.data): \(error.reason)")
        }
        var others = configuration.statusAddressProblem(of: own).map { ["status.address: \($0)"] } ?? []
        if case .file(let path) = configuration.log.access?.target {
            do { try Self.rehearseOpening(path, isDirectory: false) } catch {
                others.append("log.access.to: can't open \(path): \(error.reason)")
            }
        }
        let platforms = own.votesOnly ? [] : Set(configuration.vips.compactMap(\.platform)).sorted()
        let scripts =
            [
                ("notify.command", configuration.notify?.command.first),
                ("acme.dns.command", configuration.acme.dns?.command.first),
            ]
            + platforms.map { ("vip.platform", $0) }
        for case (let key, let path?) in scripts {
            let change = Disk.relative(path, to: Disk.parent(of: configuration.file)).flatMap { files.byPath[$0] }
            guard let reason = Self.reasonAgainstRunning(path, change) else { continue }
            others.append("\(key): can't run \(path.printable): \(reason)")
        }
        return fatal.map { Problem(text: $0, isFatal: true) } + others.map { Problem(text: $0) }
    }

    private func has(_ host: String) -> Bool {
        guard let addresses, let address = SocketAddress(address: host, port: 0) else { return true }
        let isAlwaysLocal = address.hostBytes.allSatisfy { $0 == 0 } || address.isLoopback && !address.isIPv6
        return isAlwaysLocal || addresses.contains { $0.hasSameHost(as: address) }
    }

    // WHY not a trial bind: with `ip_nonlocal_bind`, which is common on load balancers, it succeeds for any address.
    static func machineAddresses() -> [SocketAddress]? {
        guard var watch = try? AddressWatch() else { return nil }
        return (try? watch.look())?.map(\.address)
    }

    /// Throws unless the node can write to the file or directory, or can create it.
    private static func rehearseOpening(_ path: String, isDirectory: Bool) throws(DiskError) {
        guard let mode = Disk.mode(of: path) else {
            return try Disk().rehearseCreating(in: Disk.parent(of: Disk.target(of: path)))
        }
        if (mode & S_IFMT == S_IFDIR) != isDirectory {
            throw DiskError(call: "open", path: path, code: isDirectory ? ENOTDIR : EISDIR)
        }
        try Disk.requireAccess(path, W_OK)
    }

    /// - Parameter change: what the revision does to the file; nil if it stays as it is.
    private static func reasonAgainstRunning(_ path: String, _ change: FileChanges.Change?) -> String? {
        let notExecutable = "it is not executable; run `chmod +x` on it"
        if let change {
            guard let file = change.after else { return System.explain(ENOENT) }
            return file.mode & 0o111 == 0 ? notExecutable : interpreterProblem(file.bytes)
        }
        do { try Disk.requireAccess(path, X_OK) } catch { return error.code == EACCES ? notExecutable : error.reason }
        if (Disk.mode(of: path) ?? 0) & S_IFMT != S_IFREG { return "it is not a regular file" }
        // A file that is too large to read here is a binary.
        return (try? Disk().read(path, limit: 1 << 20)).flatMap(interpreterProblem)
    }

    /// Why the kernel couldn't start a file with this content; nil if it could.
    private static func interpreterProblem(_ bytes: [UInt8]) -> String? {
        if bytes.prefix(256).contains(0) { return nil }
        guard bytes.starts(with: "#!".utf8) else { return "its first line must name an interpreter, such as #!/bin/sh" }
        let line = bytes.dropFirst(2).prefix(256).prefix { $0 != 10 }
        if line.last == 13 { return "it has Windows line endings; convert it with dos2unix" }
        let words = String(decoding: line, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(String.init)
        let interpreter = words.first ?? ""
        if access(interpreter, X_OK) != 0 { return "its interpreter \(interpreter.printable) is missing" }
        guard interpreter.hasSuffix("/env"), words.count == 2, !words[1].contains("/"), !words[1].hasPrefix("-"),
            Subprocess.find(words[1]) == nil
        else { return nil }
        return "its interpreter \(words[1].printable) is not in the node's PATH"
    }
}

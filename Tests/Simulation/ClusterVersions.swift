// ClusterVersions: a rolling upgrade. Nodes start with an older wire version and may upgrade at any restart. Meanwhile
// they propose commands that older versions can't decode.
//
// Only upgraded nodes get new files. The others accept only peers with the same members and lease. In runs with file
// changes, `repairAll` upgrades those nodes.
//
// A separate generator leaves other runs unchanged.

import Gossip

extension ClusterWorld {
    /// Assigns versions before the nodes start, and reports them periodically.
    func beginMixed() {
        var versions = SplitMix64(state: seed &* 104_729 &+ 5)
        for node in 0..<settings.members where !versions.happens(300) { nodes[node].wireVersion = WireVersion.oldest }
        mixed = versions
        checksVersions = true
        after(.milliseconds(50)) { $0.goOnMixed() }
    }

    /// Randomly upgrades a starting node.
    func upgradePerhaps(_ node: Int) {
        guard mixed != nil, nodes[node].wireVersion < WireVersion.current, mixed?.happens(400) == true else { return }
        upgrade(node)
    }

    /// Whether the node takes membership only from its file.
    func goesByFile(_ node: Int) -> Bool { settings.spares > 0 && nodes[node].wireVersion < WireVersion.members }

    func haveSameTag(_ one: Int, _ other: Int) -> Bool {
        guard let mine = nodes[one].roster, let theirs = nodes[other].roster, mine.isPlain, theirs.isPlain else {
            return false
        }
        return nodes[one].slots == nodes[other].slots && nodes[one].timing == nodes[other].timing
    }

    func upgradeAll() {
        for node in nodes.indices where goesByFile(node) {
            killMain(node)
            upgrade(node)
            start(node)
        }
    }

    private func upgrade(_ node: Int) {
        nodes[node].wireVersion = WireVersion.current
        logEvent("n\(node) is upgraded")
    }

    private func goOnMixed() {
        after(.milliseconds(50)) { $0.goOnMixed() }
        for node in nodes.indices {
            for peer in nodes.indices where peer != node && !isCut(from: peer, to: node) && nodes[peer].member != nil {
                guard let sender = sender(peer, at: node) else { continue }
                step(
                    node, .speaks(sender, boot: nodes[peer].boot, version: nodes[peer].wireVersion))
            }
            let desired = Int(mixed?.below(6) ?? 0)
            let scaling = desired == 0 ? nil : Scaling(desired: desired, reason: "drawn", atMs: 1)
            // A node proposes only commands that its version supports.
            if nodes[node].wireVersion > 1, !isRepaired { step(node, .scale(backend: "api", scaling)) }
            let server = settings.servers[Int(mixed?.below(UInt64(settings.servers.count)) ?? 0)]
            let address = desired == 0 ? nil : "10.0.0.\(desired):80"
            if nodes[node].wireVersion > 2, !isRepaired {
                step(node, .locate([LocatedServer(server, address: address)]))
            }
            if nodes[node].wireVersion > 3, !isRepaired { write(desired, at: node) }
            if nodes[node].wireVersion >= WireVersion.bans, !isRepaired, desired == 1 {
                let change = BanChange(.ban(durationMs: 1_000, note: ""), ["192.0.2.\(node % 2)"], owner: "n\(node)")
                propose(.bans(change), at: node)
            }
        }
    }

    /// Writes, changes or removes a document, as of the revision that the node has.
    private func write(_ number: Int, at node: Int) {
        guard let known = nodes[node].member?.table.documents else { return }
        let revision = known["drawn"]?.revision ?? 0
        var commands = [Command.discard(document: "drawn", revision: revision)]
        if number > 0 {
            let upload = mixed?.next() ?? 0
            let bytes = [UInt8](repeating: UInt8(number), count: number * 400)
            commands =
                DocumentPiece.pieces(of: bytes, name: "drawn", upload: upload).map { .stage($0) }
                + [.publish(document: "drawn", upload: upload, replacing: revision)]
        }
        for command in commands { propose(command, at: node) }
    }

    /// A node must be able to decode every message that it receives. The exception is a membership change during the
    /// upgrade, which doesn't wait for unreachable nodes. Those drop what they can't decode.
    func reads(_ message: Message, at node: Int) -> Bool {
        guard checksVersions, let what = unreadable(message, by: nodes[node].wireVersion) else { return true }
        if !hasNewFile { checks.fail("n\(node) is sent \(what), which it can't read") }
        return false
    }

    private func unreadable(_ message: Message, by version: Int) -> String? {
        let entries: [Entry]
        switch message {
        case .append(let append): entries = append.entries
        case .committed(let committed): entries = committed.entries
        case .offer(let offer): entries = offer.entries
        case .selectionReport, .sessionLease: return version < WireVersion.selections ? "\(message)" : nil
        case .snapshot(let chunk):
            // A table's bytes begin with its version.
            guard chunk.offset == 0, let needed = chunk.bytes.first, needed > version else { return nil }
            return "a snapshot of wire version \(needed)"
        default: return nil
        }
        return entries.first { $0.command.wireVersion > version }.map { "\($0)" }
    }
}

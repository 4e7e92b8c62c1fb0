// ClusterVersions: a rolling upgrade. Nodes start with the oldest supported wire version and may upgrade at any restart.
// Meanwhile they propose commands of many kinds, and no node may be sent one that it can't decode.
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
            if isRepaired { continue }
            let desired = Int(mixed?.below(6) ?? 0)
            step(node, .scale(backend: "api", desired == 0 ? nil : Scaling(desired: desired, reason: "drawn", atMs: 1)))
            let server = settings.servers[Int(mixed?.below(UInt64(settings.servers.count)) ?? 0)]
            step(node, .locate([LocatedServer(server, address: desired == 0 ? nil : "10.0.0.\(desired):80")]))
            write(desired, at: node)
            if desired == 1 {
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

    /// A node must be able to decode every message that it receives.
    func reads(_ message: Message, at node: Int) -> Bool {
        guard checksVersions, let what = unreadable(message, by: nodes[node].wireVersion) else { return true }
        checks.fail("n\(node) is sent \(what), which it can't read")
        return false
    }

    private func unreadable(_ message: Message, by version: Int) -> String? {
        let entries: [Entry]
        switch message {
        case .append(let append): entries = append.entries
        case .committed(let committed): entries = committed.entries
        case .offer(let offer): entries = offer.entries
        case .snapshot(let chunk):
            // A table's bytes begin with its version.
            guard chunk.offset == 0, let needed = chunk.bytes.first, needed > version else { return nil }
            return "a snapshot of wire version \(needed)"
        default: return nil
        }
        return entries.first { $0.command.wireVersion > version }.map { "\($0)" }
    }
}

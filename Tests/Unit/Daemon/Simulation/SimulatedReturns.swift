// SimulatedReturns: operations in which a node returns with an empty disk, with old data, or after the others have gone on
// without it. The node must never pass through the cluster's past.

import Foundation

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeStorage
@testable import NodeSupport

/// What a node has on its disk, apart from the keys and the list, which other tools keep current.
struct SimulatedBackup {
    private static let files = ["triad.json5", "office"]

    private let folder: String
    private let image: StorageImage
    private let journals: [String: [UInt8]]

    init(of node: SimulatedNode) throws {
        let world = node.process.world
        folder = "\(world.folder)/backup-\(world.uniqueID())"
        image = node.storage.image
        journals = node.journals.files
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        for name in Self.files + ["data"] { try Self.copy("\(node.folder)/\(name)", to: "\(folder)/\(name)") }
    }

    func restore(_ node: SimulatedNode, withFiles: Bool) throws {
        node.storage.image = image
        node.journals.files = journals
        try node.replaceData { try Self.copy("\(folder)/data", to: $0) }
        for name in Self.files where withFiles { try Self.copy("\(folder)/\(name)", to: "\(node.folder)/\(name)") }
    }

    /// Keeps the modification time, as backup tools do.
    private static func copy(_ source: String, to target: String) throws {
        try? FileManager.default.removeItem(atPath: target)
        try FileManager.default.copyItem(atPath: source, toPath: target)
        if let ms = Disk.modifiedMs(source) { Disk.setModified(target, ms: ms) }
    }
}

extension SimulatedNode {
    var folder: String { "\(process.world.folder)/\(id)" }

    func read(_ name: String) -> String { (try? String(contentsOfFile: "\(folder)/\(name)", encoding: .utf8)) ?? "" }

    /// The next run starts with an empty data directory.
    func loseDisk() throws {
        kill(withFence: true)
        storage.image = StorageImage()
        journals.files = [:]
        try replaceData { try FileManager.default.createDirectory(atPath: $0, withIntermediateDirectories: true) }
    }

    /// The retired keys stay, because the simulated scout doesn't encrypt the documents again after a rotation.
    fileprivate func replaceData(create: (String) throws -> Void) throws {
        let keyring = StateFile.keyring.path(in: "\(folder)/data")
        let keys = try Disk().read(keyring, limit: 1 << 20)
        try FileManager.default.removeItem(atPath: "\(folder)/data")
        try create("\(folder)/data")
        try Disk().replace(keyring, with: keys)
    }
}

/// The states that a returning node may show: those that it starts with, and then the cluster's.
final class ReturnWatch {
    private let id: String
    /// By file, the content that the node may still get. A file that it has left can't come back.
    private var allowed: [String: [String]] = [:]
    /// By guard, whether the node's proxy has it, and how often that has changed in this run.
    private var guards: [SiteModel.Switch: (isOn: Bool, changes: Int)] = [:]
    private weak var run: SimulatedNode?

    /// - Parameter newer: by file, the content of the last revision if that is newer than the node's.
    init(_ node: SimulatedNode, newer: [String: String]) {
        id = node.id
        for name in ["triad.json5", "office"] { allowed[name] = [node.read(name)] + [newer[name]].compactMap(\.self) }
    }

    func violation(in world: SimulatedWorld) -> String? {
        guard let node = world.node(id), node.isRunning else { return nil }
        if run !== node { guards = [:] }
        run = node
        for (name, versions) in allowed.sorted(by: { $0.key < $1.key }) {
            guard let index = versions.firstIndex(of: node.read(name)) else { return "\(id) has an older \(name)" }
            allowed[name]?.removeFirst(index)
        }
        for (name, client) in SiteModel.Switch.guards {
            let isOn = node.proxyDenies(client)
            let before = guards[name] ?? (isOn, 0)
            guards[name] = (isOn, before.changes + (before.isOn == isOn ? 0 : 1))
            if before.changes > 0, before.isOn != isOn { return "\(id) has passed through an old state of `\(name)`" }
        }
        let old = node.events(.ban) + node.events(.admin) + node.events(.deploy).dropFirst()
        return old.first.map { "\(id) reports an old event: \($0)" }
    }
}

extension DaemonSimulation {
    /// The machine keeps its files, or is a new one that gets them as by `triad join`.
    func loseDisk(isNewMachine: Bool) throws {
        let node = try takeDown()
        try node.loseDisk()
        if isNewMachine { installCurrentFiles(on: node) }
        try bringBack(node, newer: [:])
    }

    /// Restores the data directory, and either the old files or the current ones.
    func restoreBackup() throws {
        let node = try takeDown()
        let withFiles = world.number(below: 2) == 0
        let backup = world.pick(backups[node.id] ?? [])
        try backup.disk.restore(node, withFiles: withFiles)
        if !withFiles { installCurrentFiles(on: node) }
        try bringBack(node, newer: withFiles ? revisedFiles(since: backup.revisionCount) : [:])
    }

    /// The others take several changes while a node is off. Its operator may give it the current files before its start.
    func changeWithoutOneNode() throws {
        let node = try takeDown()
        let revisionCount = model.revisedFiles.count
        absent = node.id
        for _ in 0..<3 {
            let name = world.pick(["apply", "apply", "send file", "reload", "edit file", "ban", "ban", "long log"])
            // An edit gets no earlier time than the revision before it.
            try cluster.run(for: .milliseconds(100))
            try SimulatedOperation.named(name).run(self)
        }
        try cluster.run(for: .seconds(2))
        absent = nil
        let getsFiles = world.number(below: 2) == 0
        if getsFiles { installCurrentFiles(on: node) }
        try bringBack(node, newer: getsFiles ? [:] : revisedFiles(since: revisionCount))
    }

    /// A node misses a file, and in a long absence also more revisions than the log keeps. Its old file may be a fresh copy.
    func sendFileWithoutOneNode(isLong: Bool) throws {
        // A fresh copy of a manual edit would look new.
        try SimulatedOperation.named("send file").run(self)
        let node = try takeDown()
        let revisionCount = model.revisedFiles.count
        absent = node.id
        try SimulatedOperation.named("send file").run(self)
        for _ in 0..<(isLong ? RevisionLog.countMax : 0) { try SimulatedOperation.named("apply").run(self) }
        try cluster.run(for: .seconds(2))
        absent = nil
        if world.number(below: 2) == 0 { node.write("office", node.read("office")) }
        try bringBack(node, newer: revisedFiles(since: revisionCount))
    }

    /// Appends enough entries for a compaction, so that a node that returns gets a snapshot.
    func lengthenLog() throws {
        let server = ServerID(backend: "shop", server: "c")
        func appliedIndex() -> UInt64 { cluster.running.map(\.view.core.appliedIndex).max() ?? 0 }
        let end = appliedIndex() + UInt64(Limits.logEntriesMax)
        try cluster.run(within: .seconds(120), "a long log") {
            // Each proposal is an entry, although it changes nothing.
            for node in cluster.running where node.view.core.proposals.isEmpty {
                for _ in 0..<8 { node.send(.propose(.setAdmin(server, .ready), .nobody)) }
            }
            return appliedIndex() > end
        }
        try cluster.run { cluster.running.allSatisfy(\.view.core.proposals.isEmpty) }
    }

    /// Waits until all nodes can vote, because the data of two nodes must not be lost at once.
    private func takeDown() throws -> SimulatedNode {
        try cluster.run(within: .seconds(60), "three nodes that can vote") {
            cluster.nodes.allSatisfy { $0.view.hasCaughtUp && !$0.view.core.isRecovering }
        }
        // The timeline's latest records reach the peers.
        try cluster.run(for: .seconds(3))
        let node = pickNode()
        expectFailures()
        try stop(node)
        return node
    }

    /// `db` switches to another server while a node is off. That node's scripts must learn the new one, once.
    func switchWithoutOneNode() throws {
        let id = try takeDown().id
        absent = id
        func selected() -> SelectedServer? { present[0].view.table.selections["db"] }
        let former = selected()?.address ?? ""
        if model.on.contains(.serverDown) { try SimulatedOperation.named("failing server").run(self) }
        world.failingServers.insert(former)
        try cluster.run("the switch") { selected()?.address != former && selected()?.isOpen == true }
        world.failingServers.remove(former)
        absent = nil
        try bringBack(cluster[id], newer: [:])
        let events = cluster[id].events(.serverSelected)
        if events != [selected()?.text(backend: "db")] { throw cluster.failure("convergence: \(id) reports \(events)") }
    }

    private func installCurrentFiles(on node: SimulatedNode) {
        node.write("triad.json5", model.text)
        node.write("office", model.office)
    }

    /// The last content that the revisions after the first `count` gave each file.
    private func revisedFiles(since count: Int) -> [String: String] {
        model.revisedFiles.dropFirst(count).reduce(into: [:]) { $0.merge($1) { $1 } }
    }

    private func bringBack(_ node: SimulatedNode, newer: [String: String]) throws {
        let id = node.id
        let ownOffice = node.read("office")
        returning = ReturnWatch(node, newer: newer)
        try cluster.start(id)
        try cluster.run("the return of \(id)") {
            let view = cluster[id].view
            return view.revisions.isSettled && !view.core.isRecovering && !view.reload.isUnderWay
        }
        try cluster.run(for: .seconds(1))
        if let violation = returning?.violation(in: world) { throw cluster.failure("no past: \(violation)") }
        returning = nil
        let hasExpiredFiles = cluster[id].view.revisions.log?.expired.isEmpty == false
        for (name, text) in newer where ![text, name == "office" ? model.office : model.text].contains(node.read(name))
        {
            // An expired revision doesn't count once the other nodes' file has been edited.
            if name == "office", hasExpiredFiles, text != model.office, node.read(name) == ownOffice { continue }
            throw cluster.failure("convergence: \(id) didn't get the \(name) of the revision that it missed")
        }
        // Only the operator can bring the edits that no revision has.
        guard node.read("triad.json5") != model.text || node.read("office") != model.office else { return }
        installCurrentFiles(on: node)
        try command(.reload, on: id)
    }
}

// StoredDataTests: today's readers find all that each release has stored. Tests/Releases/store.py wrote the directories,
// and their `content.txt` from what the release was told or has reported.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeAlerts
@testable import NodeCertificates
@testable import NodeConfiguration
@testable import NodeContainers
@testable import NodeDaemon
@testable import NodeForwarding
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeStorage
@testable import NodeSupport
@testable import Proxy

@Suite struct StoredDataTests {
    @Test(arguments: try Project.text("Tests/Releases/list").split(separator: "\n").filter { $0.first != "#" })
    func theWholeContentIsRead(ofRelease line: Substring) throws {
        let release = line.prefix { $0 != " " }
        let directory = try StoredDirectory(Project.file("Tests/Releases/data/\(release)"))
        for name in try FileManager.default.contentsOfDirectory(atPath: directory.data) { try directory.read(name) }
        let expected = Set(try Project.text("Tests/Releases/data/\(release)/content.txt").components(separatedBy: "\n"))
        let lost = expected.subtracting(directory.lines + [""])
        let unexpected = Set(directory.lines).subtracting(expected)
        #expect(lost.isEmpty && unexpected.isEmpty, "lost: \(lost.sorted())\nunexpected: \(unexpected.sorted())")
    }
}

/// A copy of a release's directory, and the lines of `content.txt` that its readers have produced.
private final class StoredDirectory {
    let data: String
    private(set) var lines: [String] = []
    private let copy = Scratch()
    private let configuration: Configuration
    private let keys: [[UInt8]]
    private let history: History

    init(_ source: String) throws {
        // Git keeps no modes.
        runShell("cp -r '\(source)'/. \(copy.path) && chmod -R go= \(copy.path)")
        data = copy.file("data")
        history = History(data: data)
        configuration = try Configuration.load(copy.file("triad.json5")) { _ in nil }.get()
        let keyring = Keyring()
        if copy.exists("data/keyring") { keyring.remember(configuration.gossip.keys, in: data) }
        keys = keyring.documentKeys(configuration.gossip.keys)
    }

    private func add(_ fields: Any...) {
        lines.append(fields.map { "\($0)" }.joined(separator: " | ").replacing(/[ |]+$/, with: ""))
    }

    private func time(_ ms: Int64) -> String { WallTime.text(ms: ms) }
    private func day(_ ms: Int64) -> Substring { time(ms).prefix(10) }

    private func readLog() throws {
        let (file, notes) = try StorageFile.open(data, identity: "test/n1")
        file.close()
        let state = file.image.state
        #expect(notes.isEmpty && state.votesFromTerm != nil && state.snapshot != nil && !state.entries.isEmpty)
        let table = state.latestTable
        // The digest covers every field of the table.
        add("log", state.term, state.votedFor ?? "", file.image.lastIndex, String(format: "%016lx", table.digest))
        for one in table.records where one.isRemoved { add("removed", one.id) }
        for one in table.records where !one.isRemoved {
            let reason = one.health == .down ? one.reason : ""
            add("server", one.id, one.address ?? "as configured", one.admin, one.weight ?? 1, one.health, reason)
        }
        for one in table.baselines {
            let server = try #require(table.records.first { FileBaseline.key(of: $0.id) == one.key })
            add("baseline", server.id, one.weight)
        }
        for one in table.scalings { add("autoscale", one.backend, one.scaling.desired, one.scaling.reason) }
        for one in table.selections.records { add("selected", one.backend, one.server.name) }
        for one in table.bans.all { add("ban", one.network, one.owner, one.note, one.durationMs) }
        for one in table.evacuations.records { add("evacuation", one.machine, one.phase, one.note) }
        for one in table.deploys.all {
            let plan = one.plan
            add("deploy", plan.backend, one.progress.phase, plan.options.note, plan.addresses(.new).joined())
        }
        for (kind, roster) in ["members": state.roster, "first members": MembersFile.read(in: copy.file("first"))] {
            if let roster { add(kind, roster.voters.map(roster.name).joined(separator: " ")) }
        }
        try read(table.documents)
    }

    private func read(_ documents: DocumentTable) throws {
        let vault = Vault(gossipKeys: keys)
        let agreed = AgreedState(documents.published, vault, former: AgreedState())
        #expect(agreed.unreadable + agreed.problems + documents.unfinished == [])
        for one in agreed.certificates { add("certificate", one.certificate.file, one.certificate.fingerprint) }
        for _ in agreed.accounts { add("account") }
        for one in Inventory(documents.published, vault).containers {
            for (key, value) in one.labels.all { add("container", one.name, key, value) }
        }
        for one in documents.bytes(ofUnfinished: DocumentTable.vips).flatMap({ VIPList(bytes: $0) })?.all ?? [] {
            add("agreed VIP", one.address, one.interface)
        }
        let admissions = documents[Admissions.document].flatMap { vault.open($0) }.flatMap { Admissions($0.bytes) }
        for one in admissions?.entries ?? [] { add("admitted", one.node, one.address) }
        for one in try #require(RevisionLog(documents[RevisionLog.document], keys: keys)).revisions {
            let sections = one.sections.joined(separator: " ")
            add("revision", one.number, time(one.atMs), one.node, one.from, one.note, sections, one.text)
            var reader = ConfigurationReader(file: configuration.file) { _ in nil }
            _ = try reader.read(try #require(history.bytes(one.text, .text))).get()
            for (kind, hash) in ["files": one.files ?? "", "sent": one.sentFiles ?? ""] where !hash.isEmpty {
                let versions = try #require(history.manifest(hash)).versions
                add(kind, one.number, versions.keys.sorted().joined(separator: " "), versions["site.pem"] ?? "")
            }
        }
    }

    private func readHistory() throws {
        for name in Disk.names(in: history.folder) ?? [] where name != "node.json" {
            let hash = String(name.prefix(History.hashLength))
            let isText = name.hasSuffix(".json5")
            let bytes = try #require(history.bytes(hash, isText ? .text : .files), "\(name)")
            if !isText { #expect(CarriedFiles(bytes).map { $0.manifest == history.manifest(hash) } == true) }
        }
        let record = try #require(history.record)
        add("applied", record.node, record.file, record.taken ?? 0, record.running ?? "")
        for (number, stored) in record.fileChanges where !stored.isEmpty {
            let changes = try #require(history.changes(stored))
            let sides = [changes.before, changes.after].map { $0.manifest.versions["site.pem"] ?? "" }
            add("wrote", number, sides[0], sides[1])
        }
    }

    private func records(in name: String) -> [Journal.Record] {
        let content = JournalFormat.decode(copy.bytes("data/\(name)")[...])
        #expect(content.damagedBytes == 0)
        var journal = Journal(.events)
        journal.add(content.records, expiryMs: 0)
        return journal.records
    }

    private func events(in name: String) -> [KeptEvent] {
        let all = records(in: name)
        for record in all where !record.key.hasPrefix("author ") {
            #expect(KeptEvent(record)?.payload.starts(with: record.payload) == true, "\(record.key)")
        }
        return KeptEvent.all(in: all)
    }

    func read(_ name: String) throws {
        let bytes = copy.bytes("data/\(name)")
        switch name {
        // The next start overwrites these without reading them.
        case "lock", "log.new": break
        case "log": try readLog()
        case "history": try readHistory()
        case "keyring": for key in keys.dropFirst() { add("retired key", Data(key).base64EncodedString()) }
        case "vips":
            let owned = OwnedVIPs(directory: data, vips: ["10.80.0.100", "10.80.0.101"], isFirstStart: false)
            if owned.new == [1] { add("owned VIP", "10.80.0.100") }
        case "routed-vips": for vip in ReplyRoutes.vips(in: "\(data)/\(name)") { add("routed VIP", vip.host) }
        case "survivor":
            #expect(SurvivorRecord(bytes).bytes.starts(with: bytes))
            add("survivor", day(SurvivorRecord(bytes).agreedAtMs))
        case "last-run": for one in events(in: name) { add("last run", one.node, one.kind.rawValue, day(one.atMs)) }
        case "events":
            for row in Timeline(events(in: name)).rows() {
                let text = row.kind == .change ? row.text : ""
                add("event", time(row.atMs), row.kind.rawValue, row.backend, row.reason?.rawValue ?? "", text)
            }
        case "failed-requests":
            let archive = FailureArchive(configuration, node: "n1", keys: keys)
            for one in try records(in: name).map({ try #require(archive.request(in: $0)) }) {
                let fields = one.json.drop { $0 != "," }
                add("request", day(one.timeMs), one.client?.host ?? "", one.path, one.status, one.backend, fields)
            }
        case "open-alerts":
            let alerts = SavedAlerts(bytes)
            for one in alerts.open { add("alert", one.key.id.kind.name, one.headline, one.key.isOutage) }
            if let ms = alerts.sentAtMs { add("alert sent", day(ms)) }
        case "last-good-certificates":
            let set = try #require(StoredCertificates(data: data).read())
            for one in set.usable(isServer: true) { add("certificate", one.file, one.fingerprint) }
        case "last-good-lists":
            let list = try AddressFile.read(LastGoodLists(data: data).copy(of: "/srv/n1/blocked"))
            let member = try #require(SocketAddress(address: "198.51.100.7", port: 0))
            add("last good list", list.count, list.contains(member))
        // These two count only during the boot that wrote them, so the copy gets this machine's.
        case "forwarding":
            let boot = try Disk().read("/proc/sys/kernel/random/boot_id", limit: 64)
            copy.write("data/\(name)", boot + bytes.dropFirst("first-boot\n".count))
            for interface in ForwardingSwitch(data: data).opened { add("forwarding", interface.text) }
        case "boot":
            var kernel = ByteWriter()
            kernel.fixed64(MachineBoot(data: copy.path, isAfterCrash: false).number)
            copy.write("data/\(name)", kernel.bytes + bytes.dropFirst(8))
            add("next boot", MachineBoot(data: data, isAfterCrash: false).number)
        default: add("a file without a reader", name)
        }
    }
}

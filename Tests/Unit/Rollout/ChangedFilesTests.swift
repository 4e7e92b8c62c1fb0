// ChangedFilesTests: which files travel with a configuration, what revisions and rollbacks do to a node's files, and which configurations
// a node refuses because it couldn't restart with them. Tests/System/test_apply_files.py covers the same with real nodes.

import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout
@testable import NodeSupport

/// One node's directory and log. Files are given as path and content.
private struct Bench {
    let scratch = Scratch()
    var log = RevisionLog()
    var text = Examples.least.replacing("cluster:", with: #"data: "data", status: { tokenFile: "token" }, cluster:"#)
    var file: NodeFile { NodeFile(scratch.file("triad.json5"), data: scratch.file("data")) }

    init(_ files: [String: String] = [:]) throws {
        _ = try Disk().makeDirectory(scratch.file("data"))
        try Self.files(files.merging(["triad.json5": text, "token": "current-token"]) { $1 }).write(to: scratch.path)
    }

    static func files(_ files: [String: String]) -> CarriedFiles {
        CarriedFiles(files.map { CarriedFile(path: $0, mode: 0o600, bytes: Array($1.utf8)) })
    }

    subscript(path: String) -> String? {
        scratch.exists(path) ? String(decoding: scratch.bytes(path), as: UTF8.self) : nil
    }

    func keep(_ files: [String: String]) throws -> String { try file.history.keep(Self.files(files).bytes, as: .files) }

    mutating func add(_ files: [String: String] = [:], origin: Int = 0, confirmSeconds: Int = 0) throws {
        let hash = try keep(files)
        log.add(
            Revision(
                number: (log.last?.number ?? 0) + 1, text: History.hash([]), files: hash, sentFiles: hash,
                confirmSeconds: confirmSeconds, origin: origin))
    }

    func plan() -> FilePlan {
        let (history, record) = (file.history, file.record(of: "n1"))
        var plan = FilePlan(file: file, text: Array(text.utf8), inUse: Configuration(), log: log, record: record) {
            hash, _ in history.bytes(hash, .files).flatMap { CarriedFiles($0) }?.files ?? []
        }
        plan.fetchVersions = { hash, _ in
            guard let manifest = history.manifest(hash) else { throw ChangeError(description: "lost") }
            return manifest.versions
        }
        return plan
    }

    /// Makes all revisions so far leave the history.
    mutating func expire() throws {
        for _ in 0..<RevisionLog.countMax { try add() }
    }

    /// The plan of a node that has missed all revisions, beside an up-to-date peer with these files.
    func planReturn(peer: [String: String]) throws -> FilePlan {
        let (files, last) = (Self.files(peer), log.last?.number ?? 0)
        var plan = plan()
        plan.askPeers = { _ in [UsedFiles(revision: last, versions: files.manifest.versions)] }
        plan.fetchFromPeers = { wanted in wanted.reduce(into: [:]) { $0[$1.path] = $1.content(among: files.files) } }
        try plan.catchUp(after: 0, lastMissed: last)
        return plan
    }

    /// Takes the revisions after `taken`, as the follower does. Returns the warnings.
    @discardableResult func take(after taken: Int? = nil, crashes: Bool = false) throws -> [String] {
        var (plan, record) = (plan(), file.record(of: "n1"))
        for (number, step) in try plan.catchUp(after: taken ?? record.taken ?? 0) {
            record.fileChanges[number] = try file.history.keep(step)
        }
        (record.taken, record.left) = (log.last?.number, nil)
        record.unfinished = NodeRecord.Write(
            text: try file.history.keep(Array(text.utf8), as: .text), files: try file.history.keep(plan.net))
        try file.history.write(record)
        if !crashes { try file.finishWriting(&record) }
        return plan.warnings.map(\.text)
    }
}

@Suite struct ChangedFilesTests {
    // MARK: Which files travel

    @Test func everyKeyThatNamesAFileIsFoundWithoutTheFiles() {
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }], data: "data", log: { access: { to: "access.log" } },
              vip: [{ address: "10.0.0.9/32", interface: "eth0", platform: "/etc/platform" }], gossip: { keyFile: "secret1" },
              status: { tokenFile: "secret2", user: "u", passwordFile: "a" }, certificates: [{ file: "b", keyFile: "c" }],
              acme: { caFile: "d", account: { id: "x", keyFile: "e" }, dns: { command: ["/etc/dns"] } },
              notify: { command: ["/bin/sh", "/etc/notify", "word"] },
              frontends: [{ name: "f", port: 443, backend: "api", errorPages: { "503": "f" }, rules: [{ path: "/x", users: "g" }],
                tls: { clientCA: "h", certificates: [{ file: "i" }] } }],
              backends: [{ name: "api", tls: { caFile: "j", certificate: "k", keyFile: "l" },
                check: { type: "redis", passwordFile: "m" }, servers: [{ id: "s", address: "10.0.0.2:1" }] }] }
            """
        let named = NamedFile.all(in: Array(text.utf8), file: "triad.json5")
        func paths(_ kind: NamedFile.Kind) -> [String] { named.filter { $0.kind == kind }.map(\.path).sorted() }
        #expect([.exposed, .confidential, .pem].map { paths($0).joined() } == ["fm", "aeg", "bcdhijkl"])
        #expect(paths(.log) + paths(.data) == ["access.log", "data"])
        #expect(paths(.secret) == ["secret1", "secret2"])
        #expect(paths(.command) == ["/bin/sh", "/etc/dns", "/etc/notify", "/etc/platform"])
    }

    @Test func secretsAreNotCollectedUnderAnyName() throws {
        let bench = try Bench([
            "sites/a.pem": "a", "sites/a.key": "k", "sites/notes": "n", "x": "x", "copy": "current-token\n",
        ])
        #expect(symlink("token", bench.scratch.file("link")) == 0)
        let names = ["./sites/", "sites/../x", "link", "copy", "token", "missing", "../outside", "/etc/passwd"]
        let list = names.map { "{ file: \"\($0)\" }" }.joined(separator: ", ")
        let text = bench.text.replacing("cluster:", with: "certificates: [\(list)], cluster:")
        #expect(
            try CarriedFiles.collect(namedBy: text, file: bench.file.usual).map(\.path) == [
                "sites/a.key", "sites/a.pem", "x",
            ])
    }

    // MARK: Revisions and rollbacks

    @Test func aRollbackUndoesOnlyWhatTheRevisionsChanged() throws {
        var bench = try Bench(["twice": "1", "same": "1", "renewed": "1", "target": "1"])
        #expect(symlink("target", bench.scratch.file("link")) == 0)
        let untouched = FileState(bench.scratch.file("same"))
        try bench.add()
        try bench.add([
            "twice": "2", "same": "1", "renewed": "2", "link": "2", "new/added": "2", "token": "other-token",
        ])
        try bench.add(["twice": "3"])
        try bench.take()
        #expect(["twice", "target", "new/added", "token"].map { bench[$0] } == ["3", "2", "2", "current-token"])
        #expect(FileState(bench.scratch.file("same")) == untouched)

        for path in ["same", "renewed"] { bench.scratch.write(path, "certbot") }
        try bench.add(origin: 1)
        #expect(try bench.take() == ["renewed is not restored, because it was modified after the revision"])
        #expect(
            ["twice", "target", "new/added", "same", "renewed"].map { bench[$0] } == [
                "1", "1", nil, "certbot", "certbot",
            ])
        #expect(Disk.target(of: bench.scratch.file("link")).hasSuffix("/target"))

        try bench.add(origin: 3)
        try bench.take()
        #expect(["twice", "new/added"].map { bench[$0] } == ["3", "2"])
    }

    @Test func aNodeThatMissedARevisionAndItsRollbackKeepsItsFiles() throws {
        var bench = try Bench(["a": "own"])
        try bench.add()
        try bench.add(["a": "sent"])
        try bench.add(["a": "the asker's"], origin: 1)
        try bench.take()
        #expect(bench["a"] == "own")
    }

    /// The file has the first revision's content and a later time, as after a copy or the deletion of a user.
    @Test(arguments: [(0, "2", "1"), (1, "1", "1"), (2, "1", "1"), (2, "2", "2"), (2, "3", "1")])
    func onlyAnUpToDatePeerShowsThatAFreshFileIsOld(peersRevision: Int, peersFile: String, result: String) throws {
        var bench = try Bench(["users": "1"])
        try bench.add(["users": "1"])
        try bench.add(["users": "2"])
        var plan = bench.plan()
        let used = UsedFiles(revision: peersRevision, versions: ["users": History.hash(Array(peersFile.utf8))])
        plan.askPeers = { _ in [used] }
        try plan.catchUp(after: 1, lastMissed: 2)
        try plan.net.write(to: bench.scratch.path)
        #expect(bench["users"] == result)
    }

    @Test func anOutdatedPeerDoesntKeepAnUnmodifiedFile() throws {
        var bench = try Bench(["users": "1"])
        Disk.setModified(bench.scratch.file("users"), ms: 0)
        try bench.add(["users": "1"])
        try bench.add(["users": "2"])
        var plan = bench.plan()
        let peers = ["1", "2"].map { UsedFiles(revision: 2, versions: ["users": History.hash(Array($0.utf8))]) }
        plan.askPeers = { _ in peers }
        try plan.catchUp(after: 1, lastMissed: 2)
        #expect(plan.net.paths == ["users"])
    }

    @Test func aRenewedCertificateKeepsItsFormerKey() throws {
        var bench = try Bench(["key": "-----BEGIN 1", "certificate": "-----BEGIN 3", "page": "1"])
        bench.text = bench.text.replacing(
            "cluster:", with: #"certificates: [{ file: "certificate", keyFile: "key" }], cluster:"#)
        try bench.add(["key": "-----BEGIN 1", "certificate": "-----BEGIN 1", "page": "1"])
        try bench.add(["key": "-----BEGIN 2", "certificate": "-----BEGIN 2", "page": "2"])
        var plan = bench.plan()
        let sent = ["key": "-----BEGIN 2", "certificate": "-----BEGIN 2", "page": "2"]
        plan.askPeers = { _ in [UsedFiles(revision: 2, versions: sent.mapValues { History.hash(Array($0.utf8)) })] }
        try plan.catchUp(after: 1, lastMissed: 2)
        #expect(plan.net.paths == ["page"])
    }

    @Test func aKeyIsNotRestoredWithoutItsCertificate() throws {
        var bench = try Bench(["key": "-----BEGIN 1", "certificate": "-----BEGIN 1", "page": "1"])
        try bench.add()
        try bench.add(["key": "-----BEGIN 2", "certificate": "-----BEGIN 2", "page": "2"])
        try bench.take()
        bench.scratch.write("certificate", "-----BEGIN 3")
        bench.text = bench.text.replacing(
            "cluster:", with: #"certificates: [{ file: "certificate", keyFile: "key" }], cluster:"#)
        try bench.add(origin: 1)
        try bench.take()
        #expect(["key", "page"].map { bench[$0] } == ["-----BEGIN 2", "1"])
    }

    @Test func aNodeThatLeftARevisionTakesItsFilesAgainWhenItIsConfirmed() throws {
        var bench = try Bench(["a": "1"])
        try bench.add()
        try bench.add(["a": "2"], confirmSeconds: 5)
        try bench.add(["a": "3"], confirmSeconds: 5)
        try bench.take()
        var (plan, record) = (bench.plan(), bench.file.record(of: "n1"))
        plan.undo(after: try #require(bench.log.confirmed(before: 3)).number)
        try plan.net.write(to: bench.scratch.path)
        record.left = 3
        try bench.file.history.write(record)
        #expect(bench["a"] == "1")
        bench.log.confirm()
        try bench.take()
        #expect(bench["a"] == "3")
    }

    @Test func aStartCompletesTheWritesThatACrashInterrupted() throws {
        var bench = try Bench(["a": "1", "b": "1"])
        bench.text = bench.text.replacing("cluster:", with: "workers: 2, cluster:")
        try bench.add(["a": "2", "b": "2"])
        try bench.take(crashes: true)
        bench.scratch.write("a", "2")
        #expect(try NodeFile.start(bench.file.usual, node: "n1").configuration.get().workers == 2)
        #expect(bench["b"] == "2" && bench.file.history.record?.unfinished == nil)
        var plan = bench.plan()
        #expect(plan.undo(after: 0).after == Bench.files(["a": "1", "b": "1"]))
    }

    @Test func aFileThatCannotBeWrittenIsFoundBeforeAnyIsReplaced() throws {
        let bench = try Bench(["a": "1", "folder/x": "1"])
        for path in ["folder", "a/below"] {
            let changes = FileChanges(before: Bench.files([:]), after: Bench.files([path: "2"]))
            #expect(throws: ChangeError.self) { try changes.rehearse(in: bench.scratch.path) }
        }
        let names = bench.scratch.names
        #expect(throws: DiskError.self) {
            try Disk().replace([(bench.scratch.file("a"), [], 0), ("/proc/none", [], 0)])
        }
        #expect(bench["a"] == "1" && bench.scratch.names == names)
    }

    @Test func aPreviewSeesNewAndExistingFilesOfADirectoryAndRemovesNone() throws {
        let bench = try Bench(["sites/kept.pem": "x", "sites/removed.pem": "x", "other/file": "x"])
        let text = bench.text.replacing("cluster:", with: #"certificates: [{ file: "./sites" }], cluster:"#)
        let changes = FileChanges(
            before: Bench.files(["sites/removed.pem": "x"]), after: Bench.files(["sites/new.pem": "x"]))
        _ = try bench.keep([:])
        let problem = #expect(throws: ChangeError.self) {
            try changes.preview(Array(text.utf8), of: bench.file) { try $0.get() }
        }
        let errors = (problem?.description ?? "").replacing("/./", with: "/")
        let read = ["kept", "new", "removed"].filter { errors.contains(bench.scratch.file("sites/\($0).pem")) }
        #expect(read == ["kept", "new"])
        #expect(bench["other/file"] == "x" && bench["sites/new.pem"] == nil)
        #expect(Disk.names(in: bench.file.history.folder)?.count == 1)
    }

    @Test func repeatedFilesPushNoOthersOutOfTheLog() throws {
        var bench = try Bench()
        try bench.add(["users": "1"])
        for _ in 0..<RevisionLog.countMax + 30 { try bench.add(["page": "1"]) }
        #expect(bench.log.expired.map(\.number) == [1, 31] && RevisionLog(bench.log.bytes) == bench.log)
        for number in 0..<100 { try bench.add(["page": "\(number)"]) }
        #expect(bench.log.expired.count == RevisionLog.expiredMax)
    }

    @Test func anExpiredRevisionReplacesFilesButCreatesNone() throws {
        var bench = try Bench(["users": "1"])
        Disk.setModified(bench.scratch.file("users"), ms: 0)
        try bench.add(["users": "2", "deleted": "1"])
        try bench.expire()
        #expect(try bench.planReturn(peer: ["users": "2", "deleted": "1"]).net.after == Bench.files(["users": "2"]))
    }

    @Test(arguments: ["2", "3"]) func aMissedRevisionThatHasExpiredCountsOnlyIfAPeerUsesItsFile(peersFile: String)
        throws
    {
        var bench = try Bench(["users": "1"])
        Disk.setModified(bench.scratch.file("users"), ms: 0)
        try bench.add(["users": "2"])
        try bench.expire()
        let plan = try bench.planReturn(peer: ["users": peersFile])
        let warning = "users stays, because no other node is known to use the file of revision 1"
        #expect(plan.net.paths == (peersFile == "2" ? ["users"] : []))
        #expect(plan.warnings == (peersFile == "2" ? [] : [ChangeWarning(warning)]))
    }

    @Test func theKeyOfAnExpiredRevisionIsNotWrittenWithoutItsCertificate() throws {
        var bench = try Bench(["key": "-----BEGIN 1", "certificate": "-----BEGIN 1", "page": "1"])
        for path in ["key", "certificate", "page"] { Disk.setModified(bench.scratch.file(path), ms: 0) }
        bench.text = bench.text.replacing(
            "cluster:", with: #"certificates: [{ file: "certificate", keyFile: "key" }], cluster:"#)
        try bench.add(["key": "-----BEGIN 2", "certificate": "-----BEGIN 2", "page": "2"])
        try bench.expire()
        let plan = try bench.planReturn(peer: ["key": "-----BEGIN 2", "certificate": "-----BEGIN 3", "page": "2"])
        #expect(plan.net.paths == ["page"])
    }

    @Test func aRollbackRestoresTheFileOfAMissedRevisionThatHasExpired() throws {
        var bench = try Bench(["users": "1"])
        Disk.setModified(bench.scratch.file("users"), ms: 0)
        try bench.add(["users": "2"])
        try bench.expire()
        let (target, sent) = (try #require(bench.log.last).number, try bench.keep(["users": "3"]))
        let replaced = try bench.keep(["users": "2", "other": "1"])
        bench.log.add(
            Revision(number: target + 1, text: History.hash([]), files: sent, sentFiles: sent), replacing: replaced)
        var plan = try bench.planReturn(peer: ["users": "3"])
        #expect(plan.net.after == Bench.files(["users": "3"]) && plan.warnings == [])
        plan.undo(after: target)
        #expect(plan.net.after == Bench.files(["users": "2"]))
    }

    @Test func lostFilesOfAnExpiredRevisionDontBlockTheLaterOnes() throws {
        var bench = try Bench()
        try bench.add()
        try bench.take()
        try bench.add(["users": "1"])
        for _ in 0..<RevisionLog.countMax { try bench.add(["page": "1"]) }
        let lost = try #require(bench.log.expired.last?.files)
        try Disk().remove("\(bench.file.history.folder)/\(lost).files")
        var plan = bench.plan()
        try plan.catchUp(after: 1)
        #expect(plan.net.paths == ["page"])
        #expect(plan.warnings == [ChangeWarning("the files of revision 2 aren't written: lost")])
    }

    // MARK: Revisions of version 0.2.1881

    @Test func expiredRevisionsOfVersion1881AreReadWholeAndLoseOnlyTheirContent() throws {
        let bench = try Bench()
        let history = bench.file.history
        let sent = try bench.keep(["key": "deleted"])
        let replaced = try bench.keep(["key": "deleted", "page": "1"])
        let current = try bench.keep(["page": "2"])
        func revision(_ number: Int, files: String, sentFiles: String) -> [UInt8] {
            var writer = ByteWriter()
            // The fields of commit 5472777, and no file names.
            writer.raw(stored(number, files: files) + [0])
            writer.string(sentFiles)
            return writer.bytes
        }
        var writer = ByteWriter()
        writer.raw([1, 1])
        writer.block(revision(52, files: current, sentFiles: current))
        // No pending change, and one expired revision.
        writer.raw([0, 1])
        writer.block(revision(2, files: replaced, sentFiles: sent))
        let log = try #require(RevisionLog(writer.bytes))
        #expect(log.bytes == writer.bytes && log.expired.flatMap(\.fileHashes) == [replaced, sent])

        for _ in 0..<2 {
            for name in Disk.names(in: history.folder) ?? [] { Disk.setModified("\(history.folder)/\(name)", ms: 0) }
            history.forget(allBut: [current], manifestsOf: [replaced, sent])
        }
        let names = ["\(current).files", "\(replaced).manifest", "\(sent).manifest"]
        #expect(Disk.names(in: history.folder)?.sorted() == names.sorted())
        #expect(history.manifest(sent)?.versions == ["key": History.hash(Array("deleted".utf8))])
    }

    // MARK: Revisions of commit 5472777

    /// A revision as that version encodes it.
    private func stored(_ number: Int, files: String) -> [UInt8] {
        var writer = ByteWriter()
        writer.varint(number)
        for hash in [History.hash([]), files] { writer.string(hash) }
        // Time, node, author, note, sections, confirmation time, confirmation and origin.
        writer.raw([0, 2, 110, 49, 0, 0, 0, 0, 0, 0])
        return writer.bytes
    }

    @Test func revisionsOfAnOlderVersionRollBackWithoutSecretsAndRenewals() throws {
        var bench = try Bench(["page": "2", "renewed": "3", "same": "3", "target": "2"])
        #expect(symlink("target", bench.scratch.file("link")) == 0)
        let before = try bench.keep(["page": "1", "renewed": "1", "same": "1", "link": "1", "token": "revoked-token"])
        let after = try bench.keep(["page": "2", "renewed": "2", "same": "1", "link": "2", "token": "current-token"])
        var writer = ByteWriter()
        writer.raw([1, 2])
        for (number, files) in [(1, before), (2, after)] { writer.block(stored(number, files: files)) }
        bench.log = try #require(RevisionLog(writer.bytes))
        #expect(bench.log.revisions.map(\.ownFiles) == [before, after])
        try bench.add(origin: 1)
        try bench.take(after: 2)
        #expect(
            ["page", "renewed", "same", "link", "token"].map { bench[$0] } == ["1", "3", "3", "2", "current-token"])

        var extended = try #require(bench.log[2])
        (extended.fileNames, extended.sentFiles) = (["page"], "")
        #expect(extended.bytes.starts(with: stored(2, files: after)) && Revision(extended.bytes) == extended)
    }

    // MARK: Restarting

    private func problems(_ sections: String, address: String = "10.0.0.1", before: String = "") throws -> [String] {
        func read(_ sections: String, _ address: String) throws -> Configuration {
            let text = """
                { cluster: "web", nodes: [{ id: "n1", address: "\(address)" }, { id: "n2", address: "10.0.0.2" },
                  { id: "n3", address: "10.0.0.3" }], frontends: [{ name: "f", port: 80, backend: "b" }],
                  backends: [{ name: "b", servers: [{ id: "s", address: "10.0.0.9:1" }] }], \(sections) }
                """
            return try Example(text: text, file: "/etc/triad.json5", environment: ["TRIAD_GOSSIP_KEY": Examples.key])
                .load()
        }
        let check = StartupCheck(node: "n1", addresses: ["10.0.0.1:0", "10.1.0.1:0"].compactMap { SocketAddress($0) })
        return check.problems(
            of: try read(sections, address), with: FileChanges(), replacing: try read(before, "10.0.0.1")
        ).map(\.text)
    }

    @Test func aNodeRefusesWhatItCouldNotRestartWith() throws {
        #expect(try problems("", address: "10.1.0.1") == [])
        #expect(try problems("", address: "10.0.0.31").joined().contains("n1 doesn't have the address 10.0.0.31"))
        #expect(try problems(#"status: { address: "0.0.0.0" }"#) == [])
        for (sections, reason) in [
            (#"status: { address: "127.0.0.1" }"#, "other nodes connect"),
            (#"status: { address: "::" }"#, "other nodes connect"),
            (#"log: { access: { to: "/none/access.log" } }"#, "can't open"),
            (#"log: { access: { to: "/proc/log" } }"#, "can't open"),
            (#"data: "/etc/passwd""#, "Not a directory"), (#"notify: { command: ["/etc/passwd"] }"#, "not executable"),
            (#"acme: { dns: { command: ["/none"] } }"#, "No such file"),
        ] {
            #expect(try problems(sections).joined().contains(reason), "\(sections)")
            #expect(try problems(sections, before: sections) == [], "\(sections)")
        }
    }

    @Test func checkNeverAdvisesAStatusAddressThatCutsANodeOff() throws {
        let site = try SiteFiles()
        func advice(_ address: String) throws -> String {
            let text = Examples.full.replacing(
                "cluster:", with: "certificates: [{ file: \"\(site.scratch.file("whole.pem"))\" }], cluster:"
            )
            .replacing("status: {", with: "status: { \(address)")
            return try Example(text: text, environment: Examples.secrets).load().advice.map(\.text).joined(
                separator: "\n")
        }
        #expect(try advice("").hasSuffix("set status.tls: true"))
        #expect(try advice(#"address: "127.0.0.1","#).contains("remove status.address"))
    }

    @Test(
        arguments: [
            ("#!/usr/bin/env sh\n", nil), ("#!/bin/sh\r\n", "line endings"), ("echo\n", "first line"),
            ("#!/bin/none\n", "missing"), ("#!/usr/bin/env no-such-shell\n", "PATH"),
        ] as [(String, String?)])
    func aScriptNeedsAnInterpreter(script: String, reason: String?) throws {
        let scratch = Scratch()
        scratch.write("script", script)
        #expect(chmod(scratch.file("script"), 0o700) == 0)
        let found = try problems("notify: { command: [\"\(scratch.file("script"))\"] }")
        #expect(reason.map { found.joined().contains($0) } ?? found.isEmpty, "\(found)")
    }
}

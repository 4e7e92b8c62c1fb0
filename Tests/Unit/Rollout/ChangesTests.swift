// ChangesTests: the parts of a configuration change: the log of revisions, configuration files, and the operator's request.
// `ChangeSimulation` tests the procedure itself, and `PeerMessageTests` the messages between nodes.

import CLinux
import Glibc
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeCertificates
@testable import NodeConfiguration
@testable import NodeFence
@testable import NodeNetlink
@testable import NodeRollout
@testable import NodeSupport
@testable import StatusTestSupport

@Suite struct ChangesTests {
    private static func text(_ more: String = "") -> [UInt8] {
        Array(Examples.least.replacing("cluster: \"web\",", with: "cluster: \"web\", \(more)").utf8)
    }

    private func revision(_ number: Int, note: String = "") -> Revision {
        Revision(
            number: number, text: History.hash([UInt8(number & 255)]), node: "n1", note: note, sections: ["frontends"])
    }

    // MARK: The log

    @Test func theLogKeepsTheLastRevisionsThatFit() throws {
        var log = RevisionLog()
        for number in 1...60 { log.add(revision(number)) }
        #expect(log.revisions.map(\.number) == Array(11...60))
        #expect(RevisionLog(log.bytes) == log)
        let long = String(repeating: "x", count: Revision.Limit.noteBytes)
        let sections = (1...Revision.Limit.sections).map { "\($0)" + String(repeating: "s", count: 60) }
        for number in 61...120 {
            var full = revision(number, note: long)
            (full.sections, full.files) = (sections, full.text)
            log.add(full)
        }
        #expect(log.bytes.count <= Limits.documentBytesMax - 28 && log.last?.number == 120)
        #expect(RevisionLog(log.bytes) == log)
    }

    @Test func theLogRefusesWhatIsNone() {
        var log = RevisionLog()
        log.add(revision(2))
        log.add(revision(1))
        #expect(RevisionLog(log.bytes) == nil)
        var path = revision(1)
        path.text = "../../../etc/passwd"
        var other = RevisionLog()
        other.add(path)
        #expect(RevisionLog(other.bytes) == nil && RevisionLog([]) == nil && RevisionLog([9]) == nil)
    }

    @Test func aSecondRollbackGoesBackFurther() {
        var log = RevisionLog()
        #expect(log.former == nil)
        for number in 1...3 { log.add(revision(number)) }
        #expect(log.former?.number == 2)
        var back = revision(4)
        back.origin = 2
        log.add(back)
        #expect(log.former?.number == 1 && log.previous?.number == 3)
        back.number = 5
        back.origin = 1
        log.add(back)
        #expect(log.former == nil && RevisionLog(log.bytes) == log)
    }

    @Test func theRevisionBeforeHasTheFilesThatWereReplaced() {
        var log = RevisionLog()
        let replaced = History.hash([1])
        for number in 1...2 { log.add(revision(number), replacing: replaced) }
        log.add(revision(3))
        #expect(log.revisions.map(\.files) == [replaced, nil, nil])
    }

    @Test func aLogIsReadAsItWasWritten() throws {
        var log = RevisionLog()
        log.add(revision(1))
        let key = [UInt8](repeating: 7, count: 32)
        func read(_ bytes: [UInt8], _ keys: [[UInt8]]) -> RevisionLog? {
            RevisionLog(Document(name: RevisionLog.document, revision: 1, bytes: bytes), keys: keys)
        }
        // A single node that gets a key later goes on with what it wrote without one.
        #expect(read(log.bytes, []) == log && read(log.bytes, [key]) == log)
        let sealed = try #require(Vault(gossipKeys: [key]).seal(log.bytes, as: RevisionLog.document))
        #expect(read(sealed, [key]) == log && read(sealed, [])?.last == nil)
        let later = try #require(Vault(gossipKeys: [key]).seal([200, 1], as: RevisionLog.document))
        #expect(read(later, [key]) == nil)
    }

    // MARK: Texts

    @Test func sectionsThatDifferAreNamed() {
        func changed(_ more: String) -> [String] { TextDifference.sections(from: Self.text(), to: Self.text(more)) }
        #expect(changed("") == [])
        #expect(changed("// a word\n") == ["comments"])
        #expect(changed("workers: 2,") == ["workers"])
        #expect(TextDifference.sections(from: Self.text("workers: 2,"), to: Self.text("workers: 3,")) == ["workers"])
        #expect(TextDifference.sections(from: Self.text("workers: 2,"), to: Self.text()) == ["workers"])
        #expect(TextDifference.sections(from: Self.text(), to: Array("nonsense".utf8)) == ["all of it"])
    }

    @Test func onlyEditsThatTheNewTextLacksAreLost() {
        func lost(_ edited: String, _ new: String) -> [String] {
            TextDifference.lost(from: Self.text(), edited: Self.text(edited), to: Self.text(new))
        }
        #expect(lost("workers: 2,", "timeouts: {},") == ["workers"])
        #expect(lost("workers: 2,", "workers: 3,") == ["workers"])
        #expect(lost("workers: 2,", "workers: 2, timeouts: {},") == [])
        #expect(lost("// a word\n", "workers: 2,") == ["comments"])
    }

    // MARK: Servers

    private static func configuration(_ servers: String) throws -> Configuration {
        let text = Examples.least.replacing(#"{ id: "api_1", address: "127.0.0.1:9001" }"#, with: servers)
        return try Examples.read(text).get()
    }

    /// What becomes of api_1, which works, and api_2, which doesn't, when the servers change and these ports answer.
    private func preview(_ servers: String, answering ports: Set<UInt16>) throws -> ServerPreview {
        let old = #"{ id: "api_1", address: "127.0.0.1:9001" }, { id: "api_2", address: "127.0.0.1:9002" }"#
        var table = BackendTable()
        for (number, health) in [(1, Health.up), (2, .down)] {
            let id = ServerID(backend: "api", server: "api_\(number)")
            let verdict = Command.verdict(id, health, reason: "", atMs: 0)
            _ = table.apply(Entry(index: UInt64(number), term: 1, request: nil, command: verdict))
        }
        var preview = ServerPreview(from: try Self.configuration(old), to: try Self.configuration(servers), table)
        let views = preview.candidates.map { target in
            var view = ProbeView(id: target.id, address: target.address)
            view.verdict = ports.contains(target.address.port) ? .up : .down
            view.reason = "refused"
            return (target.id, view)
        }
        preview.record(Dictionary(uniqueKeysWithValues: views))
        return preview
    }

    @Test func aServerWithoutAResultIsReported() throws {
        var checked = try preview(#"{ id: "api_1", address: "127.0.0.1:9003" }"#, answering: [9003])
        #expect(checked.untested.isEmpty)
        checked.record([:])
        #expect(checked.untested.count == 1 && checked.omitted.isEmpty && checked.harms.flatMap(\.reasons).isEmpty)
    }

    @Test func aServerThatWorksIsNotLostToAWrongPort() throws {
        let (first, second) = (
            #"{ id: "api_1", address: "127.0.0.1:9001" }"#, #"{ id: "api_2", address: "127.0.0.1:9002" }"#
        )
        let same = try preview("\(first), \(second)", answering: [])
        #expect(same.candidates.isEmpty && same.harms.flatMap(\.reasons).isEmpty && same.waiting.isEmpty)
        let moved = first.replacing("9001", with: "9009")
        #expect(try preview(moved, answering: [9009]).harms.flatMap(\.reasons) == [])
        #expect(
            try preview("\(moved), \(second)", answering: []).harms.flatMap(\.reasons)
                == ["api/api_1 (127.0.0.1:9009) fails its check: refused"])
        // A correction isn't held against what was wrong before, and neither is what nobody misses.
        #expect(
            try preview("\(first), \(second.replacing("9002", with: "9003"))", answering: [9003]).harms.flatMap(
                \.reasons) == [])
        let added = try preview(#"\#(first), { id: "new", address: "127.0.0.1:9004" }"#, answering: [])
        #expect(added.harms.flatMap(\.reasons) == [] && added.waiting == ["api/new (127.0.0.1:9004: refused)"])
    }

    @Test(arguments: [false, true]) func aMaintenancePageDoesNotPreventAnOutage(isBackup: Bool) throws {
        let servers =
            #"{ id: "api_1", address: "127.0.0.1:9009" }, { address: "127.0.0.1:9004", backup: \#(isBackup) }"#
        #expect(try preview(servers, answering: [9004]).harms.map(\.isOutage) == [isBackup])
    }

    @Test func aBackendIsNotLeftWithoutServers() throws {
        let other = #"{ id: "other", address: "127.0.0.1:9004" }"#
        #expect(try preview(other, answering: [9004]).harms.flatMap(\.reasons) == [])
        #expect(
            try preview(other, answering: []).harms.flatMap(\.reasons) == [
                "backend api would have no server that works: api/other (127.0.0.1:9004) fails its check: refused"
            ])
        #expect(
            try preview(#"{ id: "api_2", address: "127.0.0.1:9002" }"#, answering: []).harms.flatMap(\.reasons)
                == ["backend api would have no server that works: api/api_2 (127.0.0.1:9002) is down"])
        // Starting it wouldn't help.
        #expect(
            try preview(#"{ id: "api_2", address: "127.0.0.1:9002", weight: 0 }"#, answering: []).harms
                .flatMap(\.reasons) == ["backend api would have no server that works"])
    }

    @Test func anOrderSaysWhatIsWrongWithIt() throws {
        func parse(_ body: String, client: String = "") throws(AdminRequest.ParseError) -> ChangeOrder {
            var fields = try AdminFields(Array(body.utf8))
            return try ChangeOrder(&fields, .apply, AdminClient(address: client))
        }
        func problem(_ body: String) -> String? {
            do throws(AdminRequest.ParseError) {
                _ = try parse(body)
                return nil
            } catch { return error.text }
        }
        #expect(problem("{}") == "\"text\" is missing")
        #expect(problem("{ text: 'a', files: [{ path: '../a', base64: '' }] }")?.contains("below") == true)
        #expect(problem("{ text: 'a', confirmSeconds: 1e9 }")?.contains("to 86400") == true)
        let order = try parse(
            "{ text: 'a', note: 'why', from: 'anna', files: [{ path: 'b/c', mode: 416, base64: 'YQ==' }] }",
            client: "10.0.0.9")
        #expect(order.text == [97] && order.note == "why" && order.from == "anna (10.0.0.9)")
        #expect(order.files?.files == [CarriedFile(path: "b/c", mode: 0o640, bytes: [97])])
    }

    // MARK: A node's file

    @Test func aFileInTheDataFolderStays() throws {
        let scratch = Scratch()
        scratch.write("triad.json5", Self.text())
        let file = NodeFile(scratch.file("triad.json5"), data: scratch.path)
        #expect(try file.write(Self.text("workers: 2,")) == nil)
        #expect(scratch.bytes("triad.json5") == Self.text("workers: 2,"))
    }

    @Test func aFileKeepsItsModeAndALinkItsTarget() throws {
        let scratch = Scratch()
        scratch.write("real.json5", Self.text())
        #expect(chmod(scratch.file("real.json5"), 0o604) == 0)
        #expect(symlink("real.json5", scratch.file("triad.json5")) == 0)
        let file = NodeFile(scratch.file("triad.json5"), data: scratch.path)
        #expect(try file.write(Self.text("workers: 2,")) == nil)
        #expect(scratch.bytes("real.json5") == Self.text("workers: 2,"))
        var facts = stat()
        #expect(lstat(scratch.file("triad.json5"), &facts) == 0 && facts.st_mode & S_IFMT == S_IFLNK)
        #expect(stat(scratch.file("real.json5"), &facts) == 0 && facts.st_mode & 0o777 == 0o604)
        #expect(scratch.names == ["real.json5", "triad.json5"])
    }

    @Test func aFileThatCannotBeReplacedHasAStandIn() throws {
        let (scratch, data) = (Scratch(), Scratch())
        // Nobody replaces a folder by a file; not even root, whom a mode doesn't hold back.
        let usual = scratch.file("triad.json5")
        #expect(mkdir(usual, 0o700) == 0)
        var record = NodeRecord(node: "n1", file: usual)
        let file = NodeFile(usual, data: data.path)
        record.standsFor = try file.write(Self.text("workers: 2,"))
        try file.history.write(record)
        #expect(record.standsFor != nil && file.history.record == record)
        #expect(try file.read().text == Self.text("workers: 2,"))
        guard case .success(let configuration) = file.load(for: .reload) else { throw NoConfiguration() }
        #expect(configuration.workers == 2 && configuration.source.readPath?.hasPrefix(data.path) == true)
    }

    @Test func aTextThatIsOnlyTriedIsNotForOthers() throws {
        let scratch = Scratch()
        scratch.write("triad.json5", Self.text())
        let file = NodeFile(scratch.file("triad.json5"), data: scratch.file("data"))
        try file.requireUnedited(Self.text(), on: "n1")
        #expect(throws: ChangeError.self) { try file.requireUnedited(Self.text("workers: 2,"), on: "n1") }
    }

    @Test func anEditOfTheUsualFileOverridesTheStoredCopy() throws {
        let (scratch, data) = (Scratch(), Scratch())
        let usual = scratch.file("triad.json5")
        scratch.write("triad.json5", Self.text())
        data.write("triad.json5", Self.text("workers: 2,"))
        let file = NodeFile(usual, data: data.path)
        var record = NodeRecord(node: "n1", file: usual)
        record.standsFor = History.hash(Self.text())
        try file.history.write(record)
        #expect(try file.read().text == Self.text("workers: 2,"))
        scratch.write("triad.json5", Self.text("workers: 3,"))
        #expect(try file.read().text == Self.text("workers: 3,"))
    }

    @Test func aStartGoesOnWithTheLastGoodText() throws {
        let scratch = Scratch()
        let usual = scratch.file("triad.json5")
        let good = Self.text("data: \"data\",")
        scratch.write("triad.json5", good)
        #expect(mkdir(scratch.file("data"), 0o700) == 0)
        let history = History(data: scratch.file("data"))
        var record = NodeRecord(node: "n1", file: usual)
        record.running = try history.keep(good, as: .text)
        try history.write(record)
        #expect(NodeFile.start(usual, node: "n1").problem == nil)
        scratch.write("triad.json5", Array("{ data: \"data\", frontends: 1 }".utf8))
        let start = NodeFile.start(usual, node: "n1")
        #expect(start.problem?.contains("frontends") == true)
        guard case .success(let configuration) = start.configuration else { throw NoConfiguration() }
        #expect(configuration.source.text == good)
        // What another node ran by is no help.
        guard case .failure = NodeFile.start(usual, node: "n2").configuration else { throw NoConfiguration() }
    }

    // MARK: Between nodes

    @Test func filesThatTravelStayBelowTheirFolder() throws {
        for path in ["", "/etc/passwd", "../a", "a/../b", "a//b", "a/."] {
            #expect(!CarriedFiles.isPath(path), "\(path)")
        }
        let scratch = Scratch()
        let files = CarriedFiles([CarriedFile(path: "sites/shop.pem", mode: 0o640, bytes: [1])])
        #expect(CarriedFiles(files.bytes) == files)
        try files.write(to: scratch.path)
        #expect(scratch.bytes("sites/shop.pem") == [1])
        scratch.write("sites/shop.pem", [2])
        #expect(try files.present(in: scratch.path).files.map(\.bytes) == [[2]])
        #expect(try files.present(in: scratch.file("none")).files.isEmpty)
    }

    // MARK: The status port

    @Test func theNodesOwnSocketIsRecognizedOverIPv6() throws {
        var stage = try StatusStage()
        let both = stage.server.listeners.addresses + [try #require(SocketAddress("[::1]:0"))]
        if let problem = stage.server.listeners.listen(at: both, reactor: stage.reactor).first { throw problem }
        let port = try #require(stage.server.listeners.ports.last)
        let client = try System.socket(AF_INET6, SOCK_STREAM.rawValue)
        defer { System.close(client) }
        #expect(System.connect(client, try #require(SocketAddress(address: "::1", port: port))) == 0)
        stage.settle()
        let head = "POST /admin/show HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer sesame\r\n"
        _ = System.write(client, Array("\(head)Content-Length: 0\r\n\r\n".utf8), from: 0)
        #expect(stage.run { !$0.asked.isEmpty })
        // The client's socket is this process's own, as a frontend's would be.
        let origin = stage.server.origin(of: stage.asked[0].ticket)
        let (source, server) = (try #require(origin?.client), try #require(origin?.server))
        #expect(ConnectionList.inode(ofSocketAt: source, to: server) != nil)
        let sender = origin.map { AdminClient($0, isOtherProgram: AdminClient.isOtherProgram($0, scout: nil)) }
        #expect(sender?.restriction?.contains("through a frontend") == true)
    }

    @Test func aLongFileIsTakenOnlyFromThoseWhoMayChangeIt() throws {
        var stage = try StatusStage()
        let file = String(repeating: "x", count: 300_000)
        func head(_ token: String, _ count: Int) -> String {
            "POST /admin/apply HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAuthorization: Bearer \(token)\r\n"
                + "Content-Length: \(count)\r\n\r\n"
        }
        let client = try stage.connect()
        stage.send(client, head("sesame", file.utf8.count))
        for start in stride(from: 0, to: file.utf8.count, by: 50_000) {
            stage.settle(2)
            stage.send(client, String(file.dropFirst(start).prefix(50_000)))
        }
        #expect(stage.run { !$0.asked.isEmpty })
        #expect(stage.asked.map(\.request) == [.configuration(ChangeRequest(verb: .apply, body: Array(file.utf8)))])
        // Nobody else may even begin.
        #expect(status(try stage.exchange(head("wrong", 300_000))) == 401)
        #expect(status(try stage.exchange(head("sesame", 100 << 20))) == 413)
        let other = head("sesame", 300_000).replacing("/admin/apply", with: "/admin/drain")
        #expect(status(try stage.exchange(other)) == 413)
    }
}

private struct NoConfiguration: Error {}

// PublishTests: what `triad publish` takes from a folder, and what it sends to a node.

import Glibc
import Testing

@testable import CommonTestSupport
@testable import NodeCommands
@testable import NodeConfiguration
@testable import NodeHTTPClient
@testable import NodeSites
@testable import NodeSupport
@testable import Proxy

/// A folder `site`, after a shell script has run in it.
private func site(_ script: String) throws -> Scratch {
    let scratch = Scratch()
    try #require(runShell("mkdir \(scratch.path)/site && cd \(scratch.path)/site && \(script)") == 0)
    return scratch
}

private func refusal(_ body: () throws -> Void) -> String {
    do { try body() } catch { return "\(error)" }
    return "accepted"
}

private func draft(_ scratch: Scratch, encodings: [ContentEncoding] = FileEncoder.available) throws -> ReleaseDraft {
    try ReleaseDraft(SiteFolder(scratch.file("site")), secrets: SecretSearch(["the-token"]), encodings: encodings)
}

@Suite struct SiteFolderTests {
    private func paths(_ folder: SiteFolder) -> [String] {
        folder.files.map { String(decoding: $0.path, as: UTF8.self) }
    }

    @Test func dotNamesAreLeftOutExceptWellKnown() throws {
        let scratch = try site("mkdir .git .well-known a; touch .git/HEAD .well-known/x .well-known/.y a/.env a/b.c")
        scratch.write("site/.\u{301}", "a dot with an accent")
        let folder = try SiteFolder(scratch.file("site/"))
        #expect(paths(folder) == ["/.well-known/x", "/a/b.c"])
        #expect(Set(folder.leftOut) == [".git", ".well-known/.y", "a/.env", ".\u{301}"])
    }

    @Test func linksWithinTheFolderAreFollowed() throws {
        let scratch = try site("mkdir v2; echo x >v2/a; ln -s v2 latest; ln -s ../site/v2/a b; ln -s site ../link")
        let folder = try SiteFolder(scratch.file("link"))
        #expect(paths(folder) == ["/b", "/latest/a", "/v2/a"] && folder.bytes == 6)
    }

    @Test(arguments: [
        ("true", "site has no files; build"),
        ("mkdir a; touch .env", "has no files except under names that begin with a dot"),
        ("touch ../x; ln -s ../x a", "site/a is a link that leaves the folder"),
        ("mkdir ../site2; touch ../site2/x; ln -s ../site2 a", "site/a is a link that leaves the folder"),
        ("mkdir .git; touch .git/config; ln -s .git/config a", "which is left out"),
        ("ln -s none a", "site/a is a link that can't be followed"),
        ("ln -s a a", "site/a is a link that can't be followed"),
        ("mkdir a; ln -s .. a/up", "site/a/up leads to a folder that contains it"),
        ("mkdir a b; ln -s ../b a/b; ln -s ../a b/a", "site/a/b/a leads to a folder that contains it"),
        ("mkfifo a", "site/a is a special file"),
        ("touch 'a;b'", "site/a;b has a name with ; or"),
        ("mkfifo b; ln -s b a", "site/a is a special file"),
        ("truncate -s 4G a; echo >b", "more than 4GiB"),
        (#"touch "$(printf 'a\377')""#, "isn't UTF-8"),
        (#"mkfifo "$(printf 'a\033\nb')""#, "site/a??b is a special file"),
        ("n=$(printf %0250d 0); mkdir -p $n/$n/$n/$n/$n", "more than 1024 bytes"),
        ("cd ..; rmdir site; touch site", "isn't a folder"),
        ("cd ..; rmdir site", "can't be read: No such file"),
    ])
    func refusals(script: String, message: String) throws {
        let scratch = try site(script)
        let text = refusal { _ = try SiteFolder(scratch.file("site")) }
        #expect(text.contains(message))
    }

    @Test func theLimitOfFilesIsExact() throws {
        let scratch = try site("mkdir 0; (cd 0; seq 1000 | xargs touch); for n in $(seq 99); do ln -s 0 $n; done")
        #expect(try SiteFolder(scratch.file("site")).files.count == 100_000)
        scratch.write("site/more", "")
        #expect(refusal { _ = try SiteFolder(scratch.file("site")) }.contains("more than 100000 files"))
    }

    @Test(arguments: [
        ("echo the-token >a", "site/a is a copy of a token"),
        (#"echo 'TOKEN="the-token"' >a.txt"#, "site/a.txt is a copy of a token"),
        ("echo the-token | iconv -t UTF-16 >a", "a copy of a token"),
        ("echo the-token | iconv -t UTF-16BE >a", "a copy of a token"),
        (#"printf 'text\n-----BEGIN EC PRIVATE KEY-----\r\n' >a"#, "site/a is a private key"),
        ("echo 'about the-token and -----BEGIN PRIVATE KEY----- lines' >a", "accepted"),
    ])
    func secrets(script: String, message: String) throws {
        let scratch = try site(script)
        #expect(refusal { _ = try draft(scratch) }.contains(message))
    }

    @Test(arguments: ["rm a; mkfifo a", "rm a; ln -s ../b a", "echo more >>a", "rm a"])
    func aFileThatChangesAfterTheWalkIsRefused(change: String) throws {
        let scratch = try site("echo one >a; echo two >../b")
        let file = try #require(SiteFolder(scratch.file("site")).files.first)
        runShell("cd \(scratch.path)/site; \(change)")
        #expect(throws: file.changed) { try file.bytes(ofPieceAt: 0) }
    }
}

@Suite(.enabled(if: TLSLibrary.problem == nil && ContentEncoding.gzip.problem == nil))
struct PublishClientTests {
    /// Stores pieces, and lists a release once it has them all.
    private final class ModelNode {
        var pieces: [Piece: [UInt8]] = [:]
        var list = ReleaseList()
        var ids: [UInt64] = []
        var indexReads = 0
        /// Replaces the response to the change request with this number.
        var fault: (Int) -> PublishClient.Reply? = { _ in nil }

        var client: PublishClient { PublishClient("shop") { [self] in respond(to: $0.action) } }

        func bytes(_ content: Content) -> [UInt8] { content.pieces.flatMap { pieces[$0] ?? [] } }
        func files(_ release: Release?) -> [ReleaseIndex.File] {
            release.flatMap { ReleaseIndex(bytes: bytes($0.index)) }?.files ?? []
        }

        @discardableResult func publish(_ draft: ReleaseDraft) throws -> Int {
            var draft = draft
            var client = client
            _ = try client.publish(&draft, note: "", kept: list)
            return client.sentBytes
        }

        private func respond(to action: PublishRequest.Action) -> PublishClient.Reply {
            switch action {
            case .index(let piece):
                indexReads += 1
                return .response(.piece(pieces[piece] ?? []))
            case .change(let id, .publish(let release), let blocks):
                ids.append(id)
                if let reply = fault(ids.count) { return reply }
                for block in blocks { if let piece = Piece(block) { pieces[piece] = block } }
                let all = release.index.pieces + files(release).flatMap(\.contents).flatMap(\.pieces)
                let wanted = Piece.batch(of: all.filter { pieces[$0] == nil })
                guard wanted.isEmpty else { return .response(.progress(wanted: wanted, [])) }
                list.publish(release)
                return .response(.done(PublishResponse.Outcome(text: "live"), list))
            default: return .response(.releases(list, lacking: []))
            }
        }
    }

    private let node = ModelNode()

    @Test func textIsCompressedIfThatMakesItSmaller() throws {
        let scratch = try site(
            "seq 700000 >a.txt; cp a.txt b.png; head -c 3000 /dev/urandom >c.js; echo >d.css; touch e.html")
        try node.publish(draft(scratch))
        let files = node.files(node.list.current)
        #expect(files.map(\.contents.count) == [1 + FileEncoder.available.count, 1, 1, 1, 1])
        #expect(node.bytes(files[0].identity) == scratch.bytes("site/a.txt"))
        let gzip = try #require(files[0].gzip)
        #expect(gzip.pieces.count > 1)
        scratch.write("a.gz", node.bytes(gzip))
        #expect(runShell("cd \(scratch.path); gzip -d <a.gz | cmp - site/a.txt") == 0)
    }

    @Test func knownTextKeepsItsFormsUnderAnyName() throws {
        let scratch = try site("seq 1000 >a.txt")
        try node.publish(draft(scratch))
        let first = node.files(node.list.current)[0]
        runShell("cd \(scratch.path)/site; mv a.txt b.txt")
        var renamed = try draft(scratch)
        renamed.reuse(ReleaseIndex([first]))
        _ = try renamed.finish(note: "")
        // Nothing was compressed.
        #expect(try renamed.bytes(of: #require(first.gzip).pieces[0]) == nil)

        #expect(try node.publish(draft(scratch)) == node.list.current?.index.size)
        node.indexReads = 0
        try node.publish(draft(scratch))
        #expect(node.indexReads == 1 && node.list.releases.count == 2)
    }

    @Test func aFormThatWasNeverTriedIsAdded() throws {
        let scratch = try site("seq 1000 >a.txt; seq 2000 >b.bin")
        try node.publish(draft(scratch, encodings: []))
        try node.publish(draft(scratch))
        runShell("cd \(scratch.path)/site; mv b.bin b.txt")
        try node.publish(draft(scratch))
        #expect(node.files(node.list.current).map { $0.gzip != nil } == [true, true])
    }

    @Test func aReusedFormThatTheNodeHasLostIsCompressedAgain() throws {
        let scratch = try site("seq 1000 >a.txt")
        try node.publish(draft(scratch))
        let lost = try #require(node.files(node.list.current)[0].gzip).pieces[0]
        node.pieces[lost] = nil
        #expect(try node.publish(draft(scratch)) == lost.size)
        #expect(node.pieces[lost] != nil)
    }

    @Test func changedContentIsNotSentEvenWithTheOldSizeAndTime() throws {
        let scratch = try site("echo one >a; touch -r a ../time")
        let hashed = try draft(scratch)
        runShell("cd \(scratch.path)/site; echo two >a; touch -r ../time a")
        #expect(refusal { try node.publish(hashed) }.contains("site/a changed while it was being published"))
        #expect(node.list.current == nil)
    }

    @Test func anOutageIsBridgedWithTheSameID() throws {
        node.fault = { [2: .failure(status: 503, "no quorum"), 3: .failure(status: 504, "no response")][$0] }
        let scratch = try site("echo one >a")
        try node.publish(draft(scratch))
        #expect(node.list.current != nil && node.ids.count == 5 && Set(node.ids).count == 1)
    }

    @Test func aRefusalIsFinal() throws {
        node.fault = { _ in .failure(status: 409, "the disk is full") }
        #expect(refusal { try node.publish(draft(site("echo one >a"))) } == "the disk is full")
        #expect(node.ids.count == 1)
    }

    @Test func aLongOutageLeavesTheResultUnknown() {
        var client = PublishClient("shop") { _ in .failure(status: 504, "no response") }
        client.outageMs = 1
        #expect(#expect(throws: PublishFailure.self) { try client.change(.back) }?.isResultUnknown == true)
        #expect(#expect(throws: PublishFailure.self) { try client.list() }?.isResultUnknown == false)
    }

    @Test func aCommittedChangeThatANodeMayLackIsNoRefusal() {
        node.fault = { _ in .failure(status: 424, "the change is committed, but n2 can't be asked") }
        let failure = #expect(throws: PublishFailure.self) { try node.publish(draft(site("echo one >a"))) }
        #expect(failure?.isResultUnknown == true && node.ids.count == 1)
    }

    @Test func aClusterThatWasNeverReachedIsNotWaitedFor() {
        var client = PublishClient("shop") { (_) throws(HTTPError) in throw HTTPError(description: "refused") }
        #expect(throws: PublishFailure("refused")) { try client.change(.back) }
    }
}

@Suite struct PublishCommandTests {
    @Test(arguments: [
        ("shop", "name the FOLDER"), ("./dist", "name the backend first"), ("shop dist --back", "FOLDER and --back"),
        ("shop --status --forget", "only one of"), ("shop --back --note x", "needs a FOLDER"),
        ("shop dist --note \(String(repeating: "ü", count: 101))", "more than 200 bytes"),
        ("shop dist --note x --json", "accepted"),
    ])
    func usage(words: String, message: String) throws {
        let arguments = try PublishCommand.command.parse(words.split(separator: " ").map(String.init))
        #expect(refusal { try PublishCommand.check(arguments) }.contains(message))
    }

    @Test func aNoteStaysText() {
        var release = Release(index: Content([]), files: 2, bytes: 10, note: "v1\u{1b}[2J\nnext")
        release.author = "an\rna"
        let lines = PublishReport.table(of: [release, release]).split(separator: "\n")
        #expect(lines.count == 3 && lines[1].hasSuffix("an?na  v1?[2J?next"))
        #expect(lines[1].contains(" current ") && lines[2].contains(" kept "))
        let json = JSONValue(JSON5.parse(Array(PublishReport(releases: [release]).json.utf8)).value)
        #expect(json["ok"].flag && json["releases"].elements.map { $0["note"].text } == [release.note])
    }
}

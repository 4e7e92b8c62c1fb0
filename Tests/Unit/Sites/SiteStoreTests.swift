// SiteStoreTests: what a node keeps, wants and serves, on a real disk.

import Testing

@testable import CommonTestSupport
@testable import NodeSites
@testable import NodeSupport

@Suite struct SiteStoreTests {
    private let store = ExampleStore()

    private func version(_ number: Int) throws -> ExampleBuild {
        try ExampleBuild(texts: [
            "/index.html": "page \(number)", "/app-\(number).js": "script \(number)", "/empty": "",
        ])
    }

    @Test func onlyNewContentIsWantedAndUnchangedPacksStay() throws {
        var files = ["/film": ExampleBuild.noise(5 << 20 + 1, seed: 0)]
        for number in 1...170 { files["/photo\(number)"] = ExampleBuild.noise(100_000, seed: UInt64(number)) }
        files["/copy"] = files["/photo1"]
        store.publish(try ExampleBuild(files))
        let isServed = store.served == files
        #expect(isServed)
        let (before, names) = (store.receivedBytes, store.names)

        files["/photo7"] = Array("new".utf8)
        let changed = try ExampleBuild(files)
        store.publish(changed)
        let isChanged = store.served == files
        #expect(isChanged)
        #expect(store.receivedBytes - before == 3 + changed.release.index.size)
        #expect(names.count > 8 && store.names.count - names.count <= 3)
    }

    @Test func aRestartAtAnyStepServesTheOldOrTheNewRelease() throws {
        let old = try ExampleBuild(["/a": [1], "/film": ExampleBuild.noise(5 << 20, seed: 1)])
        let new = try ExampleBuild(["/a": [2], "/film": ExampleBuild.noise(6 << 20, seed: 2)])
        for stop in 0... {
            let store = ExampleStore()
            store.publish(old)
            store.list.publish(new.release)
            for _ in 0..<stop { store.step(store.offer(of: [new])) }
            let wasDone = store.report.served?.index == new.release.index
            store.restart()
            store.step()
            let isWhole = store.served == (wasDone ? new : old).files
            #expect(isWhole, "after \(stop) steps")
            store.settle(from: new)
            let isNew = store.served == new.files
            #expect(isNew)
            if wasDone { return #expect(stop > 6) }
        }
    }

    @Test func fiveReleasesAreKeptAndForgettingLeavesNoOldBytes() throws {
        for number in 1...6 { store.publish(try version(number)) }
        #expect(store.holder(of: "page 1") == nil && store.holder(of: "page 2") != nil)
        #expect(store.earlier.keys.sorted() == (2...5).map { "/app-\($0).js" })
        store.list.goBack()
        store.settle()
        #expect(store.served == (try version(5).files) && store.holder(of: "script 6") == nil)
        store.list.forget(keepingCurrent: true)
        store.settle()
        #expect(store.earlier.isEmpty && (2...4).allSatisfy { store.holder(of: "page \($0)") == nil })
        store.list.forget(keepingCurrent: false)
        store.settle()
        #expect(store.served.isEmpty && !store.scratch.exists("sites/app"))
    }

    @Test func aPinnedReleaseIsNotServedAndGoesWithItsPin() throws {
        let (first, second) = (try version(1), try version(2))
        store.publish(first)
        store.pinned = [second.release.index]
        store.settle(from: second)
        #expect(store.report.holdings[second.release.index]?.isWhole == true)
        #expect(store.served == first.files && store.earlier.isEmpty)
        store.pinned = []
        store.mayDelete = false
        store.settle()
        #expect(store.holder(of: "page 2") != nil)
        store.mayDelete = true
        store.settle()
        #expect(store.holder(of: "page 2") == nil)
    }

    @Test(arguments: [false, true]) func aNodeThatWasOffKeepsItsReleaseUnlessItMayBeWithdrawn(wentBack: Bool) throws {
        let first = try version(1)
        store.publish(first)
        store.restart()
        if wentBack { store.list.goBack() }
        for number in 2...7 { store.list.publish(try version(number).release) }
        store.settle()
        #expect(store.served == (wentBack ? [:] : first.files))
        store.settle(from: try version(7))
        #expect(store.served == (try version(7).files) && store.holder(of: "page 1") == nil)
    }

    @Test(arguments: [false, true]) func damageCostsOneFileUntilItIsFetchedAgain(isSilent: Bool) throws {
        let build = try version(2)
        store.publish(try version(1))
        store.publish(build)
        try store.damage("script 2", isSilent: isSilent)
        if isSilent { store.restart() }
        store.settle()
        #expect(store.served["/app-2.js"] == .some(nil) && store.served["/index.html"] == Array("page 2".utf8))
        store.restart()
        store.step()
        #expect(store.served["/app-2.js"] == .some(nil) && store.served["/index.html"] == Array("page 2".utf8))
        let before = store.receivedBytes
        store.settle(from: build)
        #expect(store.served == build.files && store.receivedBytes - before == "script 2".utf8.count)
    }

    @Test func aDeletedFolderIsFetchedAgain() throws {
        let build = try version(1)
        store.publish(build)
        runShell("rm -r \(store.folder)")
        store.settle(from: build)
        #expect(store.served == build.files)
        store.restart()
        store.step()
        #expect(store.served == build.files)
    }

    @Test func piecesAreReadOnlyFromTheirBackendAndCommandsGetOnlyIndexes() throws {
        let build = try version(1)
        store.publish(build)
        let page = try #require(Piece(Array("page 1".utf8)))
        #expect(store.read([page]) == [Array("page 1".utf8)])
        #expect(store.read([page], of: "other").isEmpty && store.read([page], onlyOfIndexes: true).isEmpty)
        #expect(store.read(build.release.index.pieces, onlyOfIndexes: true).count == 1)
    }

    /// This is part of the stored format.
    @Test func aContentOf16KiBBeginsAtAPageBoundary() throws {
        let contents = try [5, 16_383, 16_384, 7, 20_000].map {
            Content([try #require(Piece(ExampleBuild.noise($0, seed: 1)))])
        }
        let layout = Pack(contents).layout
        #expect(layout.offsets == [0, 5, 20_480, 36_864, 40_960] && layout.length == 60_960)
    }

    /// The fixture is a data directory in format 1, with a backend's agreed list beside it.
    @Test func theFirstStoredFormatOpensWhole() throws {
        runShell("cp -r \(Project.file("Tests/Unit/Sites/Fixtures"))/. \(store.scratch.path)")
        let names = store.names
        store.paths = ["/index.html", "/über uns.html", "/assets/a.js"]
        store.list = try #require(ReleaseList(bytes: store.scratch.bytes("list")))
        store.settle()
        #expect(store.served == ["/index.html": Array("two".utf8), "/über uns.html": Array("we".utf8)])
        #expect(store.earlier == ["/assets/a.js": Array("let a = 1; let a = 1;".utf8)])
        #expect(store.list.releases.map(\.note) == ["second", "first"] && store.names == names)
    }
}

// FileWatcherTests: a change is reported once, when the files are stable.

import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeSupport

@Suite struct FileWatcherTests {
    private let scratch = Scratch()
    private let runner = ManualRunner()

    private func watcher(_ paths: [String], waitsForAll: Bool = true) -> FileWatcher {
        var watcher = FileWatcher(interval: .seconds(1), waitsForAll: waitsForAll, on: runner)
        watcher.watch(paths.map { FileState($0) })
        return watcher
    }

    private func poll(_ watcher: inout FileWatcher, isUrgent: Bool = false) throws -> [String] {
        let now = try #require(watcher.deadline)
        _ = watcher.poll(now: now)
        #expect(watcher.deadline == nil, "a slow disk must not make the owner spin")
        runner.finish()
        return watcher.poll(now: now, isUrgent: isUrgent).map { $0.path }
    }

    /// Also when the file changes right after it was read.
    @Test func aFileInADirectoryIsRewrittenAndAnotherAppears() throws {
        scratch.write("a.pem", "one")
        var watcher = watcher([scratch.path, scratch.file("b.pem")])
        scratch.write("a.pem", "another")
        #expect(try [poll(&watcher), poll(&watcher), poll(&watcher)] == [[], [scratch.path], []])
        scratch.write("b.pem", "new")
        #expect(try poll(&watcher, isUrgent: true).contains(scratch.file("b.pem")))
    }

    @Test(arguments: [false, true]) func relatedFilesWaitForEachOther(waitsForAll: Bool) throws {
        var watcher = watcher([scratch.file("a"), scratch.file("b")], waitsForAll: waitsForAll)
        scratch.write("a", "certificate")
        _ = try poll(&watcher)
        scratch.write("b", "key")
        let counts = try [poll(&watcher).count, poll(&watcher).count]
        #expect(counts == (waitsForAll ? [0, 2] : [1, 1]))
    }

    @Test func aPollOfThePreviousFilesIsIgnored() {
        var watcher = watcher([scratch.file("a"), scratch.file("b")])
        let now = Instant(nanoseconds: 0)
        _ = watcher.poll(now: now)
        watcher.watch([FileState(scratch.file("c"))])
        runner.finish()
        let changed = watcher.poll(now: now, isUrgent: true)
        #expect(changed.isEmpty)
    }
}

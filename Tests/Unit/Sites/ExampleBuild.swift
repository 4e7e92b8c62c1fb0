// ExampleBuild: a folder as `triad publish` would see it, and a node's store that a test feeds from such builds.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import NodeSites
@testable import NodeSupport
@testable import Proxy

struct ExampleBuild {
    private(set) var blocks: [Piece: [UInt8]] = [:]
    private(set) var release = Release(index: Content([]), files: 0, bytes: 0, note: "")
    let files: [String: [UInt8]]

    init(_ files: [String: [UInt8]]) throws {
        self.files = files
        let index = ReleaseIndex(try files.map { ReleaseIndex.File(path: Array($0.utf8), identity: try add($1)) })
        release = Release(index: try add(index.bytes), files: files.count, bytes: index.size, note: "")
    }

    init(texts: [String: String]) throws { try self.init(texts.mapValues { Array($0.utf8) }) }

    private mutating func add(_ bytes: [UInt8]) throws -> Content {
        Content(
            try stride(from: 0, to: bytes.count, by: Piece.bytesMax).map { offset in
                let block = Array(bytes[offset..<min(bytes.count, offset + Piece.bytesMax)])
                let piece = try #require(Piece(block))
                blocks[piece] = block
                return piece
            })
    }

    /// Bytes that differ for each seed, and in each piece.
    static func noise(_ count: Int, seed: UInt64) -> [UInt8] {
        var random = SplitMix(seed: seed)
        var bytes = [UInt8](repeating: 0, count: count)
        for offset in stride(from: 0, to: count, by: 512) { bytes[offset] = UInt8(truncatingIfNeeded: random.next()) }
        return bytes
    }
}

final class ExampleStore {
    let scratch = Scratch()
    var list = ReleaseList() { didSet { revision += 1 } }
    var pinned: [Content] = []
    var mayDelete = true
    /// The paths of all builds so far.
    var paths: Set<String> = []
    private(set) var report = SiteReport()
    private(set) var receivedBytes = 0
    private var revision: UInt64 = 0
    private var shelf: SiteShelf
    private var site: PublishedSite?

    init() { shelf = SiteShelf(dataDirectory: scratch.path) }

    var folder: String { scratch.file("sites/app") }
    var names: [String] { (Disk.names(in: folder) ?? []).sorted() }

    func restart() {
        shelf = SiteShelf(dataDirectory: scratch.path)
        site = nil
    }

    /// - Returns: whether another step is needed.
    @discardableResult func step(_ blocks: [[UInt8]] = []) -> Bool {
        var agreed = AgreedReleases()
        agreed.list = list
        agreed.revision = revision
        var goal = SiteGoal(agreed, mayDelete: mayDelete)
        goal.pinned = pinned
        receivedBytes += blocks.reduce(0) { $0 + $1.count }
        let step = shelf.step(["app": goal], mayDelete: mayDelete, received: ("app", blocks), inspects: true)
        report = step.reports["app"] ?? SiteReport()
        if let sites = step.sites { site = sites["app"] }
        return step.hasWork
    }

    /// The wanted pieces that these builds have.
    func offer(of builds: [ExampleBuild]) -> [[UInt8]] {
        paths.formUnion(builds.flatMap(\.files.keys))
        let wanted = report.holdings.values.flatMap(\.wanted)
        return wanted.compactMap { piece in builds.lazy.compactMap { $0.blocks[piece] }.first }
    }

    func settle(from builds: ExampleBuild...) {
        var hasWork = step()
        while hasWork || !offer(of: builds).isEmpty { hasWork = step(offer(of: builds)) }
    }

    func publish(_ build: ExampleBuild) {
        list.publish(build.release)
        settle(from: build)
    }

    func read(_ pieces: [Piece], of backend: String = "app", onlyOfIndexes: Bool = false) -> [[UInt8]] {
        shelf.read(pieces, of: backend, onlyOfIndexes: onlyOfIndexes)
    }

    /// What the data plane would send for each path; nil for a file that gets 503.
    var served: [String: [UInt8]?] { contents(areEarlier: false) }
    var earlier: [String: [UInt8]?] { contents(areEarlier: true) }

    private func contents(areEarlier: Bool) -> [String: [UInt8]?] {
        guard let index = site?.index else { return [:] }
        var contents: [String: [UInt8]?] = [:]
        for path in paths {
            let pool = BufferPool(smallBytes: 16 << 10, smallMax: 1)
            var key = HeadWriter(pool, pool.acquire())
            key.append(pool, ContiguousArray(path.utf8))
            guard let entry = index.entry(at: key.written(), pool), entry.isEarlier == areEarlier else { continue }
            let content = index.content(of: entry, in: nil)
            let file = Disk.File(descriptor: content.file?.file.descriptor ?? -1, path: path)
            let bytes = content.length == 0 ? [] : try? Disk.read(file, at: content.offset, count: content.length)
            contents.updateValue(bytes, forKey: path)
        }
        return contents
    }

    /// The path of the file on the disk that contains this text.
    func holder(of text: String) -> String? {
        names.first { Data(scratch.bytes("sites/app/\($0)")).range(of: Data(text.utf8)) != nil }.map {
            "\(folder)/\($0)"
        }
    }

    /// Overwrites the first byte of a text in place.
    /// - Parameter isSilent: the file keeps its time, as if a sector had decayed.
    func damage(_ text: String, isSilent: Bool) throws {
        let path = try #require(holder(of: text))
        let time = try #require(Disk.modifiedMs(path))
        let offset = try #require(Data(contentsOf: URL(filePath: path)).range(of: Data(text.utf8))).lowerBound
        let file = try Disk().open(path, .create)
        defer { Disk().close(file) }
        try Disk().write(file, [0], at: offset)
        if isSilent { Disk.setModified(path, ms: time) }
    }
}

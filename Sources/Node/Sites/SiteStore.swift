// SiteStore: the releases of one backend on this node's disk. It works towards a `SiteGoal` in bounded steps. Blocking.
//
//   sites/BACKEND/HASH       a pack; a release has one for its index, and those that `Pack.all` derives from the index
//   sites/BACKEND/served     the release that the node served last
//
// A missing piece is copied from another pack if possible. Otherwise the report names it, and `receive` gets it.

import Gossip
import NodeSupport
import Proxy

final class SiteStore {
    /// The space that releases leave free for the cluster's log.
    static let reserveBytes = 128 << 20
    private static let servedName = "served"

    private let folder: String
    private var goal = SiteGoal(AgreedReleases(), mayDelete: false)
    private var packs: [String: StoredPack] = [:]
    /// The packs of each release whose index could be read.
    private var layouts: [Content: [Pack]] = [:]
    private var places: [Piece: [(pack: StoredPack, position: Int)]] = [:]
    private var served: Release?
    /// What `site` was made of.
    private var source: [String] = []
    private(set) var site: PublishedSite?
    private(set) var report = SiteReport()
    private var needsCleaning = true

    init(folder: String) {
        self.folder = folder
        var reader = ByteReader((try? Disk().read("\(folder)/\(Self.servedName)", limit: 4_096)) ?? [])
        let release = Release(from: &reader)
        served = reader.finished ? release : nil
    }

    /// The store holds nothing, and its folder is gone.
    var isEmpty: Bool { goal.mayDelete && !needsCleaning && packs.isEmpty }

    // MARK: Pieces

    /// nil if this node lacks the piece.
    func read(_ piece: Piece) -> [UInt8]? {
        for (pack, position) in places[piece, default: []] {
            let wasSealed = pack.isSealed
            if let bytes = pack.read(position) { return bytes }
            if wasSealed { report.damaged.append("\(folder)/\(pack.pack.name)") }
        }
        return nil
    }

    func isPartOfIndex(_ piece: Piece) -> Bool { layouts.keys.contains { $0.pieces.contains(piece) } }

    func pinnedPath(of content: Content) -> String? {
        let files = goal.pinned.flatMap { read($0).flatMap(ReleaseIndex.init(bytes:))?.files ?? [] }
        return files.first { $0.identity == content }.map { String(decoding: $0.path, as: UTF8.self) }
    }

    /// Stores each block wherever its piece is missing, and ignores the others.
    func receive(_ blocks: [[UInt8]]) throws(DiskError) {
        try store(blocks.compactMap { bytes in Piece(bytes).map { ($0, bytes) } })
    }

    private func store(_ blocks: [(piece: Piece, bytes: [UInt8])]) throws(DiskError) {
        var writes: [String: [(position: Int, bytes: [UInt8])]] = [:]
        for (piece, bytes) in blocks {
            // One step writes a piece once. Further places get copies later, so that steps stay short.
            guard let place = places[piece]?.first(where: { $0.pack.states[$0.position] == .missing }) else { continue }
            writes[place.pack.pack.name, default: []].append((place.position, bytes))
        }
        for (name, blocks) in writes {
            try packs[name]?.write(blocks)
            try packs[name]?.sealIfWhole()
        }
    }

    // MARK: Work

    /// Reopens the packs that another program has touched, which verifies them again.
    func inspect() {
        for (name, pack) in packs where pack.wasTouched {
            report.damaged.append("\(folder)/\(name)")
            packs[name] = nil
            places = [:]
            source = []
        }
    }

    /// - Parameter budget: the bytes that this step may still read or write.
    func advance(to goal: SiteGoal, budget: inout Int, problem: DiskError?) {
        if goal != self.goal { needsCleaning = true }
        self.goal = goal
        report.holdings = [:]
        report.problem = problem.map(Self.text) ?? ""
        do throws(DiskError) {
            // Deleting comes first, because it may make room.
            try clean()
            for index in held where problem == nil { report.holdings[index] = try complete(index, budget: &budget) }
        } catch { report.problem = Self.text(error) }
        // An error may have ended the step before it came to a release that is whole.
        for index in held where report.holdings[index] == nil && isWhole(index) {
            report.holdings[index] = ReleaseHolding(isWhole: true)
        }
        serve()
        do throws(DiskError) { try clean() } catch { report.problem = Self.text(error) }
        if !needsCleaning { report.revision = goal.agreed.revision }
    }

    /// Verifies the sealed packs, once in each run of the node.
    func scrub(budget: inout Int) {
        for pack in packs.values where pack.isSealed && pack.unverifiedCount > 0 {
            verify(pack, budget: &budget)
            if !pack.isSealed {
                report.damaged.append("\(folder)/\(pack.pack.name)")
                budget = 0
            }
        }
    }

    func takeReport() -> SiteReport {
        defer { report.damaged = [] }
        return report
    }

    private static func text(_ error: DiskError) -> String {
        "\(error); \(error.isFull ? "free disk space" : "check the disk and the data directory's permissions")"
    }

    private var listed: [Release] { goal.agreed.list?.releases ?? [] }

    /// The release that this node served last, if the list has lost it only by age.
    private var outdated: Release? {
        guard let served, !listed.contains(where: { $0.index == served.index }) else { return nil }
        guard let list = goal.agreed.list else { return served }
        return list.tolerates(served) && !(listed.isEmpty && goal.mayDelete) ? served : nil
    }

    /// The releases to keep, in the order in which they are completed.
    private var held: [Content] {
        var seen: Set<Content> = []
        let all =
            listed.prefix(1).map(\.index) + goal.pinned
            + (listed.dropFirst() + [outdated].compactMap(\.self)).map(\.index)
        return all.filter { seen.insert($0).inserted }
    }

    private func complete(_ index: Content, budget: inout Int) throws(DiskError) -> ReleaseHolding {
        var holding = try complete([Pack([index])], budget: &budget)
        if layouts[index] == nil {
            guard holding.isWhole else { return holding }
            guard let bytes = read(index) else { return try complete([Pack([index])], budget: &budget) }
            guard let files = ReleaseIndex(bytes: bytes) else {
                return ReleaseHolding(
                    problem: "it can't read the release's index; run the same version of Triad everywhere")
            }
            layouts[index] = Pack.all(of: files)
        }
        holding = try complete(packs(of: index), budget: &budget)
        if outdated?.index == index, !goal.pinned.contains(index) { holding.wanted = [] }
        return holding
    }

    private func complete(_ layout: [Pack], budget: inout Int) throws(DiskError) -> ReleaseHolding {
        let stored = try open(layout)
        var holding = ReleaseHolding()
        for pack in stored where !pack.isSealed {
            verify(pack, budget: &budget)
            try pack.sealIfWhole()
        }
        let neededBytes = stored.reduce(0) { $0 + $1.missingBytes }
        let free = neededBytes > 0 ? try Disk.freeBytes(at: folder) : .max
        if free - Self.reserveBytes < neededBytes {
            holding.problem =
                "its disk has \(StatusText.size(free)) free at \(folder), but the release needs \(StatusText.size(neededBytes)), "
                + "and the cluster's log \(StatusText.size(Self.reserveBytes)); free disk space"
        } else {
            holding.wanted = try copyMissing(of: stored, budget: &budget)
        }
        holding.missingBytes = stored.reduce(0) { $0 + $1.missingBytes }
        holding.isWhole = stored.allSatisfy(\.isSealed)
        return holding
    }

    private func verify(_ pack: StoredPack, budget: inout Int) {
        guard pack.unverifiedCount > 0 else { return }
        for position in pack.states.indices where pack.states[position] == .unverified && budget > 0 {
            _ = pack.read(position)
            budget -= pack.pieces[position].size
        }
    }

    /// - Returns: the next pieces that no pack has.
    private func copyMissing(of stored: [StoredPack], budget: inout Int) throws(DiskError) -> [Piece] {
        var wanted: [Piece] = []
        var wantedBytes = 0
        var seen: Set<Piece> = []
        for pack in stored where !pack.isSealed {
            var copies: [(position: Int, bytes: [UInt8])] = []
            for (position, piece) in pack.pieces.enumerated() where pack.states[position] == .missing {
                guard budget > 0, wantedBytes < Piece.bytesMax, wanted.count < Piece.batchMax else { break }
                if let bytes = read(piece) {
                    copies.append((position, bytes))
                    budget -= piece.size
                } else if seen.insert(piece).inserted {
                    wanted.append(piece)
                    wantedBytes += piece.size
                }
            }
            guard !copies.isEmpty else { continue }
            try pack.write(copies)
            try pack.sealIfWhole()
        }
        return Piece.batch(of: wanted)
    }

    // MARK: Files

    private func packs(of index: Content) -> [Pack] { [Pack([index])] + layouts[index, default: []] }

    private func open(_ layout: [Pack]) throws(DiskError) -> [StoredPack] {
        if places.isEmpty { for pack in packs.values { addPlaces(of: pack) } }
        for pack in layout where packs[pack.name] == nil {
            for path in [Disk.parent(of: folder), folder] where try Disk().makeDirectory(path) {
                try Disk().syncDirectory(Disk.parent(of: path))
            }
            let stored = try StoredPack(pack, in: folder)
            packs[pack.name] = stored
            addPlaces(of: stored)
        }
        return layout.compactMap { packs[$0.name] }
    }

    private func addPlaces(of pack: StoredPack) {
        for (position, piece) in pack.pieces.enumerated() { places[piece, default: []].append((pack, position)) }
    }

    /// Deletes the packs of no held release.
    private func clean() throws(DiskError) {
        guard needsCleaning, goal.mayDelete, goal.agreed.list != nil else { return }
        let held = held
        layouts = layouts.filter { held.contains($0.key) }
        // Any pack may belong to an index that is on the disk, but hasn't been read.
        func isAbsent(_ index: Content) -> Bool { packs[Pack([index]).name]?.states.contains(.missing) == true }
        guard held.allSatisfy({ layouts[$0] != nil || isAbsent($0) }) else { return }
        var kept = Set(held.flatMap(packs(of:)).map(\.name))
        if packs.keys.contains(where: { !kept.contains($0) }) {
            packs = packs.filter { kept.contains($0.key) }
            places = [:]
            for pack in packs.values { addPlaces(of: pack) }
        }
        if let served, held.contains(served.index) { kept.insert(Self.servedName) } else { served = nil }
        let unused = (Disk.names(in: folder) ?? []).filter { !kept.contains($0) }
        for name in unused { try Disk().remove("\(folder)/\(name)") }
        if !unused.isEmpty { try Disk().syncDirectory(folder) }
        if held.isEmpty { Disk.removeEmptyDirectory(folder) }
        needsCleaning = false
    }

    // MARK: Serving

    private func isWhole(_ index: Content) -> Bool {
        layouts[index] != nil && packs(of: index).allSatisfy { packs[$0.name]?.isSealed == true }
    }

    private func read(_ index: Content) -> [UInt8]? {
        let blocks = index.pieces.map(read)
        return blocks.contains(nil) ? nil : blocks.flatMap { $0 ?? [] }
    }

    /// Serves the newest whole release. Damage to the one in use costs only the damaged files, and never brings an older one back.
    private func serve() {
        let candidates = listed + [outdated].compactMap(\.self)
        let usable = candidates.drop { $0.index != served?.index && !isWhole($0.index) }
        report.served = nil
        guard let release = usable.first else {
            (site, source) = (nil, [])
            return
        }
        let indexes = [release.index] + usable.dropFirst().map(\.index).filter(isWhole)
        let stored = indexes.flatMap { layouts[$0, default: []] }.compactMap { packs[$0.name] }
        let fresh =
            indexes.map(\.id.description)
            + stored.filter { !$0.isSealed }.map { "\($0.pack.name) \($0.unverifiedCount == 0)" }
        if fresh != source {
            if let made = makeSite(of: indexes, stored) {
                (site, source) = (made, fresh)
            } else if source.first != fresh.first {
                site = nil
            }
        }
        guard site != nil else { return }
        report.served = release
        guard release != served else { return }
        served = release
        needsCleaning = true
        var writer = ByteWriter()
        release.write(to: &writer)
        // Without this file, a node that starts serves only whole releases of the list.
        try? Disk().replace("\(folder)/\(Self.servedName)", with: writer.bytes)
    }

    /// nil if the first index can't be read.
    private func makeSite(of indexes: [Content], _ stored: [StoredPack]) -> PublishedSite? {
        var contents: [Content: SiteContent] = [:]
        var seen: Set<String> = []
        for pack in stored where seen.insert(pack.pack.name).inserted { pack.addPlaces(to: &contents) }
        var paths: Set<[UInt8]> = []
        let releases = indexes.map { index in
            read(index).flatMap(ReleaseIndex.init(bytes:))?.files.compactMap { file -> SiteFile? in
                guard paths.insert(file.path).inserted else { return nil }
                let absent = SiteContent(file: nil, offset: 0, length: file.identity.size, tag: (0, 0))
                return SiteFile(
                    path: file.path, identity: contents[file.identity] ?? absent,
                    zstd: file.zstd.flatMap { contents[$0] },
                    brotli: file.brotli.flatMap { contents[$0] }, gzip: file.gzip.flatMap { contents[$0] })
            }
        }
        guard let current = releases.first ?? nil else { return nil }
        return PublishedSite(current: current, earlier: releases.dropFirst().flatMap { $0 ?? [] })
    }
}

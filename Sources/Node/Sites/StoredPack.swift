// StoredPack: an open pack, and which of its pieces are on the disk. Blocking.
//
//   missing ── written and synced ──▶ good ◀── its hash matches ── unverified ── its hash differs ──▶ missing
//
// A whole pack is *sealed*: it gets a fixed modification time, which any write replaces. A sealed pack is served before it
// is verified, so a start doesn't wait for gigabytes. Of any other pack, only good pieces count.

import NodeSupport
import Proxy

final class StoredPack {
    enum State { case unverified, good, missing }

    private static let sealMs: Int64 = 1_000_000_000_000

    let pack: Pack
    let pieces: [Piece]
    private(set) var states: [State]
    private(set) var isSealed: Bool
    private let offsets: [Int]
    /// The sum of the pieces' sizes.
    private let size: Int
    private let path: String
    private let file: Disk.File
    /// Closes the descriptor, after the last download from it has ended.
    private let shared: ContentFile
    private let identity: [UInt64]?
    private var goodBytes = 0
    private(set) var unverifiedCount: Int

    /// Creates the file if there is none.
    init(_ pack: Pack, in folder: String) throws(DiskError) {
        self.pack = pack
        path = "\(folder)/\(pack.name)"
        file = try Disk().open(path, .create)
        identity = Disk.identity(of: path)
        pieces = pack.contents.flatMap(\.pieces)
        let layout = pack.layout
        offsets = zip(layout.offsets, pack.contents).flatMap { stride(from: $0, to: $0 + $1.size, by: Piece.bytesMax) }
        size = pieces.reduce(0) { $0 + $1.size }
        let length: Int
        do throws(DiskError) {
            length = try Disk().length(file)
            // The data plane needs the final length from the start.
            if length != layout.length { try Disk().truncate(file, to: layout.length) }
        } catch {
            Disk().close(file)
            throw error
        }
        shared = ContentFile(descriptor: file.descriptor)
        isSealed = length == layout.length && Disk.modifiedMs(path) == Self.sealMs
        states = offsets.map { $0 < length ? .unverified : .missing }
        unverifiedCount = states.count { $0 == .unverified }
    }

    var missingBytes: Int { isSealed ? 0 : size - goodBytes }

    /// Another program has written to the file, or has replaced or removed it.
    var wasTouched: Bool {
        Disk.identity(of: path) != identity || isSealed && Disk.modifiedMs(path) != Self.sealMs
    }

    /// The piece's bytes; nil if it is missing, unreadable or damaged.
    func read(_ position: Int) -> [UInt8]? {
        guard states[position] != .missing else { return nil }
        let bytes = try? Disk.read(file, at: offsets[position], count: pieces[position].size)
        let isGood = bytes.flatMap(Piece.init) == pieces[position]
        set(position, to: isGood ? .good : .missing)
        if !isGood, isSealed {
            isSealed = false
            Disk.setModified(path, ms: System.wallMilliseconds())
        }
        return isGood ? bytes : nil
    }

    /// - Parameter blocks: by position, the verified bytes of missing pieces.
    func write(_ blocks: [(position: Int, bytes: [UInt8])]) throws(DiskError) {
        for (position, bytes) in blocks { try Disk().write(file, bytes, at: offsets[position]) }
        try Disk().sync(file)
        for (position, _) in blocks { set(position, to: .good) }
    }

    func sealIfWhole() throws(DiskError) {
        guard !isSealed, goodBytes == size else { return }
        try Disk().sync(file)
        Disk.setModified(path, ms: Self.sealMs)
        try Disk().syncDirectory(Disk.parent(of: path))
        isSealed = true
    }

    /// Where the data plane finds each content.
    func addPlaces(to places: inout [Content: SiteContent]) {
        var position = 0
        for (content, offset) in zip(pack.contents, pack.layout.offsets) {
            let count = content.pieces.count
            let isWhole = isSealed || states[position..<position + count].allSatisfy { $0 == .good }
            if isWhole || places[content] == nil {
                places[content] = SiteContent(
                    file: isWhole ? shared : nil, offset: offset, length: content.size, tag: content.id.tag)
            }
            position += count
        }
    }

    private func set(_ position: Int, to state: State) {
        if states[position] == .unverified { unverifiedCount -= 1 }
        if states[position] == .good { goodBytes -= pieces[position].size }
        if state == .good { goodBytes += pieces[position].size }
        states[position] = state
    }
}

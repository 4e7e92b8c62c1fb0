// Pack: one file of the store, and which contents of a release it holds. Pure, and part of the stored format.
//
// A pack is named after its contents, so releases share the packs that a publish leaves unchanged.

import Proxy

struct Pack: Sendable {
    /// A file of this size gets a pack of its own. Smaller files share packs, which average half of it or more.
    static let targetBytes = 4 << 20

    /// A content of this size begins at a page boundary. From any other offset, sendfile(2) takes a third more time.
    private static let alignedBytesMin = 16 << 10
    private static let pageBytes = 4 << 10

    /// In the order in which they are stored.
    let contents: [Content]
    let name: String

    init(_ contents: [Content]) {
        self.contents = contents
        name = Content.id(of: contents).description
    }

    /// Where each content begins, and the length of the file.
    var layout: (offsets: [Int], length: Int) {
        var end = 0
        let offsets = contents.map { content in
            let unit = content.size >= Self.alignedBytesMin ? Self.pageBytes : 1
            let offset = (end + unit - 1) / unit * unit
            end = offset + content.size
            return offset
        }
        return (offsets, end)
    }

    /// A small file's hash selects its pack. A file stays with its compressed forms, so one change rewrites two packs.
    static func all(of index: ReleaseIndex) -> [Pack] {
        var seen: Set<[Content]> = []
        let files = index.files.map(\.contents).filter { seen.insert($0).inserted }
            .map { (id: Content.id(of: $0), contents: $0, size: $0.reduce(0) { $0 + $1.size }) }
            .sorted { $0.id < $1.id }
        let small = files.filter { $0.size < targetBytes }
        let smallBytes = small.reduce(0) { $0 + $1.size }
        var count = 1
        while count * targetBytes < smallBytes { count *= 2 }
        var shared = [[Content]](repeating: [], count: count)
        for file in small { shared[Int(file.id.tag.0 % UInt64(count))] += file.contents }
        let large = files.filter { $0.size >= targetBytes }.map(\.contents)
        return (shared.filter { !$0.isEmpty } + large).map(Pack.init)
    }
}

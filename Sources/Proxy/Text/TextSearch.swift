// TextSearch: finds a string in a byte stream that arrives in pieces, in linear time (Knuth, Morris and Pratt, 1977).
// Pure.

struct TextSearch: Sendable {
    private let text: [UInt8]
    /// The KMP failure table: for each prefix of the text, the length of its longest proper prefix that is also a
    /// suffix.
    private let overlaps: [Int]
    /// The length of the text's prefix that the latest bytes match.
    private var matched = 0

    var isFound: Bool { matched == text.count }

    init(_ text: some Collection<UInt8>) {
        self.text = Array(text)
        var (overlaps, overlap) = ([0], 0)
        for byte in self.text.dropFirst() {
            while overlap > 0, self.text[overlap] != byte { overlap = overlaps[overlap - 1] }
            if self.text[overlap] == byte { overlap += 1 }
            overlaps.append(overlap)
        }
        self.overlaps = overlaps
    }

    /// Scans more bytes, and stops at the first match.
    mutating func read(_ bytes: some Sequence<UInt8>) {
        for byte in bytes {
            if isFound { return }
            while matched > 0, text[matched] != byte { matched = overlaps[matched - 1] }
            if text[matched] == byte { matched += 1 }
        }
    }
}

extension Collection<UInt8> {
    /// Whether the collection contains `text` as a contiguous sequence.
    func holds(_ text: some Collection<UInt8>) -> Bool {
        var search = TextSearch(text)
        search.read(self)
        return search.isFound
    }
}

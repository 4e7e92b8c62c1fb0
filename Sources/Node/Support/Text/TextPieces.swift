// TextPieces: small text helpers: splitting by byte length, trimming, and formatting lists and numbers.

extension StringProtocol where SubSequence == Substring {
    /// The longest prefix that fits `limit` bytes of UTF-8.
    package func cut(toBytes limit: Int) -> Substring {
        guard utf8.count > limit else { return self[...] }
        var count = limit
        while true {
            if let end = String.Index(utf8.index(startIndex, offsetBy: count), within: self) { return self[..<end] }
            count -= 1
        }
    }

    /// Splits the text into parts of at most `limit` bytes, preferably at line breaks.
    package func pieces(ofBytes limit: Int) -> [Substring] {
        var pieces: [Substring] = []
        var rest = self[...]
        while rest.utf8.count > limit {
            let piece = rest.cut(toBytes: limit)
            // A single character exceeds the limit and can't be split.
            guard !piece.isEmpty else { break }
            let end = piece.dropFirst().lastIndex(where: \.isNewline) ?? piece.endIndex
            pieces.append(rest[..<end])
            rest = rest[end...].drop(while: \.isNewline)
        }
        return rest.isEmpty ? pieces : pieces + [rest]
    }
}

extension StringProtocol {
    /// Without space, tabs and line ends around it.
    package var trimmed: Substring {
        let text = Substring(self).drop(while: \.isWhitespace)
        return text.lastIndex { !$0.isWhitespace }.map { text.prefix(through: $0) } ?? text
    }
}

extension [String] {
    /// `n1`, `n1 and n2`, `n1, n2 and n3`.
    package var listed: String {
        guard let last, count > 1 else { return first ?? "" }
        return "\(dropLast().joined(separator: ", ")) and \(last)"
    }

    /// Lists at most `limit` elements: `a, b, c and 7 more`.
    package func listed(atMost limit: Int) -> String {
        count <= limit ? listed : "\(prefix(limit).joined(separator: ", ")) and \(count - limit) more"
    }

    /// The first `limit` elements, and `and 7 more` in place of the rest.
    package func abridged(to limit: Int) -> [String] {
        count <= limit ? self : prefix(limit) + ["and \(count - limit) more"]
    }
}

extension Double {
    /// `200` rather than `200.0`.
    package var formatted: String { self == rounded() && magnitude < 1e15 ? String(Int(self)) : String(self) }
}

extension Collection<UInt8> {
    /// The bytes as a MAC address: `02:77:00:00:00:0b`.
    package var stationText: String {
        let digits = Array("0123456789abcdef")
        return map { String([digits[Int($0 >> 4)], digits[Int($0 & 15)]]) }.joined(separator: ":")
    }
}

// Nearest: suggests the known word closest to a misspelled key, value, command or option.

package enum Nearest {
    private static let shownMax = 64

    /// The known word closest to `word`, if it is close enough to be a typo and isn't its opposite. A tie goes to one with
    /// the same initial (`uban` is `unban`), and then to the first.
    package static func match(_ word: String, in known: [String]) -> String? {
        let limit = max(1, word.count / 3)
        var best: (word: String, distance: Int)?
        for candidate in known.filter({ $0.first == word.first }) + known.filter({ $0.first != word.first }) {
            if negates(word, candidate) || negates(candidate, word) { continue }
            let distance = distance(word.lowercased(), candidate.lowercased())
            let isWholePart = candidate.count > 3 && word.count > candidate.count && word.hasPrefix(candidate)
            let isNearest = best.map { distance < $0.distance } ?? true
            if distance <= limit || isWholePart, isNearest { best = (candidate, distance) }
        }
        return best?.word
    }

    private static func negates(_ word: String, _ other: String) -> Bool {
        let (word, other) = (word.lowercased().drop { $0 == "-" }, other.lowercased().drop { $0 == "-" })
        return ["un", "de", "dis", "no", "no-", "not"].contains {
            word.hasPrefix($0) && word.dropFirst($0.count) == other
        }
    }

    /// `did you mean "x"?`, or the list of known words.
    package static func suggestion(_ word: String, in known: [String]) -> String {
        if let match = match(word, in: known) { return "did you mean \"\(match)\"?" }
        return "known: " + known.prefix(shownMax).joined(separator: ", ") + (known.count > shownMax ? ", …" : "")
    }

    /// Insertions, deletions, replacements and swaps of neighbours between two words (optimal string alignment).
    static func distance(_ left: String, _ right: String) -> Int {
        let left = Array(left.unicodeScalars.prefix(64))
        let right = Array(right.unicodeScalars.prefix(64))
        if left.isEmpty || right.isEmpty { return max(left.count, right.count) }
        var twoAgo: [Int] = []
        var previous = Array(0...right.count)
        for row in 1...left.count {
            var current = [row]
            for column in 1...right.count {
                let same = left[row - 1] == right[column - 1]
                var cost = min(previous[column] + 1, current[column - 1] + 1, previous[column - 1] + (same ? 0 : 1))
                if row > 1, column > 1, left[row - 1] == right[column - 2], left[row - 2] == right[column - 1] {
                    cost = min(cost, twoAgo[column - 2] + 1)
                }
                current.append(cost)
            }
            twoAgo = previous
            previous = current
        }
        return previous[right.count]
    }
}

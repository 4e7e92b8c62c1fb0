// PathSecrets: shortens the parts of a path that look like secrets, such as the token of a password reset link. Pure.
//
// Only readers of the history call it, so requests cost no more. Names consist of short parts, each in one case or made
// of words. `/reset/cf3k9x-8b1e44d07a5c92f6` becomes `/reset/cf3k...`, and `/photos/IMG_20261230_101112.JPG` stays.

public enum PathSecrets {
    private static let secretBytesMin = 16
    private static let keptBytes = 4
    /// No word is this long.
    private static let letterRunMin = 24
    /// As many syllables that are no words make a segment random. `iPhone15ProMax256GB` has three.
    private static let fragmentsMin = 4
    private static let uuidLengths = [8, 4, 4, 4, 12]

    public static func shortened(_ path: String) -> String {
        String(decoding: shortened(Array(path.utf8)), as: UTF8.self)
    }

    /// Leaves everything before the first slash, which may be a method or a host, as it is.
    static func shortened(_ text: [UInt8]) -> [UInt8] {
        let segments = text.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        var result = Array(segments.first ?? [])
        for segment in segments.dropFirst() {
            result.append(UInt8(ascii: "/"))
            result += looksRandom(segment) ? Array(segment.prefix(keptBytes)) + Array("...".utf8) : Array(segment)
        }
        return result
    }

    /// The scheme and the host of a URL; empty if it has none.
    static func origin(of url: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let parts = url.split(separator: UInt8(ascii: "/"), maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count >= 3, parts[1].isEmpty else { return [] }
        return url[..<parts[2].endIndex]
    }

    private static func looksRandom(_ segment: ArraySlice<UInt8>) -> Bool {
        guard segment.count >= secretBytesMin else { return false }
        let words = words(of: segment)
        // The groups of a license key mix letters and digits.
        let mixedCount = words.count { digitChanges(in: $0) > 0 }
        let isKey = words.count >= 4 && words.allSatisfy { $0.count >= 4 } && mixedCount > words.count / 2
        return isKey || words.map(\.count) == uuidLengths || words.contains(where: isToken)
            || words.filter(hasBothCases).flatMap(syllables).count(where: isFragment) >= fragmentsMin
    }

    /// Whether a word is too long for a name, or for a name with a number.
    private static func isToken(_ word: ArraySlice<UInt8>) -> Bool {
        guard word.count >= secretBytesMin else { return false }
        if hasBothCases(word) { return digitChanges(in: word) > 4 }
        return word.count >= letterRunMin || digitChanges(in: word) > 1 || word.allSatisfy(isDigit)
    }

    private static func digitChanges(in word: ArraySlice<UInt8>) -> Int {
        zip(word, word.dropFirst()).count { isDigit($0) != isDigit($1) }
    }

    private static func hasBothCases(_ word: ArraySlice<UInt8>) -> Bool {
        word.contains(where: isCapital) && word.contains { !isCapital($0) && !isDigit($0) }
    }

    /// The letters of a word, split at digits and before capitals.
    private static func syllables(of word: ArraySlice<UInt8>) -> [[UInt8]] {
        let separator = UInt8(ascii: "0")
        let marked: [UInt8] = word.flatMap { isCapital($0) ? [separator, Bytes.lowercased($0)] : [$0] }
        return marked.split(whereSeparator: isDigit).map { Array($0) }
    }

    private static func isFragment(_ syllable: [UInt8]) -> Bool {
        syllable.count < 3 || !syllable.contains { "aeiouy".utf8.contains($0) }
    }

    /// The runs of letters and digits. A percent-encoded byte separates them.
    private static func words(of segment: ArraySlice<UInt8>) -> [ArraySlice<UInt8>] {
        segment.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false).enumerated().flatMap {
            $1.dropFirst($0 == 0 ? 0 : 2).split { !isDigit($0) && !isCapital($0 & ~0x20) }
        }
    }

    private static func isDigit(_ byte: UInt8) -> Bool { UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte }
    private static func isCapital(_ byte: UInt8) -> Bool { UInt8(ascii: "A")...UInt8(ascii: "Z") ~= byte }
}

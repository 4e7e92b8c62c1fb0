// PathSecrets: shortens the parts of a path that look like secrets, such as the token of a password reset link. Pure.
//
// Only readers of the history call it, so requests cost no more. A segment looks random if it is long and isn't made of
// words. `/reset/cf3k9x-8b1e44d07a5c92f6` becomes `/reset/cf3k...`, and `/blog/triad-on-debian-12` stays.

public enum PathSecrets {
    private static let secretBytesMin = 16
    private static let keptBytes = 4
    /// No word is this long.
    private static let lowercaseRunMin = 24
    private static let digitChangesMin = 4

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
        let digitChanges = words.reduce(0) { sum, word in
            sum + zip(word, word.dropFirst()).count { isDigit($0) != isDigit($1) }
        }
        let capitals = words.joined().count(where: isCapital)
        let hasLongWord = words.contains { word in
            word.count >= secretBytesMin && word.contains(where: isDigit)
                || word.count >= lowercaseRunMin && !word.contains(where: isCapital)
        }
        return digitChanges >= digitChangesMin || capitals * 4 >= segment.count || hasLongWord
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

// Words: scanning eight bytes at a time matches a bytewise scan at every offset.

import Testing

@testable import Proxy

@Suite struct WordsTests {
    /// Each scanner, with its bytewise reference.
    private static let ways:
        [(name: String, byWords: @Sendable ([UInt8]) -> Int?, belongs: @Sendable (UInt8) -> Bool)] = [
            ("value", { Bytes.skipValue($0.span, $0.indices) }, Bytes.isValue),
            ("token", { Bytes.skipToken($0.span, $0.indices) }, { Bytes.isToken($0) }),
            (
                "small token", { Bytes.skipSmallToken($0.span, $0.indices) },
                { Bytes.isToken($0) && Bytes.lowercased($0) == $0 }
            ),
            ("visible", { Bytes.skipVisible($0.span, $0.indices) }, { 0x21...0x7e ~= $0 }),
            ("plain", { Bytes.skipPlain($0.span, $0.indices) }, isPlain),
            ("path", { Bytes.skipPath($0.span, $0.indices) }, { !Bytes.endsPath($0) }),
            ("line feed", { Bytes.find(Bytes.lf, $0.span, $0.indices) }, { $0 != Bytes.lf }),
        ]

    private static func isPlain(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "."):
            true
        default: false
        }
    }

    private func compare(_ bytes: [UInt8]) {
        for way in Self.ways {
            let found = way.byWords(bytes)
            let expected = bytes.firstIndex { !way.belongs($0) } ?? (way.name == "line feed" ? nil : bytes.count)
            if found != expected {
                Issue.record("\(way.name) in \(bytes): found at \(found ?? -1)")
            }
        }
    }

    @Test func everyByteAtEveryPlace() {
        for length in [1, 7, 8, 9, 16, 21] {
            for place in 0..<length {
                for byte in UInt8.min...UInt8.max {
                    var bytes = [UInt8](repeating: UInt8(ascii: "x"), count: length) + [Bytes.cr, Bytes.lf]
                    bytes[place] = byte
                    compare(bytes)
                }
            }
        }
    }

    /// Adjacent bytes must not affect each other.
    @Test func everyPairOfBytes() {
        for first in UInt8.min...UInt8.max {
            for second in UInt8.min...UInt8.max {
                compare([0x80, first, second, 0xff, 0x20, 0x09, 0x7e, 0x21, Bytes.cr, Bytes.lf])
                compare([0x61, first, second, 0x7a, 0x41, 0x5a, 0x2d, 0x39, Bytes.cr, Bytes.lf])
            }
        }
    }

    @Test func rangesEndWhereTheySay() {
        let bytes = Array("abc.example-1:80\r\n".utf8)
        func plainEnd(_ range: Range<Int>) -> Int { Bytes.skipPlain(bytes.span, range) }
        func colon(_ range: Range<Int>) -> Int? { Bytes.find(Bytes.colon, bytes.span, range) }
        for end in 0...13 {
            #expect(plainEnd(0..<end) == end)
            #expect(colon(0..<end) == nil)
        }
        #expect(plainEnd(2..<bytes.count) == 13)
        #expect(colon(13..<14) == 13)
    }

    /// All mixes of line ends, at every offset in and across the blocks.
    @Test func findsTheFirstEmptyLine() {
        let letter = UInt8(ascii: "x")
        let alphabet = [Bytes.cr, Bytes.lf, Bytes.tab, letter]
        for pattern in 0..<1_024 {
            let middle = (0..<5).map { alphabet[pattern >> (2 * $0) & 3] }
            for (before, after) in [(0, 0), (0, 20), (11, 0), (12, 1), (13, 20), (14, 20), (15, 20), (16, 0), (30, 3)] {
                let bytes = Array(repeating: letter, count: before) + middle + Array(repeating: letter, count: after)
                let endings = [[Bytes.lf, Bytes.lf], [Bytes.lf, Bytes.cr, Bytes.lf]]
                let expected = (0...bytes.count).first { end in
                    endings.contains { bytes.prefix(end).suffix($0.count).elementsEqual($0) }
                }
                let found = Bytes.findEmptyLine(bytes.span, from: 0)
                #expect(found == expected, "\(bytes)")
            }
        }
    }

    @Test func aHashDependsOnEveryByteOfItsRangeAndOnNoOther() {
        func hash(_ text: [UInt8], margin: Int = 0) -> UInt64 {
            let around = [UInt8](repeating: 0xff, count: margin)
            let framed = around + text + around
            return Bytes.hash(framed.span, margin..<margin + text.count, seed: 1)
        }
        var seen: Set<UInt64> = []
        for length in 0...33 {
            let text = [UInt8](repeating: 0, count: length)
            #expect(hash(text) == hash(text, margin: 9))
            #expect(seen.insert(hash(text)).inserted)
            for place in text.indices {
                var changed = text
                changed[place] = 1
                #expect(seen.insert(hash(changed)).inserted, "byte \(place) of \(length)")
            }
        }
    }

    /// Literals of many lengths, with one byte varied.
    @Test func comparingWithLiterals() {
        let literals: [StaticString] = [
            "", "a", "te", "via", "host", "proxy", "cookie", "upgrade", "x-[{@`~1", "forwarded", "x-forwarded-for",
            "www-authenticate", "transfer-encoding",
        ]
        for literal in literals {
            let text = Array(literal.description.utf8)
            func isEqual(_ bytes: [UInt8]) -> (inAnyCase: Bool, exactly: Bool) {
                // Pad both sides.
                let framed = [0x20] + bytes + [0x20]
                let range = 1..<bytes.count + 1
                return (
                    Bytes.equal(framed.span, range, literal), Bytes.equalExactly(framed.span, range, literal)
                )
            }
            #expect(isEqual(text) == (true, true) && isEqual(text + [0x20]) == (false, false))
            for place in text.indices {
                for byte in UInt8.min...UInt8.max {
                    var bytes = text
                    bytes[place] = byte
                    let expected = (Bytes.lowercased(byte) == text[place], byte == text[place])
                    #expect(isEqual(bytes) == expected, "\(byte) at \(place) of \(literal)")
                }
            }
        }
    }
}

// ConfigurationSavedFilesTests: file encodings: UTF-8 and UTF-16 with and without a BOM, and code pages. A file is
// decoded correctly, or the error says why it can't be.

import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationSavedFilesTests {
    enum Saving: String, CaseIterable {
        case marked, littleEndian, bigEndian, littleEndianUnmarked, bigEndianUnmarked

        func bytes(_ text: String) -> [UInt8] {
            let low = text.utf16.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] }
            let high = text.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 255)] }
            return switch self {
            case .marked: [0xef, 0xbb, 0xbf] + Array(text.utf8)
            case .littleEndian: [0xff, 0xfe] + low
            case .bigEndian: [0xfe, 0xff] + high
            case .littleEndianUnmarked: low
            case .bigEndianUnmarked: high
            }
        }
    }

    @Test(arguments: Saving.allCases) func textIsTheSameHoweverSaved(_ saving: Saving) throws {
        for text in ["", "a", "Grüße 😀\r\n", Examples.full] {
            #expect(try SavedText.decode(saving.bytes(text)) == text)
        }
    }

    @Test func invalidEncodingIsReportedWithItsPosition() {
        func problem(_ bytes: [UInt8]) -> String {
            do {
                return try "taken: " + SavedText.decode(bytes)
            } catch { return error.description }
        }
        let latin = Array("{\n// Gr".utf8) + [0xfc] + Array("n\n}".utf8)
        #expect(
            problem(latin)
                == "line 2, column 6: this is not UTF-8 text: there is a byte 0xfc, which is \"ü\" in Windows-1252; save the "
                + "file as UTF-8")
        #expect(
            problem([0x61, 0x80]).hasPrefix("line 1, column 2: this is not UTF-8 text: there is a byte 0x80; save"))
        #expect(problem([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]) == "line 1, column 1: this is UTF-32; save it as UTF-8")
        // Half a character, and half a pair.
        #expect(
            problem(Saving.littleEndian.bytes("ab\nc") + [0x61]).hasPrefix(
                "line 2, column 2: the file starts as UTF-16"))
        #expect(
            problem(Saving.bigEndian.bytes("ab") + [0xd8, 0]).hasPrefix("line 1, column 3: the file starts as UTF-16"))
    }

    @Test(arguments: Saving.allCases) func allFilesOfANodeMayBeSavedSo(_ saving: Saving) throws {
        let scratch = Scratch()
        let text = Examples.full.replacing(
            "tokenFile: \"admin.token\"", with: "tokenFile: \"admin.token\", user: \"ops\", passwordFile: \"password\""
        ).replacing("mode: \"http\"", with: "errorPages: { \"503\": \"busy.html\" }")
        scratch.write("triad.json5", saving.bytes(text))
        scratch.write("gossip.key", saving.bytes("# since May\r\n\(Examples.key)\r\n"))
        scratch.write("admin.token", saving.bytes("correct-horse\r\n"))
        scratch.write("password", saving.bytes("battery-staple\r\n"))
        scratch.write("busy.html", saving.bytes("<p>später</p>"))
        let configuration = try Configuration.load(scratch.file("triad.json5"), environment: { _ in nil }).get()
        #expect(configuration.gossip.keys == [Array(0...31)])
        #expect(configuration.status.token == "correct-horse" && configuration.status.password == "battery-staple")
        #expect(configuration.frontends[0].errorPages.first?.body == Array("<p>später</p>".utf8))
        #expect(configuration.warnings == [])
    }
}

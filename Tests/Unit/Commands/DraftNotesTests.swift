// DraftNotesTests: the notes in a draft leave no trace in its text, and errors name the lines that the editor shows.

import Testing

@testable import NodeCommands
@testable import NodeSupport

@Suite struct DraftNotesTests {
    private static let hostile = "a\nb: 1,\r\nc\rd\u{2028}e */ \u{1b}[2J"

    private func draft(_ text: String, error: String? = nil) -> String {
        String(decoding: DraftNotes.adding([Self.hostile], error: error, to: Array(text.utf8)), as: UTF8.self)
    }

    private func stripped(_ draft: [UInt8]) -> String {
        String(decoding: DraftNotes(removingFrom: draft).text, as: UTF8.self)
    }

    @Test(arguments: ["{}", "// mine\n{}\n", "{\r\n}\r\n", "\n\n{}"])
    func notesAreCommentsAndLeaveNoTrace(text: String) {
        let noted = Array(draft(text, error: Self.hostile).utf8)
        let parsed = JSON5.parse(noted)
        #expect(parsed.problems.isEmpty && JSONValue(parsed.value).members.isEmpty && !noted.contains(0x1b))
        #expect(stripped(noted) == text)
        #expect(DraftNotes.adding([], error: nil, to: Array(text.utf8)) == Array(text.utf8))
    }

    @Test func notesHaveTheLineEndsOfTheText() {
        let noted = Array(draft("{\r\n}\r\n").utf8)
        #expect(noted.count { $0 == 10 } == noted.count { $0 == 13 })
    }

    @Test func theEditorMaySaveInAnotherForm() {
        let noted = draft("{}")
        let wide = noted.utf16.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
        let texts = [
            "\u{feff}" + noted, noted.replacing("\n", with: "\r"), noted.replacing("\n", with: "\r\n"),
            noted.replacing("//", with: "  //"),
        ]
        for saved in texts.map({ Array($0.utf8) }) + [wide, [0xff, 0xfe] + wide] { #expect(stripped(saved) == "{}") }
        #expect(stripped(Array("// mine\n\(noted)".utf8)) == "// mine\n{}")
    }

    @Test(arguments: ["{\na: 1,\na: 2}", "{\na: 1\nb: 2}", "{\na: [\n1,\n", "{\na: [1,\nb: 2}", "{\na: [1\n}"])
    func errorsNameTheLinesOfTheDraft(text: String) throws {
        func error(in text: String) throws -> String {
            let problem = try #require(JSON5.parse(Array(text.utf8)).problems.first)
            return
                "triad.json5:\(problem.position.line):\(problem.position.column): \(problem.text); list: line 2 is bad"
        }
        let reopened = try draft(text, error: error(in: text))
        #expect(try reopened.contains(error(in: reopened)))
        let moved = "// triad> a\n" + text.replacing("{\n", with: "{\n// triad> b\n")
        #expect(try DraftNotes(removingFrom: Array(moved.utf8)).locate(error(in: text)) == error(in: moved))
    }
}

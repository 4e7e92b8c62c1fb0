// TranscriptTests: replays each scenario in Transcripts/ and compares the output with the file, line by line.
//
// `TRIAD_REWRITE=1 swift test --filter TranscriptTests` regenerates the output. Review the diff with the change that
// caused it.

import Foundation
import Testing

@testable import Gossip

@Suite("Transcripts") struct TranscriptTests {
    static let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Transcripts")

    static let stories: [String] = {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? []
        return names.filter { $0.hasSuffix(".txt") }.sorted()
    }()

    static func render(_ script: TranscriptScript, of name: String) throws -> String {
        var world = TranscriptWorld()
        return try script.rendered { step in
            do { return try world.perform(step.command) } catch let failure as TranscriptFailure {
                throw TranscriptFailure(description: "\(name):\(step.line): > \(step.command): \(failure)")
            }
        }
    }

    @Test(arguments: stories) func comesOutAsWritten(_ name: String) throws {
        let url = Self.folder.appending(path: name)
        let written = String(decoding: try Data(contentsOf: url), as: UTF8.self)
        let script = TranscriptScript(written)
        let rendered = try Self.render(script, of: name)
        guard let difference = TranscriptDifference(expected: written, actual: rendered) else { return }
        if ProcessInfo.processInfo.environment["TRIAD_REWRITE"] == "1" {
            return try Data(rendered.utf8).write(to: url)
        }
        Issue.record(
            """
            Tests/Unit/Gossip/Transcripts/\(name) comes out differently, \(difference)
            If that is what it should do: TRIAD_REWRITE=1 swift test --filter TranscriptTests, then read the change.
            """)
    }

    @Test func theStoriesAreThere() { #expect(Self.stories.count >= 10, "\(Self.stories) in \(Self.folder.path)") }

    @Test func twiceTheSame() throws {
        for name in Self.stories.prefix(4) {
            let text = String(decoding: try Data(contentsOf: Self.folder.appending(path: name)), as: UTF8.self)
            let script = TranscriptScript(text)
            #expect(try Self.render(script, of: name) == Self.render(script, of: name))
        }
    }

    @Test func everyStoryBeginsWithWhatItTells() throws {
        for name in Self.stories {
            let text = String(decoding: try Data(contentsOf: Self.folder.appending(path: name)), as: UTF8.self)
            #expect(text.hasPrefix("# "), "\(name): a comment first, then `> nodes`")
            #expect(TranscriptScript(text).steps.count >= 5, "\(name)")
        }
    }

    @Test func aLineThatChangedIsFound() throws {
        let text = "# One node.\n> nodes 1\n> start\n> run until leader\n"
        let rendered = try Self.render(TranscriptScript(text), of: "one")
        #expect(rendered != text && rendered.hasPrefix("# One node.\n> nodes 1\n> start\n  = n1 follower"))
        #expect(try Self.render(TranscriptScript(rendered), of: "one") == rendered, "told again, nothing is left over")
        let bent = rendered.replacing("term 0", with: "term 9", maxReplacements: 1)
        let difference = try #require(TranscriptDifference(expected: bent, actual: rendered))
        #expect(difference.line == 4)
        #expect(difference.description.contains("\n-  = n1 follower, term 9"))
        #expect(difference.description.contains("\n+  = n1 follower, term 0"))
        #expect(TranscriptDifference(expected: rendered, actual: rendered) == nil)
    }

    @Test(arguments: ["dance", "deliver", "fsync n9", "run until leader", "observe n1 api up", "advance soon"])
    func invalidCommandsFail(_ command: String) throws {
        #expect(throws: TranscriptFailure.self) {
            try Self.render(TranscriptScript("# x\n> nodes 3\n> \(command)"), of: "x")
        }
    }
}

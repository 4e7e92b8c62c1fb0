// CorpusTests: every input that the fuzzer was given or found worth keeping, through its target. So the corpora are tests as
// well, and a change of what the targets call is noticed before anybody fuzzes.

import Foundation
import Gossip
import Testing

@Suite("Fuzz corpora") struct CorpusTests {
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "corpus")
    /// Inputs kept of each target.
    private static let filesMax = 60
    private static let mutationCount = 100

    private static func names(_ target: FuzzTarget) -> [String] {
        let path = folder.appending(path: target.rawValue).path
        return ((try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []).sorted()
    }

    @Test("every corpus input passes its target's checks", arguments: FuzzTarget.allCases) func holds(
        target: FuzzTarget
    ) throws {
        let names = Self.names(target)
        #expect(!names.isEmpty && names.count <= Self.filesMax)
        for name in names {
            let file = Self.folder.appending(path: "\(target.rawValue)/\(name)")
            let input = try #require(FileManager.default.contents(atPath: file.path))
            #expect(throws: Never.self, "Tests/Fuzz/run --replay \(target.rawValue) \(file.path)") {
                try target.run(Array(input))
            }
        }
    }

    /// A short, seeded run without coverage guidance, which needs no build of its own. Tests/Fuzz/run is the thorough one.
    @Test("mutated corpus inputs pass their target's checks", arguments: FuzzTarget.allCases) func mutations(
        target: FuzzTarget
    ) throws {
        let inputs = try Self.names(target).map {
            Array(try Data(contentsOf: Self.folder.appending(path: "\(target.rawValue)/\($0)")))
        }
        var generator = SplitMix64(state: 1)
        func number(below limit: Int) -> Int { Int(generator.next() % UInt64(limit)) }
        for _ in 0..<Self.mutationCount {
            var input = inputs[number(below: inputs.count)]
            for _ in 0...number(below: 3) {
                // Replaces up to eight bytes with nothing, a random byte or a piece of another input.
                let start = number(below: input.count + 1)
                let other = inputs[number(below: inputs.count)]
                let piece = Array(other.dropFirst(number(below: other.count + 1)).prefix(16))
                let replacement = [[], [UInt8(number(below: 256))], piece][number(below: 3)]
                input.replaceSubrange(start..<min(input.count, start + number(below: 9)), with: replacement)
            }
            #expect(throws: Never.self, "input in base64: \(Data(input).base64EncodedString())") {
                try target.run(input)
            }
        }
    }

    @Test("every corpus folder belongs to a target") func folders() throws {
        let folders = try FileManager.default.contentsOfDirectory(atPath: Self.folder.path)
        #expect(folders.sorted() == FuzzTarget.allCases.map(\.rawValue).sorted())
    }
}

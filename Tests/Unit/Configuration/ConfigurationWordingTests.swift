// ConfigurationWordingTests: the only suite that checks the wording of configuration messages. Its cases and their
// format are in Tests/Unit/Configuration/Fixtures/messages.txt.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeSupport

@Suite struct ConfigurationWordingTests {
    private static let fixture = "Tests/Unit/Configuration/Fixtures/messages.txt"
    private static let indent = "    "

    @Test func eachCaseGetsItsMessages() throws {
        let site = try SiteFiles()
        site.scratch.write("large.html", [UInt8](repeating: 97, count: 1 << 20 + 1))
        site.scratch.write("nine.key", String(repeating: Examples.key + "\n", count: 9))
        try #require(mkdir(site.scratch.file("empty"), 0o700) == 0)
        let path = Project.file(Self.fixture)
        let isRewriting = ProcessInfo.processInfo.environment["TRIAD_REWRITE"] == "1"
        let lines = try Project.text(Self.fixture).components(separatedBy: "\n")
        var (shared, rewritten) = ("", [String]())
        for (index, line) in lines.enumerated() {
            let place = SourceLocation(
                fileID: "ConfigurationTests/messages.txt", filePath: path, line: index + 1, column: 1)
            let expected = lines[(index + 1)...].prefix { $0.hasPrefix(Self.indent) }.map { String($0.trimmed) }
            if line.hasPrefix(Self.indent) { continue }
            rewritten.append(line)
            if line.hasPrefix("== ") { shared = String(line.dropFirst(3)) }
            guard !line.isEmpty, !line.hasPrefix("#"), !line.hasPrefix("== ") else {
                #expect(expected.isEmpty, "messages without a case", sourceLocation: place)
                continue
            }
            let found = try messages("\(shared) && \(line)", in: site.scratch, at: place)
            rewritten += found.map { Self.indent + $0 }
            #expect(!found.contains { $0.contains("hush") || $0.contains("4711") }, "a secret", sourceLocation: place)
            if !isRewriting { #expect(found == expected, "\(line)", sourceLocation: place) }
        }
        if isRewriting { try rewritten.joined(separator: "\n").write(toFile: path, atomically: true, encoding: .utf8) }
    }

    @Test func ofManyMistakesTheRestIsCounted() {
        let problems = Example.least.with("servers: [", "servers: [" + String(repeating: "7, ", count: 150)).problems
        #expect(problems?.description.hasSuffix("\ntriad.json5: 50 more errors, 150 in all") == true)
    }

    @Test func aNodeThatTheFileHasNot() throws {
        let configuration = try Example.full.load()
        let problem = #expect(throws: (any Error).self) { try configuration.requireIndex(of: "n4") }
        let text = "no node has the id \"n4\"; did you mean \"n1\"? The file has n1, n2, n3"
        #expect(problem.map { "\($0)" } == "triad.json5: nodes: \(text)")
    }

    @Test(arguments: [
        ("absent.json5", "No such file or directory"),
        (".", "Is a directory; give the path of a file in that directory"),
    ])
    func aFileThatCantBeRead(_ name: String, _ reason: String) {
        let scratch = Scratch()
        let problems = #expect(throws: ConfigurationProblems.self) { try Configuration.load(scratch.file(name)).get() }
        #expect(problems?.description == "\(scratch.file(name)): can't be read: \(reason)")
    }

    /// The messages for an example with these changes, in the fixture's format.
    private func messages(_ changes: String, in folder: Scratch, at place: SourceLocation) throws -> [String] {
        let steps = changes.replacing("⏎", with: "\n").replacing("␍", with: "\r").components(separatedBy: " && ")
        var example = try #require(["least": Example.least, "full": .full][steps[0]], sourceLocation: place)
        example = example.placed(in: folder)
        var files: [String] = []
        defer { for name in files { unlink(folder.file(name)) } }
        for step in steps.dropFirst() {
            let signs = [" =>", " +=", " :="].compactMap { step.firstRange(of: $0) }
            let sign = try #require(signs.first, "\(step) is no change", sourceLocation: place)
            let (left, right) = (String(step[..<sign.lowerBound]), String(step[sign.upperBound...].dropFirst()))
            switch step[sign] {
            case " =>": example = example.with(left, right, at: place)
            case " +=": example = example.adding(right, to: left, at: place)
            case _ where left == "text": example.text = right
            case _ where left.hasPrefix("$"):
                example.environment[String(left.dropFirst())] = right.isEmpty ? nil : right
            default:
                folder.write(left, right)
                files.append(left)
            }
        }
        let said =
            switch example.read() {
            case .success(let read): read.warnings.map(\.asWarning) + read.advice.map { "\($0) (advice)" }
            case .failure(let problems):
                problems.description.components(separatedBy: "\n") + problems.warnings.map(\.asWarning)
            }
        #expect(said.allSatisfy { $0.hasPrefix("\(example.file):") }, sourceLocation: place)
        return said.map { String($0.dropFirst(example.file.count + 1).trimmed).replacing(folder.path, with: "DIR") }
    }
}

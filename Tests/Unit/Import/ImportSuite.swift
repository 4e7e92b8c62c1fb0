// ImportSuite: what the suites about `triad import` have in common: converting a text, and reading the result as `triad check` does.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration
@testable import NodeImport
@testable import NodeSupport

protocol ImportSuite {}

extension ImportSuite {
    func convert(
        _ haproxy: String, _ keepalived: String? = nil, resolve: HAProxyReader.Resolver? = nil
    ) throws -> ImportCommand.Result {
        try ImportCommand.convert(
            haproxy: ("haproxy.cfg", haproxy), keepalived: keepalived.map { ("keepalived.conf", $0) }, resolve: resolve)
    }

    /// The result as `triad check` reads it, with the files beside it that the next steps ask for.
    func load(_ result: ImportCommand.Result) throws -> Configuration {
        let scratch = Scratch()
        scratch.write("triad.json5", try #require(result.text))
        scratch.write("gossip.key", Base64.encode(RandomKey.bytes()))
        scratch.write("status.password", "long-enough\n")
        scratch.write("admin.token", Base64.encode(RandomKey.bytes()))
        #expect(result.problems.isEmpty)
        return try Configuration.load(scratch.file("triad.json5"), environment: { _ in nil }).get()
    }

    /// A frontend on port 80 and a backend with `lines`.
    func backend(_ lines: String, defaults: String = "mode http") -> String {
        "defaults\n  \(defaults)\nfrontend web\n  bind :80\n  default_backend api\nbackend api\n  \(lines)\n"
    }

    /// The rules and routes of all frontends, or the rules of all backends, as written, without braces and comments.
    func rules(_ result: ImportCommand.Result, ofBackends: Bool = false) throws -> [String] {
        _ = try load(result)
        let lines = try #require(result.text).split(separator: "\n").map(\.trimmed)
        let end = lines.firstIndex(of: "backends: [") ?? lines.endIndex
        let rules = (ofBackends ? lines[end...] : lines[..<end]).filter { $0.hasPrefix("{ ") || $0.hasPrefix("// { ") }
            .filter {
                !$0.contains("name: ") && !$0.contains("id: ")
            }
        return rules.filter { !$0.contains("vip:") }.map { rule in
            let end = rule.firstRange(of: "  // ")?.lowerBound ?? rule.endIndex
            return String(rule[..<end].dropLast(3)).replacing("{ ", with: "", maxReplacements: 1)
        }
    }

    func outcome(_ result: ImportCommand.Result, _ directive: String) throws -> ImportNote.Outcome {
        try #require(result.notes.first { $0.directive.hasPrefix(directive) }, "no note of \(directive)").outcome
    }

    /// Converted, needless, differs or lost.
    func fate(_ result: ImportCommand.Result, _ directive: String) throws -> String {
        switch try outcome(result, directive) {
        case .converted: "converted"
        case .notNeeded: "needless"
        case .differs: "differs"
        case .notConverted: "lost"
        }
    }
}

// ImportFuzz: input files of `triad import`, either raw or generated from haproxy and keepalived directives. The import
// must not crash. The result must pass `triad check`, or a note must explain why it doesn't.

import Proxy

@testable import NodeImport
@testable import NodeSupport

enum ImportFuzz {
    /// First byte: 0 for a raw haproxy.cfg, 1 for a raw keepalived.conf, any other value to generate both.
    static func run(_ input: [UInt8]) throws {
        let rest = input.dropFirst()
        switch input.first {
        case nil: return
        case 0: try check(haproxy: String(decoding: rest, as: UTF8.self))
        case 1: try check(haproxy: smallest, keepalived: String(decoding: rest, as: UTF8.self))
        default:
            var writer = Writer(rest)
            let haproxy = smallest + writer.text(lines.filter { !$0.hasPrefix("keepalived ") })
            try check(haproxy: haproxy, keepalived: writer.text(lines.filter { $0.hasPrefix("keepalived ") }))
        }
    }

    private static let smallest =
        "defaults\n mode http\nbackend b\n server s 10.0.0.1:80\nfrontend f\n bind :80\n default_backend b\n"

    /// The directives in Tests/System/haproxy, each prefixed with its context.
    private static let lines: [String] = {
        let folders = #filePath.split(separator: "/", omittingEmptySubsequences: false).dropLast(3)
        let file = (folders + ["System", "haproxy", "directives.txt"]).joined(separator: "/")
        let text = (try? Disk().read(file, limit: 1 << 20)).map { String(decoding: $0, as: UTF8.self) } ?? ""
        return text.split(separator: "\n").filter { !$0.hasPrefix("#") }.map(String.init)
    }()

    private static func check(haproxy: String, keepalived: String? = nil) throws {
        let result: ImportCommand.Result
        do {
            result = try ImportCommand.convert(
                haproxy: ("haproxy.cfg", haproxy), keepalived: keepalived.map { ("keepalived.conf", $0) })
        } catch {
            return try require(!error.text.isEmpty && error.line > 0, "refused without a reason")
        }
        let isNamed = result.notes.contains { $0.isLost }
        // As in haproxy, lines that `.if` excludes are skipped.
        let listens =
            haproxy.contains("bind") && !haproxy.contains(".if") || keepalived?.contains("virtual_server") ?? false
        try require(result.text != nil || isNamed || !listens, "no output, and no note explains why")
        try require(result.problems.isEmpty || isNamed, "\(result.problems) without a note")
    }

    /// Generates a file: the input selects directives and mutates some of their words.
    private struct Writer {
        private var rest: ArraySlice<UInt8>
        private static let oddWords = ["1e30", "-1", "99999999999999999999", "\"\"", "0", "%[", "{", "!"]

        init(_ rest: ArraySlice<UInt8>) { self.rest = rest }

        mutating func text(_ lines: [String]) -> String {
            var text = ""
            while let first = rest.popFirst(), first != 0, !lines.isEmpty {
                var words = line(first, lines)
                while let change = rest.first, change >= 224, !words.isEmpty {
                    rest.removeFirst()
                    let place = Int(rest.popFirst() ?? 0) % words.count
                    let others = line(rest.popFirst() ?? 0, lines)
                    let other = others.isEmpty ? "" : others[place % others.count]
                    switch change % 4 {
                    case 0: words.remove(at: place)
                    case 1: words.insert(other, at: place)
                    case 2: words[place] = other
                    default: words[place] = Self.oddWords[other.utf8.count % Self.oddWords.count]
                    }
                }
                text += words.joined(separator: " ") + "\n"
            }
            return text
        }

        /// Two bytes choose among all lines.
        private mutating func line(_ first: UInt8, _ lines: [String]) -> [String] {
            let choice = Int(first) << 8 | Int(rest.popFirst() ?? 0)
            return lines[choice % lines.count].split(separator: " ").dropFirst().map(String.init)
        }
    }
}

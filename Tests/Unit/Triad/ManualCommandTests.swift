// ManualCommandTests: `triad manual` is readable at a terminal, and finds the pages of the package.

import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration
@testable import NodeSupport
@testable import Triad

@Suite struct ManualCommandTests {
    private static let directory = "\(Project.root)/cluster/docs"

    @Test func aTerminalGetsWrappedText() {
        let page = [
            ".TH TRIAD 1", ".SH \"THE NAME\"", "one two three", "four five", ".TP", #"\fB\-\-to\fR \fIID\fR"#,
            #"a \(dqb\(dq \efB"#, ".PP", ".nf", "  as  it is", ".fi", ".BR ip (8)",
        ]
        let expected = [
            "THE NAME", "    one two three", "    four five", "", "    --to ID", #"        a "b" \fB"#, "",
            "      as  it is", "    ip(8)", "",
        ]
        #expect(RoffText.format(page.joined(separator: "\n"), columns: 20) == expected.joined(separator: "\n"))
    }

    @Test func markdownIsWrappedAtWordsExceptForCode() {
        let page = [
            "See [the keys](reference/keys.md#vip) and", "[this](#here).", "", "- one two three four five", "```sh",
            "a command that is too long", "```", "| key | form |", "|---|---|", "| `a` | 1 \\| 2 |", "",
        ]
        let expected = [
            "See the keys", "(keys.md) and this.", "", "- one two three four", "  five", "a command that is too long",
            "- key: `a`", "    form: 1 | 2", "",
        ]
        #expect(MarkdownText.format(page.joined(separator: "\n"), columns: 20) == expected.joined(separator: "\n"))
    }

    @Test func thePagesUseOnlyKnownMacros() {
        let known: Set<Substring> = [".TH", ".SH", ".SS", ".PP", ".TP", ".B", ".I", ".BR", ".RI", ".nf", ".fi", ".br"]
        for page in [ManualCommand.page, ConfigurationManual.page(date: ManualCommand.date)] {
            let macros = page.split(separator: "\n").filter { $0.hasPrefix(".") }.map { $0.prefix { $0 != " " } }
            #expect(Set(macros).isSubset(of: known))
        }
    }

    @Test(arguments: [
        ("quickstart", "# Quick start"), ("https.md", "# HTTPS"), ("consent", "# Changes that need consent"),
        ("errors", "<!-- Generated"),
    ]) func pagesAreFoundByName(name: String, start: String) throws {
        #expect(try ManualCommand.text(of: name, in: Self.directory).hasPrefix(start))
    }

    @Test(arguments: ["quikstart", "../README", ""]) func otherNamesAreRefused(name: String) {
        #expect(throws: UsageError.self) { try ManualCommand.text(of: name, in: Self.directory) }
    }
}

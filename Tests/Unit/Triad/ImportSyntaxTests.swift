// ImportSyntaxTests: how the imported files are read: words, quotes, blocks, and what is refused.

import Testing

@testable import CommonTestSupport
@testable import NodeImport
@testable import Triad

@Suite("ImportSyntax")
struct ImportSyntaxTests {
    @Test(
        arguments: [
            ("a b\tc", ["a", "b", "c"]), ("a\u{a0}b", ["a", "b"]), ("  a   # b", ["a"]), ("a \\# b", ["a", "#", "b"]),
            ("a\\ b c", ["a b", "c"]),
            ("a \"b # c\" 'd \\n \"'", ["a", "b # c", "d \\n \""]), ("a \"\" b", ["a", "", "b"]),
            ("a \"b'c\\\"d\"", ["a", "b'c\"d"]), ("a b\"c d\"e", ["a", "bc de"]), ("a\\x41\\r\\n", ["aA\r\n"]),
            ("a \"^\\d+\"", ["a", "^\\d+"]), ("#", []), ("a\\", ["a\\"]), ("a \\x4", ["a", "x4"]),
            ("x \"$A-${A}${B-d}\" '$A' $A", ["x", "a-ad", "$A", "$A"]), ("x \"${L[*]}\"", ["x", "b", "c"]),
            ("x \"(/|$)\"", ["x", "(/|$)"]), ("bind ${A}:80", ["bind", "a:80"]), ("x \"$B\"", ["x", ""]),
        ] as [(String, [String])])
    func words(_ line: String, _ words: [String]) throws {
        var splitter = HAProxySplitter(line[...]) { ["A": "a", "L": "b c"][$0] }
        #expect(try splitter.words(file: "f", number: 1) == words)
    }

    @Test(arguments: [
        ("a \"b", "f:1: unclosed \""), ("a 'b", "f:1: unclosed '"),
        ("bind :80\nfrontend a", "f:1: \"bind\" is outside any section"), ("# nothing", "f:1: no section found"),
        ("{ cluster: 1 }", "f:1: \"{\" is outside any section"),
        ("global\n" + String(repeating: "a ", count: 300), "f:2: the line has 300 words"),
    ])
    func refuses(_ text: String, _ message: String) {
        do {
            _ = try HAProxyLines(text, file: "f")
            Issue.record("was read")
        } catch {
            #expect(error.description.hasPrefix(message), "\(error)")
        }
    }

    @Test(
        arguments: [
            ("10", 10), ("10ms", 10), ("2s", 2000), ("3m", 180_000), ("1h", 3_600_000), ("1d", 86_400_000),
            ("1500us", 2),
            ("", nil), ("s", nil), ("1x", nil), ("99999999999", nil),
        ] as [(String, Int?)])
    func times(_ text: String, _ milliseconds: Int?) { #expect(HAProxyTime.milliseconds(text) == milliseconds) }

    @Test(
        arguments: [
            ("*:80", "", 80), (":80", "", 80), ("10.0.0.1:80", "10.0.0.1", 80), ("[::1]:80", "::1", 80),
            (":::80", "", 80),
            ("fd00::1:80", "fd00::1", 80), ("ipv4@10.0.0.1:80", "10.0.0.1", 80), ("web:80", "web", 80),
            ("web", "web", nil),
            ("10.0.0.1:", "10.0.0.1", nil), ("[fd00::1]", "fd00::1", nil),
        ] as [(String, String, UInt16?)])
    func addresses(_ text: String, _ host: String, _ port: UInt16?) throws {
        let address = try #require(HAProxyAddress(text))
        #expect((address.host, address.port) == (host, port))
    }

    @Test(arguments: ["/run/a.sock", "unix@a", "abns@a", "fd@3", ":80-90", ":0", ":70000", "a:+1"])
    func noAddresses(_ text: String) { #expect(HAProxyAddress(text) == nil) }

    /// Line 23 would bring the total to 8 MiB - 4, and line 22 brings it to 4 MiB - 4.
    @Test func aVariableThatDoublesIsRefused() throws {
        func file(doublings: Int) -> String {
            "global\n setenv A xx\n" + String(repeating: " setenv A \"$A$A\"\n", count: doublings)
        }
        _ = try HAProxyLines(file(doublings: 20), file: "f")
        let error = #expect(throws: ImportError.self) { try HAProxyLines(file(doublings: 22), file: "f") }
        #expect(error?.description.hasPrefix("f:23: with $A, the file's variables expand to more than 4 MiB") == true)
    }

    @Test func theUsesOfAVariableCountTogether() {
        let uses = String(repeating: " description \"$A\"\n", count: 5)
        let error = #expect(throws: ImportError.self) {
            try HAProxyLines("global\n\(uses)", file: "f") { _ in String(repeating: "x", count: 1 << 20) }
        }
        #expect(error?.line == 6)
    }

    @Test func linesThatCountHere() throws {
        let text = """
            global
              setenv SITE shop
            .if defined(SITE) && !streq("$SITE",blog)
              one
            .elif 1
              two
            .else
              three
            .endif
            .if defined(OTHER) || (0)
              four
            .else
              five
            .endif
            """
        let lines = try HAProxyLines(text, file: "f")
        #expect(lines.sections[0].lines.map(\.text) == ["setenv SITE shop", "one", "five"])
        #expect(lines.notes.sorted.allSatisfy { !$0.isLost })
    }

    @Test(arguments: ["defined(A) && !str%q(a,b)", "streq(a,b) c", "yes"])
    func conditionsThatNobodyCanRead(_ condition: String) throws {
        let lines = try HAProxyLines("global\n.if \(condition)\n one\n.endif\n", file: "f")
        #expect(lines.notes.sorted.filter(\.isLost).map(\.line) == [2])
    }

    @Test(arguments: [
        ("a {", "f:1: unclosed {"), ("}", "f:1: unexpected } without a matching {"),
        ("{ a }", "f:1: unexpected { without a statement before it"),
        ("a {\n}\n}", "f:3: unexpected } without a matching {"), ("a \"b", "f:1: unclosed \""),
        ("# a", "f:1: no statement found"),
        (String(repeating: "a { ", count: 20), "f:1: blocks are nested more than 16 levels deep"),
    ])
    func refusesBlocks(_ text: String, _ message: String) {
        do {
            _ = try KeepalivedBlocks.parse(text, file: "f")
            Issue.record("was read")
        } catch {
            #expect(error.description.hasPrefix(message), "\(error)")
        }
    }

    @Test func blocks() throws {
        let text = "a b { c d\n e }\nf\n{\n g \"h ! i\" } ! comment {\nj"
        let parsed = try KeepalivedBlocks.parse(text, file: "f")
        #expect(parsed.map(\.text) == ["a b", "f", "j"])
        #expect(parsed.map(\.number) == [1, 3, 6])
        #expect(parsed[0].block.map(\.text) == ["c d", "e"])
        #expect(parsed[1].block.map(\.words) == [["g", "h ! i"]])
        #expect(!parsed[2].hasBlock)
    }

    @Test func exitCodes() {
        let scratch = Scratch()
        scratch.write("good.cfg", "listen a\n bind :81\n server a 10.0.1.1:80\n")
        scratch.write("bad.cfg", "listen a\n bind \":81\n")
        scratch.write("tls.cfg", "listen a\n bind :81 ssl\n server a 10.0.1.1:80\n")
        scratch.write("bad.conf", "vrrp_instance a {\n")
        #expect(Commands.run(["import", scratch.file("good.cfg")]) == 0)
        #expect(Commands.run(["import", scratch.file("bad.cfg")]) == 1)
        #expect(Commands.run(["import", scratch.file("tls.cfg")]) == 1)
        #expect(Commands.run(["import", scratch.file("good.cfg"), scratch.file("bad.conf")]) == 1)
        #expect(Commands.run(["import", scratch.file("absent.cfg")]) == 1)
        #expect(Commands.run(["import"]) == 2)
    }

    @Test(arguments: [
        ("option tcp-check\n tcp-check\n", ""), ("tcp-check\n", ""), ("", "preempt_delay 1e30"),
        ("", "preempt_delay inf"),
        ("", "preempt_delay nan"),
    ]) func nothingEndsTheProgram(haproxy: String, keepalived: String) throws {
        let text = "listen a\n bind :81\n \(haproxy) server a 10.0.1.1:80\n"
        let block = "vrrp_instance a {\n interface eth0\n \(keepalived)\n virtual_ipaddress { 10.0.0.9/24 }\n}\n"
        let result = try ImportCommand.convert(haproxy: ("a", text), keepalived: ("b", block))
        #expect(result.text != nil && result.problems.isEmpty)
    }

    @Test func placeholdersAreStrings() {
        #expect("a\"b\\c\nd\u{1}".json5 == "\"a\\\"b\\\\c\\nd\\u0001\"")
    }
}

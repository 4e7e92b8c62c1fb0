// EffectiveFileTests: the file with the servers in use differs from the original only where commands override it.

import Testing

@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration
@testable import NodeSupport

@Suite struct EffectiveFileTests {
    private func id(_ name: String) -> ServerID { ServerID(backend: "web", server: name) }

    private func file(_ keys: String) -> String {
        """
        // Café ]
        { cluster: "web", nodes: [{ id: "n1", address: "127.0.0.1" }],
          frontends: [{ name: "http", port: 80, backend: "web" }],
          backends: [{ name: "web", \(keys) }] }
        """
    }

    private func effective(_ keys: String, _ commands: Command...) throws -> EffectiveFile {
        var table = BackendTable()
        for (index, command) in commands.enumerated() {
            _ = table.apply(Entry(index: UInt64(index + 1), term: 1, request: nil, command: command))
        }
        return try EffectiveFile(Example(text: file(keys), environment: [:]).load(), table: table)
    }

    @Test func namesAndAdminStatesChangeNothing() throws {
        let keys =
            "discover: { name: 'all.test', port: 80 }, servers: ['a.test:80', 'b.test:80', /* c */ '10.0.0.3:80']"
        let result = try effective(
            keys, .locate(id("a.test_80"), address: "10.0.0.1:80"), .locate(id("10.0.0.4_80"), address: "10.0.0.4:80"),
            .setAdmin(id("10.0.0.3_80"), .maint), .setWeight(id("10.0.0.4_80"), weight: 2))
        #expect(result.text == file(keys))
        #expect(result.overrides.isEmpty)
        #expect(result.omissions == ["web/10.0.0.3_80 (maint)", "web/10.0.0.4_80 (weight 2)"])
    }

    @Test func weightsKeepOtherSettings() throws {
        let result = try effective(
            "servers: [{ id: 'a', address: '10.0.0.1:80', backup: true }, 'b.test:80']",
            .locate(id("b.test_80"), address: "10.0.0.2:80"), .setWeight(id("a"), weight: 0),
            .setWeight(id("b.test_80"), weight: 5))
        let first = "{ id: 'a', address: '10.0.0.1:80', backup: true, weight: 0 }"
        #expect(result.text == file(#"servers: [\#(first), { id: "b.test_80", address: "b.test:80", weight: 5 }]"#))
    }

    @Test func aReplacementStaysOnItsMachine() throws {
        let result = try effective(
            "servers: [{ id: 'a', address: '10.0.0.1:80', machine: 'rack' }]", .remove(id("a")),
            .add(id("b"), address: "10.0.0.1:81"))
        #expect(result.text == file(#"servers: [{ id: "b", address: "10.0.0.1:81", machine: "rack" }]"#))
        #expect(result.overrides == ["web/a (removed)", "web/b (added)"])
    }

    @Test func anEntryAtTheAddressInUseNeedsNoEdit() throws {
        let keys = "servers: [{ id: 'a', address: '10.0.0.1:81' }]"
        let result = try effective(keys, .remove(id("a")), .add(id("10.0.0.1_81"), address: "10.0.0.1:81"))
        #expect(result.text == file(keys))
        #expect(result.overrides.isEmpty)
    }

    @Test func aBackendWithoutAListGetsOne() throws {
        let result = try effective("discover: { name: 'all.test', port: 80 }", .add(id("b"), address: "10.0.0.1:81"))
        #expect(
            result.text
                == file(#"discover: { name: 'all.test', port: 80 }, servers: [{ id: "b", address: "10.0.0.1:81" }]"#))
    }

    @Test func twoServersAtOneAddressAreRefused() throws {
        let result = try effective(
            "servers: []", .add(id("a"), address: "10.0.0.1:81"), .add(id("b"), address: "10.0.0.1:81"))
        #expect(result.refusal?.hasPrefix("web/a and web/b both have") == true)
    }

    private func edited(_ text: String, removing: Set<Int> = [], appending: [String] = []) throws -> String {
        var editor = try JSON5Editor(text)
        editor.edit(list: editor.root, removing: removing, appending: appending)
        return editor.text
    }

    @Test func listsKeepTheirLayout() throws {
        #expect(try edited("[0, 1, 2]", removing: [0, 2]) == "[1]")
        #expect(try edited("[\n  0,\n  1,\n]", removing: [0], appending: ["7"]) == "[\n  1,\n  7,\n]")
        #expect(try edited("[\r\n\t0 // a, b\r\n]", appending: ["7"]) == "[\r\n\t0, // a, b\r\n\t7\r\n]")
        #expect(try edited("[\n  0, // a\n  1\n]", removing: [1]) == "[\n  0 // a\n]")
        #expect(try JSON5Editor(#"{ "a": 1 }"#).object(["b": "2"]) == #"{ "b": 2 }"#)
    }

    @Test(arguments: [
        "[0,1,2]", "[ 0, 1, 2, ]", "[\n 0, 1,\n 2\n]", "[\n 0 // ,\n ,1 /* , */ ,\n 2 // ]\n ,]", "[\r\n0,\r\n1,\r\n2]",
    ])
    func everyEditOfAListParses(text: String) throws {
        for mask in 0..<8 {
            for added in [[], [7], [7, 8, 9, 10]] {
                let kept = [0, 1, 2].filter { (mask >> $0).isMultiple(of: 2) }
                let result = try edited(text, removing: Set(0...2).subtracting(kept), appending: added.map { "\($0)" })
                #expect(try JSON5Editor(result).root.elements.map(\.integer) == kept + added, "\(result)")
            }
        }
    }
}

// BaselineTests: a plan compares a file that was edited in place with the other nodes' copies.

import NodeSupport
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct BaselineTests {
    /// The list was edited in place on n1. n2 says that its own differs, but may fail to send it.
    @Test(arguments: [nil, "no address\n", "192.0.2.0/24\n"])
    func aListThatCannotBeComparedIsUnknown(sent: String?) throws {
        let scratch = Scratch()
        scratch.write("office.txt", "0.0.0.0/0\n")
        let text = """
            { cluster: "web", data: "data", nodes: [{ id: "n1", address: "10.0.0.1" }],
              frontends: [{ name: "http", port: 80, backend: "web", rules: [{ notFromFile: "office.txt", answer: 403 }] }],
              backends: [{ name: "web", servers: [{ id: "a", address: "10.0.0.21:80" }] }] }
            """
        let used = try Example(text: text).placed(in: scratch).load()
        var differing = Examination()
        differing.changedFiles = ["office.txt"]
        let (old, unknown) = NodeSnapshot.baseline(used, on: "n1", ["n1": Examination(), "n2": differing]) { node, _ in
            sent.flatMap { node == "n2" ? [CarriedFile(path: "office.txt", mode: 0o600, bytes: Array($0.utf8))] : nil }
                ?? []
        }
        let isKnown = sent?.hasPrefix("192") == true
        #expect(unknown == (isKnown ? [] : ["office.txt"]))
        #expect(
            Plan(from: old, to: used, samples: [], table: nil, replacedFiles: ["office.txt"]).needsConsent == isKnown)
    }
}

// AddressListsTests: a list whose file changes is reread only when it is stable and usable.

import Testing

@testable import Gossip
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import Proxy

@Suite struct AddressListsTests {
    @Test func onlyStableAndUsableFilesAreUsed() throws {
        let text = SimulatedCluster.text().replacing(
            "port: 80,", with: "port: 80, rules: [{fromFile: 'list', answer: 403}],")
        let bench = try ComponentBench(text, files: ["list": "192.0.2.7\n"])
        bench.component = AddressLists(bench.node.dataPlane, bench.node.process)
        bench.step(.started)
        let list = bench.view.configuration.source.addressFiles[0].list
        func events(after text: String, milliseconds: Int = 2_000) -> [String] {
            bench.node.write("list", text)
            return bench.run(for: .milliseconds(milliseconds)).recorded
        }
        #expect(events(after: "10.0.0.0/2", milliseconds: 400).isEmpty, "the file is still being written")
        #expect(events(after: "10.0.0.0/24\n10.1.0.0/24\n").count == 1)
        for damaged in ["10.0.0.0/24\n10.1.", "", "\u{feff}\r\n"] {
            #expect(events(after: damaged).isEmpty)
            #expect(throws: (any Error).self, "a check must not accept the list either") {
                var reader = ConfigurationReader(file: bench.view.configuration.file) { _ in nil }
                _ = try reader.read(Array(text.utf8)).get()
            }
            #expect(!bench.problems.isEmpty && list.set.count == 2)
        }
        #expect(events(after: "# nobody\n").count == 1)
        #expect(bench.problems.isEmpty && list.set.count == 0)
    }
}

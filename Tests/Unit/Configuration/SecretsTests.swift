// SecretsTests: key, token and password files, and the variables that stand in for them.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct SecretsTests {
    private let scratch = Scratch()

    @Test func filesAreRelativeToTheFile() throws {
        let second = [UInt8](repeating: 200, count: 32)
        scratch.write("gossip.key", "# since May\n\(Examples.key)\n\n  \(Base64.encode(second))\r\n")
        scratch.write("admin.token", "correct-horse\n")
        let configuration = try Example(text: Examples.full).placed(in: scratch).load()
        #expect(configuration.gossip.keys == [Array(0...31), second])
        #expect(configuration.status.token == "correct-horse")
    }

    @Test func theEnvironmentWinsAndNoFileIsRead() throws {
        let environment = ["TRIAD_GOSSIP_KEY": Examples.key, "TRIAD_TOKEN": "battery-staple"]
        let configuration = try Example(text: Examples.full, environment: environment).placed(in: scratch).load()
        #expect(configuration.gossip.keys.count == 1)
        #expect(configuration.status.token == "battery-staple")
    }
}

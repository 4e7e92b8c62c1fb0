// JoinCommandTests: what `triad join` says about a configuration that the new machine can't use.

import NodeConfiguration
import Testing

@testable import NodeCommands

@Suite struct JoinCommandTests {
    @Test func missingFilesAreToBeCopied() {
        let file = "/none/triad.json5"
        let text = """
            {
              cluster: "web", nodes: [{ id: "n1", address: "127.0.0.1" }], colour: 1,
              certificates: [{ file: "own.pem", keyFile: "own.key" }],
              frontends: [{ name: "https", port: 443, tls: true, backend: "api", rules: [{ users: "staff" }] }],
              backends: [{ name: "api", servers: ["127.0.0.1:9001"] }],
            }
            """
        var reader = ConfigurationReader(file: file, for: .start) { _ in nil }
        guard case .failure(let problems) = reader.read(Array(text.utf8)) else {
            Issue.record("the configuration was accepted")
            return
        }
        let message = JoinCommand.explain(problems, files: NamedFile.all(in: Array(text.utf8), file: file))
        for name in ["own.pem", "own.key", "staff"] { #expect(message.contains("/none/\(name) is missing; copy it")) }
        #expect(message.contains("colour: unknown key") && !message.contains("create"))
    }
}

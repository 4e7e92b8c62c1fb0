// SampleFuzz: the traffic samples of other nodes. A sample that is accepted survives encoding, and gives a plan that is printable.

import Proxy

@testable import NodeConfiguration
@testable import NodeRollout

enum SampleFuzz {
    private static let configurations = [
        "",
        """
        trustedProxies: ["10.0.0.0/8"], perSource: { requestRate: "1/s" }, rules: [{ path: "/a", replacePath: "/b" },
        { header: { Cookie: "*a=bb*", "X-Key": "cc" }, answer: 403 }, { query: { q: "dd" }, redirect: "http://{host}" }]
        """,
    ].compactMap { keys in
        let text = """
            { cluster: "c", nodes: [{ id: "n", address: "10.0.0.1" }], frontends: [{ name: "f", port: 80, backend: "b", \(keys) }],
              backends: [{ name: "b", servers: [{ id: "s", address: "10.0.0.2:80" }] }] }
            """
        var reader = ConfigurationReader(file: "triad.json5") { _ in nil }
        return try? reader.read(Array(text.utf8)).get()
    }

    static func run(_ input: [UInt8]) throws {
        try require(configurations.count == 2, "the target's configurations are invalid")
        guard let sample = TrafficSample(input) else { return }
        try require(TrafficSample(sample.bytes) == sample, "the sample changes when it is encoded again")
        let plan = Plan(
            from: configurations[0], to: configurations[1], samples: [sample], table: nil, replacedFiles: [])
        for change in plan.changes {
            try require(
                !change.text.unicodeScalars.contains(where: Printable.isSteering), "a line has control characters")
            try require((0...1.001).contains(change.share), "a share is \(change.share)")
        }
    }
}

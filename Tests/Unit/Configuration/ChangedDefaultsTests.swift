// ChangedDefaultsTests: a key whose default has changed keeps its digests, and setting the former default is a change.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ChangedDefaultsTests {
    private func load(top: String = "", backend: String = "") throws -> Configuration {
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "127.0.0.1" }], \(top)
              frontends: [{ name: "http", port: 80, backend: "web" }],
              backends: [{ name: "web", balance: "hash", servers: ["10.0.0.21:8080"], \(backend) }] }
            """
        return try Example(text: text, environment: [:]).load()
    }

    /// As `triad check` of 0.2.1964 prints them.
    @Test(arguments: [
        ("", "", "8c9c02a4c2e8550a"),
        ("adaptive: false,", "", "8c9c02a4c2e8550a"),
        ("adaptive: true,", "", "906ebfa313e0d05d"),
        ("", "adaptive: true", "906ebfa313e0d05d"),
        ("", #"hashBound: "125%""#, "8c9c02a4c2e8550a"),
        ("", #"hashBound: "none""#, "d4f4dab43a7d2e77"),
        ("", #"hashOn: "uri""#, "42f30fde0f1ef1ec"),
        ("", #"hashOn: "uri", hashBound: "none""#, "1a1c1c035bac900b"),
        (#"timeouts: { drain: "5s" },"#, "", "8c9c02a4c2e8550a"),
        (#"timeouts: { drain: "25s" },"#, "", "7daa41197b2fd3b6"),
    ])
    func everyFileKeepsItsDigest(top: String, backend: String, digest: String) throws {
        #expect(try load(top: top, backend: backend).digest == digest)
    }

    @Test(arguments: [
        ("adaptive: false,", "", "adaptive"), ("", #"hashBound: "125%""#, "backends[web].hashBound"),
        (#"timeouts: { drain: "5s" },"#, "", "timeouts.drain"),
    ])
    func theFormerDefaultIsAChange(top: String, backend: String, path: String) throws {
        let plain = try load()
        let former = try load(top: top, backend: backend)
        #expect(ConfigurationDifference(from: plain, to: former).changes.map(\.path) == [path])
        #expect(plain.changes(to: former) != Configuration.noChanges)
    }

    @Test(arguments: [
        ("", 0), (#"hashOn: "cookie:id""#, 0), (#"hashOn: "uri""#, 125), (#"hashOn: "uri", hashBound: "none""#, 0),
    ])
    func onlyAURLLeavesItsBusyServer(keys: String, percent: Int) throws {
        #expect(try load(backend: keys).backends[0].hashBoundPercent == percent)
    }

    @Test func aDrainInTheFileAlsoLimitsRequests() throws {
        let plain = try load().timeouts
        let written = try load(top: #"timeouts: { drain: "5s" },"#).timeouts
        #expect(plain.drain == .seconds(5) && plain.requestDrain == .seconds(25))
        #expect(written.drain == .seconds(5) && written.requestDrain == .seconds(5))
    }
}

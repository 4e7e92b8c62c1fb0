// Examples: configurations as a user would write them, and the way to change and load one.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration

enum Examples {
    static let key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="

    /// Three nodes, a VIP and one backend, all sections written out.
    static let full = """
        // One file, the same on every node.
        {
          cluster: "web",
          nodes: [
            { id: "n1", address: "10.0.0.11", priority: 10 },
            { id: "n2", address: "10.0.0.12" },
            { id: "n3", address: "10.0.0.13", gossipPort: 7950, statusPort: 8090 },
          ],
          vip: { address: "10.0.0.100/32", interface: "eth0", fencing: "wait" },
          gossip: { port: 7946, keyFile: "gossip.key", heartbeat: "30ms", lease: "150ms", electionTimeout: ["200ms", "300ms"] },
          status: { port: 8084, tokenFile: "admin.token" },
          data: "/var/lib/triad",
          frontends: [ { name: "http", port: 80, mode: "http", backend: "api" } ],
          backends: [ {
            name: "api", balance: "roundrobin",
            check: { type: "http", path: "/health", expect: 200, interval: "1s", timeout: "500ms", rise: 2, fall: 2 },
            servers: [
              { id: "api_1", address: "10.0.0.21:8080", weight: 1 },
              { id: "api_2", address: "10.0.0.22:8080", weight: 3 },
            ],
          } ],
          workers: 2,
          timeouts: { connect: "1s", request: "10s", client: "30s", server: "30s", keepAlive: "1m", drain: "5s" },
          limits: { requestHead: "16KiB", headers: 100, connections: 20000, retries: 2, buffer: "16KiB" },
          log: { level: "info" },
          leadership: { fitnessHold: "2s", preemptHold: "10s", gateway: "10.0.0.1" },
        }
        """

    /// What `full` leaves to the environment.
    static let secrets = ["TRIAD_GOSSIP_KEY": key, "TRIAD_TOKEN": "a-test-token"]

    /// As a node reads its file.
    static func read(
        _ text: String, file: String = "triad.json5", environment: [String: String] = [:]
    ) -> Result<Configuration, ConfigurationProblems> {
        var reader = ConfigurationReader(file: file, environment: { environment[$0] })
        return reader.read(Array(text.utf8))
    }

    /// The least that is a configuration.
    static let least = """
        {
          cluster: "web",
          nodes: [{ id: "n1", address: "127.0.0.1" }],
          frontends: [{ name: "http", port: 8000, backend: "api" }],
          backends: [{ name: "api", servers: [{ id: "api_1", address: "127.0.0.1:9001" }] }],
        }
        """
}

/// A configuration with its file's name and its environment: `Example.least.with(backend: "queue: 5").load()`.
struct Example {
    static let least = Example(text: Examples.least)
    static let full = Example(text: Examples.full, environment: Examples.secrets)

    var text: String
    var file = "triad.json5"
    var environment: [String: String] = [:]

    /// With `new` in place of each `old`. The test fails if there is none.
    func with(_ old: String, _ new: String, at place: SourceLocation = #_sourceLocation) -> Example {
        #expect(text.contains(old), sourceLocation: place)
        return Example(text: text.replacing(old, with: new), file: file, environment: environment)
    }

    /// With more keys in the file itself, and in its first frontend, backend and server.
    func with(top: String = "", frontend: String = "", backend: String = "", server: String = "") -> Example {
        adding(server, to: "servers").adding(backend, to: "backends").adding(frontend, to: "frontends")
            .adding(top, to: "top")
    }

    /// With more keys in the first object behind `section:`; "top" is the file itself.
    func adding(_ keys: String, to section: String, at place: SourceLocation = #_sourceLocation) -> Example {
        guard !keys.isEmpty else { return self }
        var changed = self
        let start = section == "top" ? text.startIndex : text.firstRange(of: "\(section):")?.upperBound
        if let start, let brace = text[start...].firstIndex(of: "{") {
            changed.text.insert(contentsOf: " \(keys),", at: text.index(after: brace))
        } else {
            Issue.record("the example has no \(section)", sourceLocation: place)
        }
        return changed
    }

    /// The files that it names are looked for in `folder`.
    func placed(in folder: Scratch) -> Example {
        Example(text: text, file: folder.file("triad.json5"), environment: environment)
    }

    func read() -> Result<Configuration, ConfigurationProblems> {
        Examples.read(text, file: file, environment: environment)
    }

    func load() throws -> Configuration { try read().get() }

    /// What the data plane gets.
    func settings() throws -> ProxySettings { try load().proxySettings(workers: 1) }

    /// For their places and keys; the sentences are in Tests/Unit/Configuration/Fixtures/messages.txt.
    var problems: ConfigurationProblems? {
        if case .failure(let problems) = read() { problems } else { nil }
    }
}

extension Result<Configuration, ConfigurationProblems> {
    /// `PATH: what is wrong`, each; empty when nothing is.
    var mistakes: [String] {
        guard case .failure(let problems) = self else { return [] }
        return problems.all.map { "\($0.path): \($0.text)" }
    }
}

extension Configuration.LogSection {
    /// Tests' output has enough lines.
    static var onlyErrors: Self {
        var section = Self()
        section.level = .error
        return section
    }
}

// ConfigurationReloadTests: which changes a reload applies, how it reports them, and which servers stay in use until
// the new ones are checked.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationReloadTests {
    private func load(_ text: String) throws -> Configuration {
        try Examples.read(text, environment: Examples.secrets).get()
    }

    struct Change: Sendable, CustomTestStringConvertible {
        let old: String
        let new: String
        /// What the event says.
        let text: String
        /// Paths that need a restart.
        let fixed: [String]
        init(_ old: String, _ new: String, _ text: String, fixed: [String] = []) {
            (self.old, self.new, self.text, self.fixed) = (old, new, text, fixed)
        }
        var testDescription: String { new }
    }

    private static let second = """
        { name: "b", servers: [{ id: "b_1", address: "10.0.0.31:80" }] }, { name: "api"
        """

    @Test(arguments: [
        Change("port: 80,", "port: 81,", "frontend http: changed address to *:81"),
        Change("{ name: \"http\"", "{ name: \"web\"", "frontend web added; frontend http removed"),
        Change("backends: [ {\n    name: \"api\"", "backends: [ \(second)", "backend b added"),
        Change("weight: 3", "weight: 4", "backend api: changed servers api_2"),
        Change("\"api_2\"", "\"api_3\"", "backend api: changed servers +api_3 -api_2"),
        Change("roundrobin", "leastconn", "backend api: changed balance to leastconn"),
        Change("rise: 2", "rise: 3", "backend api: changed check"),
        Change("client: \"30s\"", "client: \"31s\"", "changed timeouts"),
        Change("retries: 2", "retries: 1", "changed limits"), Change("\"info\"", "\"debug\"", "changed log"),
        Change("fitnessHold: \"2s\"", "fitnessHold: \"3s\"", "changed leadership"),
        Change("connections: 20000", "connections: 65536", "changed limits"),
        Change(
            "connections: 20000", "connections: 65537", "changed limits", fixed: ["limits.connections (above 65536)"]),
        Change(
            "buffer: \"16KiB\"", "buffer: \"32KiB\"", "nothing has changed for this node",
            fixed: ["limits.buffer"]),
        Change("workers: 2", "workers: 3", "nothing has changed for this node", fixed: ["workers"]),
        Change("\"web\"", "\"web2\"", "nothing has changed for this node", fixed: ["cluster"]),
        Change("\"wait\"", "\"trust\"", "nothing has changed for this node", fixed: ["vip.fencing"]),
        Change(
            "lease: \"150ms\"", "lease: \"140ms\"", "nothing has changed for this node",
            fixed: ["gossip.lease"]),
        Change(
            "heartbeat: \"30ms\", lease: \"150ms\", electionTimeout: [\"200ms\"",
            "heartbeat: \"20ms\", lease: \"150ms\", electionTimeout: [\"210ms\"",
            "nothing has changed for this node", fixed: ["gossip.heartbeat", "gossip.electionTimeout"]),
        Change("priority: 10", "priority: 11", "changed nodes"),
        Change("{ id: \"n3\"", "{ id: \"n4\"", "changed nodes"),
        Change("interface: \"eth0\"", "interface: \"eth1\"", "vip 10.0.0.100: changed interface to eth1"),
        Change("10.0.0.100/32", "10.0.0.101/24", "vip 10.0.0.101 added; vip 10.0.0.100 removed"),
        Change("port: 8084", "port: 8085", "changed nodes; changed status"),
        Change("port: 7946", "port: 7947", "changed nodes; changed gossip"),
        Change(
            "port: 8084", "address: \"127.0.0.1\"", "nothing has changed for this node", fixed: ["status.address"]),
        Change("retries: 2", "retries: 2", "nothing has changed for this node"),
    ])
    func aChangeIsTakenOverOrWaits(_ change: Change) throws {
        let text = Examples.full
        try #require(text.contains(change.old))
        let (before, fresh) = (try load(text), try load(text.replacing(change.old, with: change.new)))
        var after = before
        after.adopt(fresh, connectionsMax: 65_536)
        let fixed = after.whatNeedsRestart(comparedTo: fresh)
        #expect(fixed == change.fixed)
        after.adoptDigests(of: fresh, without: Configuration.sections(named: fixed))
        // A section of which something waits counts as different, so its name is left out with the rest of it.
        let isLimits = fixed.first?.hasPrefix("limits.connections") == true
        #expect(before.changes(to: after) == (isLimits ? "nothing has changed for this node" : change.text))
        #expect(
            (after.digest == fresh.digest) == (fixed.isEmpty || fixed == ["workers"]), "\(after.digest) \(fresh.digest)"
        )
    }

    // MARK: servers that stand in
}

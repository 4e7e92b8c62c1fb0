// IndirectHarmTests: changes that need consent because of what other keys say, and their harmless neighbours.

import Gossip
import Proxy
import Testing

@testable import Node
@testable import NodeConfiguration

@Suite struct IndirectHarmTests {
    private static let base = """
        { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }], vip: { address: "10.0.0.100/32", interface: "eth0" },
          gossip: { keyFile: "key" },
          frontends: [ /*frontend*/
            { name: "http", port: 80, backend: "web", rules: [{ path: "/office", notFrom: ["10.0.0.0/8"], answer: 403 }] },
            { name: "public", port: 81, backend: "open" }, { name: "shop", port: 82, backend: "cart" },
            { name: "db", port: 5432, mode: "tcp", /*db*/ backend: "db" }, { name: "pair", port: 5433, mode: "tcp", backend: "pair" },
            { name: "sni", port: 5434, mode: "tcp", rules: [ /*sni*/ { sni: "db.example", backend: "db" }, { reject: true }] } ],
          backends: [
            { name: "web", servers: [{ id: "a", address: "10.0.0.21:80" }],
              rules: [{ path: "/wiki", forwardAuth: { backend: "sso", path: "/verify" } }, /*web*/ ] },
            { name: "sso", servers: [{ id: "a", address: "10.0.1.1:90" }, { id: "b", address: "10.0.1.2:90" }] },
            { name: "open", servers: [{ id: "a", address: "10.0.0.22:80" }] },
            { name: "cart", stickCookie: "s", servers: [{ id: "c1", address: "10.0.2.1:80" }, { id: "c2", address: "10.0.2.2:80" }] },
            { name: "pair", servers: [ /*pair*/ { id: "a", address: "10.0.3.1:1" }, { id: "b", address: "10.0.3.2:1", backup: true }] },
            { name: "db", balance: "single", servers: [{ id: "a", address: "10.0.4.1:1" }, { id: "b", address: "10.0.4.2:1" }] } ] }
        """

    /// Replaces every occurrence of `text`. The cluster has selected `db/a`.
    private func plan(_ text: String, _ replacement: String, in base: String = base) throws -> Plan {
        let scratch = Scratch()
        scratch.write("key", String(repeating: "Wlpa", count: 10) + "Wlo=")
        let sides = try [base, base.replacing(text, with: replacement)].map {
            try Example(text: $0).placed(in: scratch).load()
        }
        var table = BackendTable()
        let selection = Command.select(backend: "db", SelectedServer(name: "a", address: "10.0.4.1:1", isOpen: true))
        _ = table.apply(Entry(index: 1, term: 1, request: nil, command: selection))
        return Plan(from: sides[0], to: sides[1], samples: [], table: table, replacedFiles: [])
    }

    @Test(arguments: [
        (":90", ":91", "the login service sso"),
        ("/*web*/", #"{ path: "/v", stripPath: "/v" }"#, "backends[web].rules[0]: a new way"),
        ("/*frontend*/", #"{ name: "n", port: 83, backend: "web" },"#, "frontends[http].rules[0]: a new way"),
        ("10.0.3.1:1", "10.0.0.21:80", "TCP frontend pair would reach"),
        ("10.0.0.22:80", "10.0.0.21:80", "backend open would use servers of backend web"),
        (#""cart""#, #""basket""#, "backend cart would become basket"),
        (#""c1""#, #""c3""#, "backend cart would rename c1"),
        (#"4.1:1""#, #"4.1:1", weight: 0"#, "backend db would stop using its selected server a"),
        ("/*db*/", #"rules: [{ from: ["10.1.0.0/16"], backend: "pair" }],"#, "frontend db would send clients of"),
        ("/*pair*/", #"{ id: "c", address: "10.0.3.3:1" },"#, "backend pair would have a second server"),
    ])
    func harmful(text: String, replacement: String, expected: String) throws {
        let plan = try plan(text, replacement)
        #expect(plan.needsConsent && plan.text.contains("! \(expected)"), "\(plan.text)")
    }

    @Test(arguments: [
        ("10.0.1.2:90", "10.0.1.3:90"), ("10.0.0.22:80", "10.0.0.23:80"), (#""web""#, #""www""#),
        (#""open""#, #""free""#), (#"{ id: "c2", address: "10.0.2.2:80" }"#, #"{ id: "c3", address: "10.0.2.3:80" }"#),
        (#"4.2:1""#, #"4.2:1", weight: 0"#), ("/*sni*/", #"{ sni: "other.example", backend: "pair" },"#),
        ("/*pair*/", #"{ id: "c", address: "10.0.3.3:1", backup: true },"#),
        ("port: 81,", "port: 81, maxConnections: 100,"),
        ("/*frontend*/", #"{ name: "n", port: 83, backend: "open", rules: [{ path: "/x", answer: 403 }] },"#),
    ])
    func harmless(text: String, replacement: String) throws {
        let plan = try plan(text, replacement)
        #expect(!plan.needsConsent && !plan.keys.isEmpty, "\(plan.text)")
    }

    @Test func aKnownBypassStaysKnownUnderAnotherName() throws {
        let open = Self.base.replacing("/*frontend*/", with: #"{ name: "side", port: 83, backend: "web" },"#)
        #expect(try !plan(#""side""#, #""door""#, in: open).needsConsent)
    }
}

// ConfigurationKeysTests: what the manual page triad.json5(5) says of the file is what its reader does.

import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeSupport

@Suite struct ConfigurationKeysTests {
    private let site: SiteFiles

    init() throws {
        site = try SiteFiles()
        site.scratch.write("account.key", Array(String(repeating: "abcd", count: 11).utf8))
    }

    /// A file with `text` in the section's place.
    private func file(_ section: DocumentedSection, _ text: String) throws -> String {
        let certificate = site.scratch.file("whole.pem")
        let accountKey = site.scratch.file("account.key")
        let token = "name: \"a\", file: \"\(accountKey)\", may: [\"docker\"], address: \"10.0.0.3\""
        let (node, vip, frontend, backend, server, top): (String, String, String, String, String, String)
        (node, vip, frontend, backend, server, top) =
            switch section.path {
            case "": ("", "", "", "", "", text)
            case "nodes[]": (text, "", "", "", "", "")
            case "vip": ("", "vip: { address: \"10.0.0.9/32\", interface: \"eth0\", \(text) }, ", "", "", "", "")
            case "vip.routes[]":
                (
                    "",
                    "vip: { address: \"10.0.0.9/32\", interface: \"eth0\", routes: [{ to: \"10.1.0.0/16\", \(text) }] }, ",
                    "", "", "", ""
                )
            case "frontends[]": ("", "", text, "", "", "")
            case "certificates[]":
                ("", "", "", "", "", text.isEmpty ? "" : "certificates: [{ file: \"/gone.pem\", \(text) }]")
            case "frontends[].routes[]": ("", "", "routes: [{ path: \"/a\", backend: \"api\", \(text) }]", "", "", "")
            case "frontends[].tls":
                (
                    "", "",
                    "tls: { \(text.hasPrefix("clientCA") ? "" : "clientCA: \"\(certificate)\", ")\(text) }",
                    "", "",
                    "certificates: [{ file: \"\(certificate)\" }]"
                )
            case "frontends[].rules[]": ("", "", "rules: [{ removeResponseHeaders: [\"X-A\"], \(text) }]", "", "", "")
            case "frontends[].rules[].rateLimit":
                ("", "", "rules: [{ rateLimit: { rate: \"5/m\", \(text) } }]", "", "", "")
            case "frontends[].rules[].forwardAuth":
                ("", "", "rules: [{ forwardAuth: { backend: \"api\", path: \"/\", \(text) } }]", "", "", "")
            case "frontends[].rules[] in mode tcp":
                ("", "", "mode: \"tcp\", rules: [{ backend: \"api\", \(text) }]", "", "", "")
            case "backends[].files": ("", "", "", "}, { name: \"site\", files: { \(text) }", "", "")
            case "frontends[].perSource": ("", "", "perSource: { connections: 5, \(text) }", "", "", "")
            case "frontends[].compress": ("", "", "compress: { \(text) }", "", "", "")
            case "backends[]": ("", "", "", text, "", "")
            case "frontends[].timeouts": ("", "", "timeouts: { \(text) }", "", "", "")
            case "backends[].timeouts": ("", "", "", "timeouts: { \(text) }", "", "")
            case "backends[].check": ("", "", "", "check: { type: \"http\", \(text) }", "", "")
            case "backends[].check.steps[]":
                ("", "", "", "check: { type: \"tcp\", steps: [{ \(text.isEmpty ? "send: \"a\"" : text) }] }", "", "")
            case "backends[].servers[].check": ("", "", "", "", "check: { \(text) }", "")
            case "backends[].servers[]": ("", "", "", "", text, "")
            case "backends[].stickCookie": ("", "", "", "stickCookie: { name: \"srv\", \(text) }", "", "")
            case "backends[].tls", "backends[].limits", "backends[].retries", "backends[].outlier":
                ("", "", "", "\(section.path.dropFirst("backends[].".count)): { \(text) }", "", "")
            case "backends[].autoscale":
                ("", "", "", "autoscale: { min: 1, max: 2, requestsPerServer: 5, \(text) }", "", "")
            case "backends[].discover": ("", "", "", "discover: { name: \"tasks.web\", \(text) }", "", "")
            case "acme.account":
                ("", "", "", "", "", "acme: { account: { id: \"a\", keyFile: \"\(accountKey)\", \(text) } }")
            case "acme.dns": ("", "", "", "", "", "acme: { dns: { command: [\"/bin/true\"], \(text) } }")
            case "log.access": ("", "", "", "", "", "log: { access: { to: \"stderr\", \(text) } }")
            case "log.syslog": ("", "", "", "", "", "log: { syslog: { \(text) } }")
            case "leadership.checks[]":
                ("", "", "", "", "", "leadership: { checks: [{ name: \"a\", command: [\"/bin/true\"], \(text) }] }")
            case "status.tokens[]": ("", "", "", "", "", "status: { tokens: [{ \(token), \(text) }] }")
            case "docker": ("", "", "", "", "", "docker: { names: [\"a.example\"], \(text) }")
            case "notify", "alerts": ("", "", "", "", "", "\(section.path): { command: [\"/bin/true\"], \(text) }")
            default: ("", "", "", "", "", "\(section.path): { \(text) }")
            }
        return """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1", \(node) }], \(vip)
              frontends: [{ name: "http", port: 80, backend: "api", \(frontend) }],
              backends: [{ name: "api", servers: [{ id: "api_1", address: "10.0.0.2:9001", \(server) }], \(backend) }],
              \(top) }
            """
    }

    /// The same with what the key requires.
    private func file(_ section: DocumentedSection, _ text: String, for key: DocumentedKey) throws -> String {
        guard key.name == "keepSource" else { return try file(section, text) }
        let vip = "vip: { address: \"10.0.0.9/32\", interface: \"eth0\" }, frontends:"
        return try file(section, "mode: \"tcp\", forward: \"kernel\", \(text)").replacing("frontends:", with: vip)
    }

    /// - Parameter hasKey: a key stands in for `gossip.keyFile`.
    private func read(_ text: String, hasKey: Bool = true) throws -> Configuration {
        let environment = hasKey ? ["TRIAD_GOSSIP_KEY": Examples.key] : [:]
        var configuration = try Example(text: text, file: "/etc/triad.json5", environment: environment).load()
        // The settings count, not what they were written in.
        configuration.source = ConfigurationSource()
        return configuration
    }

    @Test(arguments: ConfigurationManual.sections.map(\.path)) func theDefaultsAreThose(path: String) throws {
        let section = try #require(ConfigurationManual.sections.first { $0.path == path })
        for key in section.keys {
            guard let standard = key.standard else { continue }
            let plain = try read(try file(section, "", for: key))
            var explicit = try read(try file(section, "\(key.name): \(standard)", for: key))
            // Its digest has the baseline of the versions whose default is false.
            if key.name == "avoidLoopback" {
                let off = try read(try file(section, "avoidLoopback: false", for: key))
                #expect([plain, explicit, off].map(\.docker?.avoidsLoopback) == [true, true, false])
                #expect(off.digest == plain.digest && explicit.digest != plain.digest)
                continue
            }
            // This key has no effect, so any value gets a warning.
            if key.name == "ownRecords" { explicit.warnings.removeAll { $0.path.hasSuffix(".ownRecords") } }
            // These two grow under a CPU limit only if the file lacks them.
            if path == "limits", key.name == "connections" { explicit.limits.areConnectionsExplicit.toggle() }
            if path == "backends[]", key.name == "queue" { explicit.backends[0].settings.isQueueExplicit.toggle() }
            // This one counts in the digest only if the file has it.
            if path == "", key.name == "adaptive" {
                explicit.writtenAdaptive = nil
                explicit.setDigests()
            }
            // Equal dictionaries may be described in different orders.
            #expect(explicit.docker == plain.docker, "\(path).\(key.name) \(standard)")
            explicit.docker = plain.docker
            #expect(String(describing: explicit) == String(describing: plain), "\(path).\(key.name) \(standard)")
        }
        #expect(Set(section.keys.map(\.name)).count == section.keys.count)
    }

    /// A key that the reader knows and doesn't look at would be accepted and do nothing: a value of a kind that no key has is refused by
    /// whoever looks.
    @Test(arguments: ConfigurationManual.sections.map(\.path)) func everyKeyIsLookedAt(path: String) throws {
        let section = try #require(ConfigurationManual.sections.first { $0.path == path })
        for key in section.keys {
            let text = try file(section, "\(key.name): -1.5")
            // A required key stands in the file already, once more is an error of its own.
            if key.isRequired { continue }
            #expect(throws: ConfigurationProblems.self, "\(path).\(key.name)") {
                try read(text, hasKey: path != "gossip")
            }
        }
    }

    /// Otherwise the schema would refuse a valid file.
    @Test(arguments: ConfigurationManual.sections.map(\.path)) func theReaderRefusesWhatTheSyntaxLacks(path: String)
        throws
    {
        let section = try #require(ConfigurationManual.sections.first { $0.path == path })
        for key in section.keys where !key.isRequired {
            for text in ["null", "true", "false", "1", "\"a\"", "[]", "{}"] {
                let value = try #require(JSON5.parse(Array(text.utf8)).value)
                if key.syntax.includes(value.content) { continue }
                #expect(throws: ConfigurationProblems.self, "\(path).\(key.name): \(text)") {
                    try read(file(section, "\(key.name): \(text)"), hasKey: path != "gossip")
                }
            }
        }
    }

    @Test func aPlaceholderStandsForAString() {
        for key in ConfigurationManual.sections.flatMap(\.keys) {
            guard case .string(let placeholder) = key.syntax else { continue }
            let others = ["[ ", "{", "true", "false", "NUMBER", "DURATION", "SIZE"]
            #expect(!others.contains { placeholder.contains($0) }, "\(key.name) needs a case of Syntax")
        }
    }

    @Test func theManualHasThemAll() {
        let page = ConfigurationManual.page(date: "2026-01-01")
        for section in ConfigurationManual.sections {
            for key in section.keys {
                let isListed = page.contains("\\fB\(key.name)\\fR: ")
                #expect(isListed == (key.name != "ownRecords"), "\(section.path).\(key.name)")
            }
        }
    }
}

extension Syntax {
    /// Doesn't look into lists and objects.
    fileprivate func includes(_ value: JSON5.Content) -> Bool {
        switch (self, value) {
        case (.either(let choices), _): choices.contains { $0.includes(value) }
        case (.words(let words, _), .string(let text)): words.contains(text)
        case (.integer(let range, _), .integer(let number)): range.contains(number)
        case (.constant(let own), .boolean(let flag)): own == flag
        case (.list(let element), .string): element.includes(value)
        case (_, .string): stringPart != nil
        case (.flag, .boolean), (.list, .array), (.sequence, .array), (.map, .object), (.section, .object): true
        default: false
        }
    }
}

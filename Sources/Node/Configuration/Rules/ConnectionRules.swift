// ConnectionRules: `frontends[].rules` in mode `tcp`: conditions on the client's address and its
// ClientHello, and the actions `reject` and `backend`.

import NodeSupport
import Proxy

extension Configuration {
    package struct ConnectionRule: Conditional, Equatable {
        /// Only those on the client's address.
        package var conditions = Conditions()
        package var serverNames: [String] = []
        package var protocols: [String] = []
        var rejects = false
        /// nil for a rule that rejects.
        package var backendName: String?

        static let keyTable = KeyTable(
            "frontends[].rules[] in mode tcp",
            """
            The first rule whose conditions all match decides. A list matches if any element does. Connections that
            match no rule go to `routes`, and then to the frontend's `backend`.
            """,
            ConnectionRule()
        ) {
            (Conditions.keys() as [Key<ConnectionRule>]).filter { addressKeys.contains($0.name) }
            Key(
                "sni", \.serverNames, .oneOrMore("NAME") { $1.routeHost($0) },
                "Matches the TLS server name (SNI). `*.example.com` matches all subdomains.", onChange: .condition)
            Key(
                "alpn", \.protocols, .oneOrMore("PROTOCOL") { $1.applicationProtocol($0) },
                "Matches an ALPN protocol that the client offers, such as `h2`. With `tls`, matches the negotiated one.",
                onChange: .condition
            )
            Key(
                "reject", \.rejects, .flag, "Resets the connection.",
                onChange: .sample.consent(if: .removed, Impact.weakensGuard))
            Key(
                "backend", optional: \.backendName, Form("NAME", digested: { .text($0) }),
                "Sends the connection to this backend.", onChange: .sample)
        }

        private static let addressKeys = ["from", "notFrom", "fromFile", "notFromFile"]

        /// The rule matches every connection.
        var isCommon: Bool { conditions.isEmpty && serverNames.isEmpty && protocols.isEmpty }

        fileprivate func settings(_ backends: [ConfigurationReader.FileBackend]) -> Proxy.ConnectionRule {
            var rule = Proxy.ConnectionRule()
            (rule.from, rule.notFrom) = (conditions.from, conditions.notFrom)
            (rule.fromLists, rule.notFromLists) = (conditions.fromFiles, conditions.notFromFiles)
            (rule.serverNames, rule.protocols) = (serverNames, protocols)
            rule.backend = backends.firstIndex { $0.backend.name == backendName }
            return rule
        }
    }

    /// The value of a frontend's key `rules`. One of the two lists is empty.
    struct RuleLists: Sendable, Equatable {
        let requests: [RequestRule]
        let connections: [ConnectionRule]

        var digested: DigestValue {
            connections.isEmpty
                ? .objects(RequestRule.keyTable, requests) : .objects(ConnectionRule.keyTable, connections)
        }
    }
}

extension Configuration.Frontend {
    var ruleLists: Configuration.RuleLists {
        get { .init(requests: requestRules, connections: connectionRules) }
        set { (requestRules, connectionRules) = (newValue.requests, newValue.connections) }
    }

    /// The number of rules in the file.
    package var ruleCount: Int { requestRules.count + connectionRules.count }
}

extension ConfigurationReader {
    /// Reads the rules of a TCP frontend whose other keys have been read.
    mutating func readConnectionRules(
        _ setting: Setting?, of frontend: inout Configuration.Frontend, _ backends: [FileBackend]
    ) {
        let example = "a list of rules: rules: [{ notFrom: [\"10.0.0.0/8\"], reject: true }]"
        guard let setting, let elements = setting.elements(example, &report) else { return }
        if elements.count > RequestRule.countMax {
            return report.add(setting, "\(elements.count) rules; at most \(RequestRule.countMax)")
        }
        for element in elements {
            guard let rule = connectionRule(element, backends, of: frontend) else { continue }
            if frontend.connectionRules.contains(where: \.isCommon) {
                report.add(
                    element,
                    "is unreachable, because an earlier rule matches every connection; move it before that rule")
            }
            frontend.connectionRules.append(rule)
            frontend.settings.connectionRules.append(rule.settings(backends))
            // WHY: older versions turn `ownRecords` off here, and the digest must equal theirs.
            if !rule.protocols.isEmpty { frontend.tlsOptions?.hasOwnRecords = false }
        }
    }

    private mutating func connectionRule(
        _ element: Setting, _ backends: [FileBackend], of frontend: Configuration.Frontend
    ) -> Configuration.ConnectionRule? {
        let (before, table) = (report.count, Configuration.ConnectionRule.keyTable)
        let keys = table.names.filter { !frontend.isForwardedByKernel || !["sni", "alpn"].contains($0) }
        for name in Configuration.RequestRule.keyTable.names where !table.names.contains(name) {
            guard let setting = element.member(name) else { continue }
            let instead = ["answer": "write reject: true", "host": "match the TLS server name with sni"][name]
            let advice =
                (frontend.isForwardedByKernel && name == "host" ? nil : instead) ?? "a rule can have \(keys.listed)"
            report.add(setting, "requires mode \"http\"; in mode \"\(frontend.trafficMode.rawValue)\", \(advice)")
        }
        guard report.count == before, let (found, fields) = object(element, table) else { return nil }
        var rule = found
        if let setting = fields.optional("backend"), let index = backend(setting, backends) {
            rule.backendName = backends[index].backend.name
            checkBalancing(backends[index].backend, isTCP: true, at: setting)
        }
        guard report.count == before else { return nil }
        if rule.conditions.from.isEmpty, let setting = fields.optional("from") { report.add(setting, Self.emptyFrom) }
        if rule.rejects, rule.backendName != nil {
            report.add(element, "has reject and backend, but a rule can have only one of them")
        } else if !rule.rejects, rule.backendName == nil {
            report.add(element, "has no action; add reject: true or backend: \"NAME\"")
        }
        if let tls = frontend.tlsOptions, let setting = fields.optional("alpn"),
            let name = rule.protocols.first(where: { !tls.protocols.contains($0) })
        {
            report.add(setting, "can't match \"\(name)\", because the frontend doesn't offer it; add it to tls.alpn")
        }
        return rule
    }

    /// Reports the keys of TCP rules in a rule of an HTTP frontend. Returns true if there are any.
    mutating func refusesConnectionKeys(in element: Setting) -> Bool {
        let before = report.count
        for (name, instead) in [("sni", "use host"), ("alpn", "remove it"), ("reject", "write answer: 403")] {
            if let setting = element.member(name) {
                report.add(setting, "requires mode \"tcp\"; in mode \"http\", \(instead)")
            }
        }
        return report.count > before
    }

    fileprivate mutating func applicationProtocol(_ setting: Setting) -> String? {
        guard let name = setting.string("a protocol, such as \"h2\"", &report) else { return nil }
        if (1...254).contains(name.utf8.count), !name.contains(",") { return name }
        report.add(setting, "\(setting.shown) isn't one protocol; write \"h2\", or a list: [\"h2\", \"http/1.1\"]")
        return nil
    }
}

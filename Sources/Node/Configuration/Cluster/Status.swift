// Status: the port for the status page and admin commands (`status`), and its access control.

import Proxy

extension Configuration {
    package struct StatusSection: Sendable, Equatable {
        package var port: UInt16 = 8084
        /// The one IP address to listen on; nil: the node's own and 127.0.0.1.
        package var address: String?
        /// The admin token. If nil, admin requests are refused.
        package internal(set) var token: String?
        var tokens: [ScopedToken] = []
        /// Basic authentication for reading; both or neither.
        var user: String?
        package var password: String?
        /// The port uses TLS, with the top-level certificates.
        package var usesTLS = false
        /// Additional host names that browsers may use without a password.
        var names: [String] = []
        /// The networks that may read without a password; nil: `StatusAccess.nearbyNetworks`.
        var readers: [Network]?

        static let keyTable = KeyTable(
            "status", "The HTTP port for the status page, metrics and admin commands.", StatusSection()
        ) {
            Key("port", \.port, .port, "The TCP port to listen on.", onChange: .trial)
            Key(
                "address", optional: \.address, .listenAddress,
                "The IP address to listen on. By default the node's own address and 127.0.0.1.", onChange: .trial
            ).afterRestart
            // TRIAD_TOKEN applies even when this key is absent.
            Key(
                "tokenFile", optional: \.token, Form("PATH", files: .secret, digested: { _ in .bytes([]) }),
                "A file with the admin token. Without a token, admin commands are refused. `TRIAD_TOKEN` overrides it.",
                onChange: .trial
            ).ownToNode
            Key(
                "tokens", \.tokens, .scopedTokens, "Tokens that allow only some commands, such as `triad deploy`.",
                onChange: .trial)
            Key(
                "user", optional: \.user, .user,
                "The user name for reading the status with HTTP basic authentication. Needs `passwordFile`. By default, `readers` need no password.",
                onChange: .trial.consent(if: .altered, Impact.altersGuard)
            ).ownToNode
            Key(
                "passwordFile", optional: \.password,
                Form("PATH", files: .confidential, digested: { _ in .bytes([]) }, read: { $1.password($0) }),
                "A file with the password of `user`.", onChange: .trial.consent(if: .altered, Impact.altersGuard)
            ).ownToNode
            Key(
                "readers", optional: \.readers, .networks("the networks that may read: readers: [\"10.0.0.0/8\"]"),
                "The networks that may read the status without a password, besides the nodes and loopback. By default private, link-local and CGNAT addresses. Has no effect with `user`.",
                onChange: .trial.consent(if: .changed, Impact.altersGuard))
            Key(
                "tls", \.usesTLS, .flag,
                "Serves HTTPS with the top-level `certificates`. Commands that run on a node trust these certificates.",
                onChange: .trial.consent(if: .removed, "send the admin token unencrypted"))
            Key(
                "names", \.names, .hostNames,
                "Additional host names that browsers may use without a password (DNS rebinding protection). IP addresses, names without a dot, "
                    + "the machine's names and names in the configuration always work.", onChange: .harmless
            ).ownToNode
        }
    }
}

extension Configuration {
    /// The tokens, gossip keys, DNS credentials and alert URLs, as their files spell them.
    package var secrets: [String] {
        let tokens: [String] = [status.token ?? ""] + status.tokens.map(\.secret)
        // A short value could be a line of any file.
        let dns = acme.dns?.credentials.secrets.filter { $0.utf8.count >= ConfigurationReader.tokenBytesAdvised } ?? []
        let urls = alerts?.urls.all.map(\.text) ?? []
        return gossip.keys.map { Base64.encode($0) } + tokens.filter { !$0.isEmpty } + dns + urls
    }

    package var tokenScopes: [TokenScope] { status.tokens.map(\.scope) }

    /// Why the other nodes couldn't reach this node's status port; nil if they can.
    package func statusAddressProblem(of node: NodeEntry) -> String? {
        guard nodes.count > 1, let listen = status.address.flatMap({ SocketAddress(address: $0, port: 0) }),
            let own = node.gossipAddress
        else { return nil }
        let isWildcard = listen.hostBytes.allSatisfy { $0 == 0 } && listen.isIPv6 == own.isIPv6
        if isWildcard || listen.hasSameHost(as: own) { return nil }
        return "the other nodes connect to \(node.id) at \(node.address), not at \(listen.host), so `triad apply` and "
            + "`triad rollback` would fail after a restart; remove status.address"
    }

    /// The access rules of the status port.
    package var statusAccess: StatusAccess {
        let inFile =
            frontends.flatMap(\.routes).compactMap(\.host) + servedCertificates.flatMap(\.names)
            + orderedSites.flatMap(\.names)
        let machine = MachineNames.own.all(with: nodes.map(\.id))
        return StatusAccess(
            token: status.token, scoped: status.tokens, user: status.user, password: status.password,
            names: StatusNames(known: status.names + inFile + machine, isAnyKnown: status.usesTLS),
            peers: nodes.compactMap(\.gossipAddress), readers: status.readers ?? StatusAccess.nearbyNetworks)
    }
}

extension Form where Value == String {
    fileprivate static var user: Form {
        Form("NAME", digested: { .text($0) }) { setting, reader in
            let name = setting.string("a user name", &reader.report)
            if let name, name.contains(":") { reader.report.add(setting, "can't contain \":\" (RFC 7617)") }
            return name
        }
    }
}

extension ConfigurationReader {
    /// Checks that `status.tls` has a certificate, and warns of a weak token or of one that is sent in clear text.
    mutating func checkStatusTLS(_ configuration: inout Configuration, _ setting: Setting?) {
        if let advice = advice(on: configuration.status.token, setting?.member("tokenFile")) {
            configuration.advice.append(advice)
        }
        guard let setting else { return }
        if let origin = setting.member("address"),
            let text = configuration.nodes.compactMap(configuration.statusAddressProblem).first
        {
            configuration.advice.append(
                ConfigurationError(file: file, position: origin.value.position, path: origin.path, text: text))
        }
        if configuration.status.usesTLS {
            if certificates.isEmpty, !hasBadCertificates, let origin = setting.member("tls") {
                report.add(
                    origin,
                    "needs a certificate; add certificates: [{ file: \"site.pem\" }] to the file"
                        + (orderedSites.isEmpty
                            ? "" : ", because commands must work before the first ACME certificate is issued"))
                configuration.status.usesTLS = false
            }
            return
        }
        let listens = configuration.status.address.map { [$0] } ?? configuration.nodes.map(\.address)
        let isOpen = listens.contains { SocketAddress(address: $0, port: 0)?.isLoopback == false }
        // Warns only if there are certificates, so that one setting fixes it.
        guard configuration.status.token != nil, isOpen, !certificates.isEmpty, let origin = setting.member("tokenFile")
        else { return }
        // The nodes of a cluster need each other's status port.
        let alternative =
            configuration.nodes.count == 1 ? ", or status.address to \"127.0.0.1\" and run commands on the node" : ""
        let text =
            "the status page and scripts with `Authorization: Bearer` send the admin token in clear text: set status.tls: true"
            + alternative
        configuration.advice.append(
            ConfigurationError(file: file, position: origin.value.position, path: origin.path, text: text))
    }

    mutating func status(_ setting: Setting) -> Configuration.StatusSection? {
        guard let (section, fields) = object(setting, Configuration.StatusSection.keyTable) else { return nil }
        let (user, password) = (fields.optional("user"), fields.optional("passwordFile"))
        if let user, password == nil { report.add(user, "requires passwordFile") }
        if let password, user == nil { report.add(password, "requires user") }
        if user != nil, let readers = fields.optional("readers") {
            report.warn(readers, "has no effect, because with user every reader needs the password; remove one of them")
        }
        return section
    }
}

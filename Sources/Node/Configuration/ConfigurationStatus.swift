// ConfigurationStatus: the port for status, page and admin commands (`status`), and who may ask there.

import Proxy

extension Configuration {
    package struct StatusSection: Sendable, Equatable {
        var port: UInt16 = 8084
        /// The one IP address to listen on; nil: the node's own and 127.0.0.1.
        package var address: String?
        /// What admin requests must carry; nil: admin requests are refused.
        package internal(set) var token: String?
        /// Basic authentication for reading; both or neither.
        var user: String?
        package var password: String?
        /// It speaks TLS, with the file's certificates.
        package var usesTLS = false
        /// More host names by which it may be asked without a password.
        var names: [String] = []

        static let keyTable = KeyTable("status", "The status port, which speaks HTTP.", StatusSection()) {
            Key("port", \.port, .port, "The TCP port.")
            Key(
                "address", optional: \.address, .listenAddress,
                "The only address to listen on. By default the node's own address and 127.0.0.1."
            ).afterRestart
            // The variable that overrides it counts without the key, too.
            Key(
                "tokenFile", optional: \.token, Form("PATH", files: .secret, digested: { _ in .bytes([]) }),
                "A file with the token for admin commands. Without a token they are refused. `TRIAD_TOKEN` overrides it."
            ).ownToNode
            Key(
                "user", optional: \.user, .user,
                "The user who may read the status; needs `passwordFile`. By default everybody may."
            ).ownToNode
            Key(
                "passwordFile", optional: \.password,
                Form("PATH", files: .confidential, digested: { _ in .bytes([]) }, read: { $1.password($0) }),
                "A file with that user's password."
            ).ownToNode
            Key(
                "tls", \.usesTLS, .flag,
                "The port speaks HTTPS, with the file's `certificates`. Commands on the nodes know them.")
            Key(
                "names", \.names,
                Form("[ NAME… ]", written: { _ in "[]" }, digested: { .list($0) }) { setting, reader in
                    let example = "a list of host names, such as [\"triad.example.com\"]"
                    return setting.elements(example, &reader.report)?.compactMap { reader.routeHost($0) }
                },
                "More host names that browsers may use without a password. IP addresses, names without a dot, this machine's "
                    + "names and the configuration's names always work."
            ).ownToNode
        }
    }
}

extension Configuration {
    /// The admin token and the gossip keys, as their files spell them.
    package var secrets: [String] { gossip.keys.map { Base64.encode($0) } + (status.token.map { [$0] } ?? []) }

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

    /// Who may ask the status port for what.
    package var statusAccess: StatusAccess {
        let inFile =
            frontends.flatMap(\.routes).compactMap(\.host) + servedCertificates.flatMap(\.names)
            + orderedSites.flatMap(\.names)
        let machine = MachineNames.own.all(with: nodes.map(\.id))
        return StatusAccess(
            token: status.token, user: status.user, password: status.password,
            names: StatusNames(known: status.names + inFile + machine, isAnyKnown: status.usesTLS),
            peers: nodes.compactMap(\.gossipAddress))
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
    /// What the status port needs of `certificates`, and what whoever listens on the way gets without them.
    mutating func checkStatusTLS(_ configuration: inout Configuration, _ setting: Setting?) {
        if let advice = advice(on: configuration.status.token, setting?.member("tokenFile")) {
            configuration.advice.append(advice)
        }
        guard let setting else { return }
        if let place = setting.member("address"),
            let text = configuration.nodes.compactMap(configuration.statusAddressProblem).first
        {
            configuration.advice.append(
                ConfigurationProblem(file: file, position: place.value.position, path: place.path, text: text))
        }
        if configuration.status.usesTLS {
            if certificates.isEmpty, !hasBadCertificates, let place = setting.member("tls") {
                report.add(
                    place,
                    "needs a certificate; add certificates: [{ file: \"site.pem\" }] to the file"
                        + (orderedSites.isEmpty ? "" : ": commands have to work before one is ordered, too"))
                configuration.status.usesTLS = false
            }
            return
        }
        let listens = configuration.status.address.map { [$0] } ?? configuration.nodes.map(\.address)
        let isOpen = listens.contains { SocketAddress(address: $0, port: 0)?.isLoopback == false }
        // Said where it takes a word to mend it.
        guard configuration.status.token != nil, isOpen, !certificates.isEmpty, let place = setting.member("tokenFile")
        else { return }
        // The nodes of a cluster need each other's status port.
        let alternative =
            configuration.nodes.count == 1 ? ", or status.address to \"127.0.0.1\" and run commands on the node" : ""
        let text =
            "the status page and scripts with `Authorization: Bearer` send the admin token in clear text: set status.tls: true"
            + alternative
        configuration.advice.append(
            ConfigurationProblem(file: file, position: place.value.position, path: place.path, text: text))
    }

    mutating func status(_ setting: Setting) -> Configuration.StatusSection? {
        guard let (section, fields) = object(setting, Configuration.StatusSection.keyTable) else { return nil }
        let (user, password) = (fields.optional("user"), fields.optional("passwordFile"))
        if let user, password == nil { report.add(user, "needs a passwordFile beside it") }
        if let password, user == nil { report.add(password, "needs a user beside it") }
        return section
    }
}

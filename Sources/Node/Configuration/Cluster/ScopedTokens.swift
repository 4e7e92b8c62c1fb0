// ScopedTokens: tokens that allow only some admin requests (`status.tokens`), for CI jobs, cron jobs and agents.
//
// The status port checks `permissions`. The component that carries out a request checks the other limits.

import NodeSupport
package import Proxy

/// What the holder of a scoped token may do.
package struct TokenScope: Sendable, Hashable {
    package enum Permission: String, Sendable, CaseIterable {
        case deploy, docker, evacuate, publish
    }

    package var name: String
    package var permissions: [Permission]
    package var backends: [String] = []
    package var networks: [Network] = []
    package var address: SocketAddress?
    /// Empty: the token has no limit of its own.
    package var names: [String] = []

    package init(name: String, permissions: [Permission]) { (self.name, self.permissions) = (name, permissions) }

    /// Whether the token stands for this machine. `address` takes precedence over `networks`.
    package func covers(machine: SocketAddress) -> Bool {
        address?.hasSameHost(as: machine) ?? networks.contains { $0.contains(machine) }
    }
}

package struct ScopedToken: Sendable, Equatable {
    /// The status port compares each credential with all tokens.
    static let countMax = 64

    var scope = TokenScope(name: "", permissions: [])
    var secret = ""

    static let keyTable = KeyTable(
        "status.tokens[]", "A token that allows only some commands. It can't read or change the configuration.",
        ScopedToken()
    ) {
        Key(
            "name", \.scope.name, .name("a token"), "The name of the token in events.", onChange: .harmless,
            required: "a name for events: name: \"ci\"")
        Key(
            "file", \.secret,
            Form("PATH", files: .secret, digested: { _ in .bytes([]) }, read: { $1.scopedSecret($0) }),
            "A file with the token, from `triad keygen`. Every node needs a copy.", onChange: .trial,
            required: "a file from `triad keygen`: file: \"ci.token\""
        ).ownToNode
        Key(
            "may", \.scope.permissions,
            .list(
                .words(TokenScope.Permission.allCases.map(\.rawValue), name: "WORD"), "a list such as [\"deploy\"]",
                \.rawValue
            ) {
                $0.choice(TokenScope.Permission.self, instead: [:], "a permission", &$1.report)
            },
            "The commands that the token allows: `\"deploy\"`, `\"publish\"`, `\"docker\"`, and `\"evacuate\"` (with `restore`).",
            onChange: .untested, required: "what the token allows: may: [\"deploy\"]")
        Key(
            "backends", \.scope.backends,
            .list("NAME", "a list of backends, such as [\"web\"]", \.self) { $0.name("a backend", &$1.report) },
            "For `deploy` and `publish`: the backends that the token may change.", onChange: .untested
        ).defaultInMeaning.unless(lacks(.deploy, .publish))
        Key(
            "networks", \.scope.networks, .networks("a list of networks, such as [\"10.0.0.0/24\"]"),
            "For `deploy`: the networks of the new servers. For `evacuate` without `address`: those of the machines.",
            onChange: .untested
        ).defaultInMeaning.unless(lacks(.deploy, .evacuate))
        Key(
            "address", optional: \.scope.address, .host,
            "For `docker` and `evacuate`: the one machine that the token stands for.", onChange: .untested
        ).unless(lacks(.docker, .evacuate))
        Key(
            "names", \.scope.names, .hostNames,
            "For `docker`: limits the host names that this machine's labels may claim.", onChange: .untested
        ).defaultInMeaning.unless(lacks(.docker))
    }

    /// Refuses a limit that would have no effect, because the operator may rely on it.
    private static func lacks(_ permissions: TokenScope.Permission...) -> @Sendable (ScopedToken) -> String? {
        { token in
            let granted = token.scope.permissions
            if granted.isEmpty || granted.contains(where: permissions.contains) { return nil }
            let words = permissions.map { "\"\($0.rawValue)\"" }.joined(separator: " or ")
            return "limits only a token with \(words) in `may`; remove it"
        }
    }
}

extension Form where Value == [ScopedToken] {
    static var scopedTokens: Form {
        Form(
            .list(.object(ScopedToken.keyTable, name: "TOKEN")), written: { $0.isEmpty ? "[]" : nil },
            digested: { tokens in .composed { for token in tokens { $0.digest(ScopedToken.keyTable.digested(token)) } }
            },
            read: { setting, reader in
                setting.elements("a list of tokens", &reader.report)?.map { reader.scopedToken($0) ?? ScopedToken() }
            })
    }
}

extension ConfigurationReader {
    fileprivate mutating func scopedToken(_ setting: Setting) -> ScopedToken? {
        guard let (token, fields) = object(setting, ScopedToken.keyTable) else { return nil }
        for list in ["may", "backends", "networks", "names"].compactMap(fields.optional)
        where list.value.content == .array([]) {
            report.add(list, "is empty, so it allows nothing; add an entry, or remove the token")
        }
        let may = token.scope.permissions
        let needsAddress = may.contains(.docker) || may.contains(.evacuate) && fields.optional("networks") == nil
        for (isNeeded, key, example) in [
            (may.contains(.deploy), "backends", "the backends that it may deploy: backends: [\"web\"]"),
            (
                may.contains(.publish) && !may.contains(.deploy), "backends",
                "the backends that it may publish: backends: [\"site\"]"
            ),
            (may.contains(.deploy), "networks", "the networks of new servers: networks: [\"10.0.0.0/24\"]"),
            (needsAddress, "address", "the machine that it stands for: address: \"10.0.0.40\""),
        ] where isNeeded && fields.optional(key) == nil {
            fields.reportMissing(key, example, &report)
        }
        return token
    }

    /// Checks that each token has a name and a secret of its own, and that its backends exist.
    mutating func checkScopedTokens(_ setting: Setting?, of configuration: Configuration) {
        let tokens = configuration.status.tokens
        guard !tokens.isEmpty, let setting, let elements = setting.elements("a list", &report) else { return }
        guard tokens.count <= ScopedToken.countMax else {
            return report.add(setting, "\(tokens.count) tokens; at most \(ScopedToken.countMax)")
        }
        let (backends, secrets) = (Set(configuration.backends.map(\.name)), configuration.secrets)
        var names: Set<String> = []
        for (token, element) in zip(tokens, elements) {
            if let name = element.member("name"), !token.scope.name.isEmpty, !names.insert(token.scope.name).inserted {
                report.add(name, "another token is named \"\(token.scope.name)\"; names must be unique")
            }
            if let file = element.member("file"), secrets.count(where: { $0 == token.secret }) > 1 {
                report.add(file, "has the same content as another token or a gossip key; run `triad keygen` for each")
            }
            // A warning, because removing a backend would otherwise need a privileged change.
            if let list = element.member("backends"),
                let name = token.scope.backends.first(where: { !backends.contains($0) })
            {
                report.warn(list, "there is no backend \"\(name)\"")
            }
        }
    }
}

// Names: host names of servers (`servers[].address`, `backends[].discover`), and the DNS servers that
// resolve them (`resolvers`).

package import NodeSupport
package import Proxy

extension Configuration {
    package struct ResolversSection: Sendable, Equatable {
        /// Empty selects the system resolver.
        package var servers: [SocketAddress] = []

        static let keyTable = KeyTable(
            "resolvers", "DNS servers for resolving the host names of servers.", ResolversSection()
        ) {
            Key(
                "servers", \.servers, .nameServers,
                """
                The DNS servers, such as `["127.0.0.1:8600"]` for Consul. The default port is 53. They are tried in
                order until one responds. By default Triad uses the system resolver.
                """, onChange: .canary)
        }
    }
}

extension Form where Value == [SocketAddress] {
    static var nameServers: Form {
        Form(
            .list("IP | IP:PORT"), written: { $0.isEmpty ? "[]" : nil }, digested: { .list($0.map(\.description)) }
        ) { setting, reader in
            let example = "a list of name servers, such as [\"127.0.0.1:8600\"]"
            guard let elements = setting.elements(example, &reader.report) else { return nil }
            if elements.count > NameLookup.resolversMax {
                reader.report.add(setting, "\(elements.count) name servers; at most \(NameLookup.resolversMax)")
            }
            return elements.compactMap { element in
                if case .string(let text) = element.value.content, let bare = SocketAddress(address: text, port: 53) {
                    return bare
                }
                return element.socketAddress(&reader.report)
            }
        }
    }
}

extension HostName {
    static let keyTable = KeyTable(
        "backends[].discover",
        "DNS service discovery. Each address of the name becomes a server, with an id made from the address.",
        HostName(name: "")
    ) {
        Key(
            "name", \.name, Form("NAME", digested: { .text($0) }, read: { $1.hostName($0) }),
            "The DNS name, such as `tasks.web`. It is resolved periodically.", onChange: .trial,
            required: "the name to look up: name: \"tasks.web\"")
        Key(
            "port", optional: \.port, .port,
            "The port of the servers. By default Triad looks up SRV records, which include ports.", onChange: .trial)
    }

    /// `api.internal:8080`; nil for something else.
    fileprivate init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]), port > 0,
            Self.isName(text[..<colon])
        else { return nil }
        self.init(name: text[..<colon].lowercased(), port: port)
    }

    fileprivate static func isName(_ text: Substring) -> Bool {
        let lower = text.lowercased().withoutFinalDot
        // A name without a letter is a mistyped IP address.
        return !lower.hasPrefix("*") && Configuration.Route.isHost(lower) && lower.contains(where: \.isLetter)
    }
}

extension Form where Value == Configuration.Server.Target {
    static var serverTarget: Form {
        Form("IP:PORT | NAME:PORT | URL", digested: { .text($0.description) }) { written, reader in
            guard let setting = reader.withoutScheme(written) else { return nil }
            if case .string(let text) = setting.value.content, SocketAddress(text) == nil {
                if let name = HostName(text) { return .name(name) }
                if ["unix:", "unix/", "unix@", "/"].contains(where: text.hasPrefix) {
                    reader.report.add(
                        setting, "Unix sockets aren't supported; use a TCP port, as in \"127.0.0.1:3000\"")
                    return nil
                }
                if text.contains("://"), Setting.variableAdvice(text) == nil {
                    reader.report.add(
                        setting,
                        "a server's URL begins with http:// or https://, also for WebSockets and, with http2: true, "
                            + "gRPC. FastCGI, uwsgi and AJP need a web server in between. For a TCP or UDP frontend, "
                            + "write HOST:PORT")
                    return nil
                }
                if HostName.isName(text[...]) {
                    reader.report.add(setting, "the port is missing: \"\(text):8080\"")
                    return nil
                }
                if let bare = Setting.withoutURL(text), HostName.isName(bare.prefix { $0 != ":" }) {
                    let port = bare.contains(":") ? "" : ":80"
                    reader.report.add(
                        setting,
                        "\(setting.shown) is not an address with a port; write the name and port alone: \"\(bare)\(port)\""
                    )
                    return nil
                }
                if text.prefix(while: { $0 != ":" }).contains(where: \.isLetter), text.count(where: { $0 == ":" }) < 2,
                    !text.contains("/")
                {
                    let advice =
                        Setting.variableAdvice(text) ?? "write it as \"app.internal:8080\" or \"10.0.0.21:8080\""
                    reader.report.add(
                        setting, "\(setting.shown) is not a host name or an address with a port; \(advice)")
                    return nil
                }
            }
            return setting.socketAddress(&reader.report).map { .address($0) }
        }
    }
}

extension ConfigurationReader {
    mutating func discovery(_ setting: Setting) -> HostName? {
        let before = report.count
        guard let name = object(setting, HostName.keyTable)?.value, report.count == before else { return nil }
        return name
    }

    /// Reduces a server's URL to `HOST:PORT`. Other values stay as they are.
    fileprivate mutating func withoutScheme(_ setting: Setting) -> Setting? {
        guard let url = ServerURL(at: setting) else { return setting }
        guard url.isOriginOnly else {
            // The URL may have a password, so the message doesn't show it.
            report.add(
                setting,
                "a server's URL can't have a path, query or user; write the scheme, host and port alone, "
                    + "and set a path with a rule's replacePath or with check.path")
            return nil
        }
        var value = setting.value
        value.content = .string(url.target)
        return Setting(value: value, path: setting.path)
    }

    fileprivate mutating func hostName(_ setting: Setting) -> String? {
        guard let text = setting.string("a name to look up, such as \"tasks.web\"", &report) else { return nil }
        if HostName.isName(text[...]) { return text.lowercased() }
        report.add(setting, "\(setting.shown) isn't a host name; a port belongs in the key port")
        return nil
    }
}

extension Configuration {
    package var names: Set<HostName> {
        Set(backends.indices.flatMap { backends[$0].hostNames })
    }
}

extension Configuration.Backend {
    /// The names of its servers, and that of `discover`.
    package var hostNames: [HostName] {
        // By index, because a server is expensive to copy.
        var names = servers.indices.compactMap { servers[$0].hostName }
        if let discovery { names.append(discovery) }
        return names
    }
}

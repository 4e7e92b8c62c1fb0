// HAProxyResolvers: converts `resolvers` sections, the DNS servers that resolve server names, to `resolvers`.

import Proxy

extension HAProxyReader {
    /// Triad has one list of DNS servers. It comes from the first `resolvers` section that a server refers to.
    mutating func resolvers(_ serving: [HAProxyProxy]) {
        let backends = serving.filter(\.isBackend)
        let servers = backends.flatMap(\.servers).filter { server in
            server.address.map { SocketAddress(address: $0.host, port: 1) == nil } ?? false
        }
        let asked =
            servers.compactMap(\.options.resolvers)
            + backends.compactMap { $0.template?.options.resolvers }
        for section in resolverSections {
            if section.name == asked.first {
                let isAlone = !section.lines.contains { $0.keyword == "nameserver" }
                for line in section.lines { nameServers(ImportWords(line), isAlone: isAlone) }
                continue
            }
            notes.add(
                section.head, part: "(whole section)",
                asked.contains(section.name)
                    ? .notConverted("all names are resolved by one list of DNS servers, resolvers.servers")
                    : .notNeeded("no server name is resolved through this section"))
        }
        if draft.resolvers.isEmpty { return }
        for server in servers where server.options.resolvers == nil {
            let remedy = "this server's name is also resolved through resolvers.servers, unless it is in /etc/hosts"
            notes.add(server.line.number, "server \(server.name) without resolvers", .notConverted(remedy))
        }
    }

    private mutating func nameServers(_ line: ImportWords, isAlone: Bool) {
        var words = line
        var outcome = ImportNote.Outcome.notNeeded(
            "names are resolved every 3s, and responses may have any size")
        switch words.keyword {
        case "nameserver":
            _ = words.read()
            let place = words.read().map { $0.hasPrefix("udp") ? String($0.drop { $0 != "@" }.dropFirst()) : $0 }
            if let address = place.flatMap({ HAProxyAddress($0) }),
                let server = SocketAddress(address: address.host, port: address.port ?? 53)
            {
                draft.resolvers.append(server.description)
                outcome = .converted("resolvers.servers")
            } else {
                outcome = .notConverted("a nameserver needs an IP address and a port")
            }
        case "parse-resolv-conf":
            outcome =
                isAlone
                ? .notNeeded("Triad uses the system resolver by default")
                : .notConverted("add the system's DNS servers to resolvers.servers")
        case "hold" where words.next != "valid":
            outcome = .differs("when a lookup fails, Triad keeps the last known addresses")
            _ = words.readRest()
        case "hold", "timeout", "resolve_retries", "accepted_payload_size": _ = words.readRest()
        default: outcome = .notConverted("Triad has no equivalent")
        }
        notes.annotate(words, outcome)
    }
}

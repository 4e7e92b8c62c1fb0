// HAProxyPin: converts `use-server`. Triad's rules select backends, not servers, so each selected server gets a copy of
// its backend in which the other servers are backups. They take over while that server is down.

/// A `use-server` line, and the backend that stands for its server.
struct HAProxyPin {
    var rule: HAProxyProxy.Rule
    var backend: String
}

extension HAProxyReader {
    /// Records the pins of a backend in `backendNames`.
    /// - Returns: the copies of the backend, by their names in the result.
    mutating func pinServers(of proxy: HAProxyProxy) -> [(name: String, proxy: HAProxyProxy)] {
        let isPlain =
            proxy.stickCookie == nil && proxy.sticks.isEmpty && proxy.discovery == nil
            && !proxy.servers.contains(where: \.options.isBackup)
        var (copies, known): ([(String, HAProxyProxy)], [Int: String]) = ([], [:])
        for rule in proxy.serverChoices {
            guard isPlain, let chosen = proxy.servers.firstIndex(where: { $0.name == rule.line.words[1] }) else {
                let why = "only a listed server of a backend without backups, cookies and stick rules can be selected"
                notes.add(rule.line, .notConverted(why))
                continue
            }
            let name = known[chosen] ?? takenNames.add("\(proxy.name)-\(proxy.servers[chosen].name)")
            if known.updateValue(name, forKey: chosen) == nil { copies.append((name, proxy.preferring(chosen))) }
            backendNames[proxy.name]?.pins.append(HAProxyPin(rule: rule, backend: name))
        }
        return copies
    }
}

extension HAProxyProxy {
    fileprivate func preferring(_ chosen: Int) -> HAProxyProxy {
        var copy = self
        copy.options.insert("allbackups")
        for index in servers.indices { copy.servers[index].options.isBackup = index != chosen }
        // `use-server` also selects a server with weight 0.
        copy.servers[chosen].options.weight = nil
        return copy
    }
}

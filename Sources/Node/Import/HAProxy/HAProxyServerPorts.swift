// HAProxyServerPorts: converts servers without a port. haproxy connects to them at the port that the client connected
// to. Triad's servers have a fixed port, so their backend gets one copy for each port of its frontends.

extension HAProxyReader {
    /// Records the names of the copies in `backendNames`.
    /// - Parameter binds: the listeners that can route to the backend.
    /// - Returns: at least one backend, with its name in the result. Servers stay without a port if that is unknown.
    mutating func copiesByPort(of proxy: HAProxyProxy, binds: [HAProxyBind]) -> [(name: String, proxy: HAProxyProxy)] {
        let name = backendNames[proxy.name]?.name ?? proxy.name
        let portless = proxy.servers.filter { $0.address != nil && $0.address?.port == nil }
        let numbers = Set(binds.map(\.port)).sorted()
        guard !portless.isEmpty, let first = numbers.first, !binds.contains(where: \.acceptsProxy),
            numbers.count == 1 || proxy.isDivisible
        else { return [(name, proxy)] }
        var copies = [(name: name, proxy: proxy.connecting(to: first))]
        for port in numbers.dropFirst() {
            let copy = takenNames.add("\(proxy.name)-\(port)")
            backendNames[proxy.name]?.namesByPort[port] = copy
            copies.append((copy, proxy.connecting(to: port)))
        }
        for server in portless where copies.count > 1 {
            let how =
                "each of the \(copies.count) ports gets its own backend; checks, drains and maxConnections apply to each separately"
            notes.add(server.line.number, "server \(server.name) without a port", .differs(how))
        }
        return copies
    }
}

extension HAProxyProxy {
    /// Whether copies of the backend may choose their servers independently. Protocols such as FTP need the same
    /// server on all ports.
    fileprivate var isDivisible: Bool {
        let keepsClients =
            balance.hashOn != nil || !sticks.isEmpty || stickCookie != nil
            || servers.contains(where: \.options.isBackup)
        return serverChoices.isEmpty && (servers.count == 1 || !keepsClients)
    }

    fileprivate func connecting(to port: UInt16) -> HAProxyProxy {
        var copy = self
        for index in servers.indices where servers[index].address?.port == nil {
            copy.servers[index].address?.port = port
        }
        return copy
    }
}

extension HAProxyBackendName {
    /// The backend for the clients of this port.
    func at(_ port: UInt16) -> Self {
        var copy = self
        copy.name = namesByPort[port] ?? name
        return copy
    }
}

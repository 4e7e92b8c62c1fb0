// KeepalivedServices: converts a `virtual_server` (LVS) to a frontend and a backend.
//
// In NAT mode on a VIP, the kernel forwards the packets, and keeps their source, as with LVS.
// Servers for direct routing and tunnels have the VIP themselves and would drop such packets, so TCP is proxied there.

import Proxy

extension KeepalivedReader {
    mutating func virtualServer(_ service: KeepalivedStatement) {
        let transport = service.first("protocol")?.argument?.uppercased() ?? "TCP"
        guard let address = service.socketAddress, ["TCP", "UDP"].contains(transport) else {
            let why = "a frontend needs one address and one TCP or UDP port; write a frontend for each"
            return annotate(service, taking: 0, .notConverted(why))
        }
        let unsupportedReason = reasonAgainstKernel(service, at: address)
        if transport == "UDP", let unsupportedReason {
            return annotate(service, taking: 0, .notConverted("only the kernel forwards UDP, and \(unsupportedReason)"))
        }
        let lines = service.block + service.block.filter { $0.keyword == "real_server" }.flatMap(\.block)
        let isNAT = lines.allSatisfy { !$0.isMethod || $0.argument == "NAT" }
        var names = ImportNames()
        for name in draft.frontends.map(\.name) + draft.backends.map(\.name) { _ = names.add(name) }
        let name = names.add("\(transport.lowercased())-\(address.port)")
        var frontend = ImportDraft.Frontend(
            name: name, address: address.host, port: Int(address.port), isHTTP: false, backend: name)
        frontend.forwarding = transport == "UDP" ? .udp : unsupportedReason == nil && isNAT ? .kernel : .proxy
        frontend.keepsSource = isNAT && frontend.forwarding != .proxy
        let (sees, question) = Self.source(of: frontend, couldKeepIt: unsupportedReason == nil)
        frontend.questions = ["\(sees); \(question)"]
        if !vips.contains(address.host) { frontend.questions.append("add \(address.host) to vip, or remove address") }
        let how = "frontends[]: \(name)\(unsupportedReason.map { " is a proxy, because \($0)" } ?? ""); \(sees)"
        annotate(service, taking: 2, .differs(how), entersBlock: false)
        var backend = ImportDraft.Backend(name: name)
        balance(service, &backend, isProxied: frontend.forwarding == .proxy)
        servers(service, of: frontend, &backend, keepsPort: !isNAT)
        draft.frontends.append(frontend)
        draft.backends.append(backend)
    }

    /// Which address the servers see, and what the operator must decide about that.
    private static func source(of frontend: ImportDraft.Frontend, couldKeepIt: Bool) -> (sees: String, question: String)
    {
        let routes = "route their replies through a VIP (cluster/docs/kernel.md)"
        if frontend.keepsSource {
            return (
                "servers see the client's address, as with LVS",
                "they must \(routes), and their other traffic passes the nodes only if you enable IP forwarding"
            )
        }
        let isProxied = frontend.forwarding == .proxy
        let keys = isProxied ? "forward: \"kernel\", keepSource: true" : "keepSource: true"
        let offer = couldKeepIt ? ", or add \(keys), remove the VIP from the servers, and \(routes)" : ""
        return (
            "servers see \(isProxied ? "the node's address" : "a VIP") instead of the client's address",
            "if they filter by address, do that in this frontend's rules\(offer)"
        )
    }

    /// Why the kernel can't forward this service; nil if it can.
    private func reasonAgainstKernel(_ service: KeepalivedStatement, at address: SocketAddress) -> String? {
        guard vips.contains(address.host) else { return "\(address.host) isn't a VIP in this file" }
        for line in service.block where line.isServer {
            guard let server = SocketAddress(address: line.argument ?? "", port: 0) else { continue }
            if server.isLoopback || vips.contains(server.host)
                || draft.nodes.contains(where: { $0.address == server.host })
            {
                return "the kernel can't forward to \(server.host), which is a node"
            }
            if server.isIPv6 != address.isIPv6 { return "the kernel can't translate between IPv4 and IPv6" }
        }
        return nil
    }

    private mutating func balance(_ service: KeepalivedStatement, _ backend: inout ImportDraft.Backend, isProxied: Bool)
    {
        let scheduler = service.block.last(where: \.isScheduler)
        var outcome = ImportNote.Outcome.converted("backends[].balance")
        switch scheduler?.argument ?? "wlc" {
        case "rr", "wrr": break
        case "lc" where isProxied, "wlc" where isProxied: backend.balance = "leastconn"
        case "lc", "wlc", "sed", "nq", "twos":
            outcome = .differs("balance: \"roundrobin\" shares new connections by weight, whatever the load")
        case "sh", "mh":
            backend.hash(on: "source")
            outcome = .differs("balance: \"hash\"; clients map to other servers than with LVS")
        case "fo":
            backend.selectSingleServer()
            outcome = .differs(
                "balance: \"single\" begins with the highest weight, and stays on a server until it fails")
        default: outcome = .notConverted("unsupported scheduler, using \"roundrobin\"")
        }
        for line in service.block where line.keyword == "persistence_timeout" {
            if line.argument == "0" || backend.balance == "single" {
                annotate(line, taking: 1, .notNeeded("this doesn't change which server a client gets"))
                continue
            }
            if backend.hashOn == nil { outcome = .differs("a service with persistence gets balance: \"hash\" instead") }
            backend.hash(on: "source")
            let how =
                "balance: \"hash\" keeps a client on one server, but returns it there after an outage of that server"
            annotate(line, taking: 1, .differs(how))
        }
        for line in service.block where line.isScheduler { annotate(line, taking: 1, outcome) }
    }

    /// - Parameter keepsPort: LVS didn't translate the port, so the servers listen on that of the frontend.
    private mutating func servers(
        _ service: KeepalivedStatement, of frontend: ImportDraft.Frontend, _ backend: inout ImportDraft.Backend,
        keepsPort: Bool
    ) {
        var (names, checks) = (ImportNames(), KeepalivedChecks(isUDP: frontend.forwarding == .udp))
        let scheduler = service.block.last(where: \.isScheduler)?.argument
        for line in service.block where !line.isScheduler && line.keyword != "persistence_timeout" {
            guard line.isServer else {
                if line.keyword == "protocol" {
                    annotate(line, taking: 1, .converted("frontends[].mode"))
                } else {
                    common(line)
                }
                continue
            }
            let listed = line.socketAddress?.port
            let port = keepsPort ? UInt16(clamping: frontend.port) : listed ?? UInt16(clamping: frontend.port)
            guard let address = SocketAddress(address: line.argument ?? "", port: port),
                !backend.servers.contains(where: { $0.address == address })
            else {
                annotate(line, taking: 0, .notConverted("a server needs an IP address and a port of its own"))
                continue
            }
            annotate(line, taking: 2, .converted("backends[].servers"), entersBlock: false)
            var server = ImportDraft.Server(id: names.add(address.host), address: address)
            server.isBackup = line.keyword == "sorry_server"
            for one in line.block where !KeepalivedChecks.isChecker(one) {
                guard one.keyword == "weight", let weight = one.argument.flatMap({ Int($0) }),
                    0...Int(Int32.max) ~= weight
                else {
                    common(one)
                    continue
                }
                let isIgnored = weight > 0 && ["rr", "lc"].contains(scheduler)
                if !isIgnored { server.weight = weight }
                annotate(
                    one, taking: 1,
                    isIgnored ? .notNeeded("the scheduler ignores weights") : .converted("backends[].servers"))
            }
            checks.add(line, of: service, to: &server, &self)
            backend.servers.append(server)
        }
        checks.apply(to: &backend)
        if scheduler == "fo" { backend.servers.sort { ($0.weight ?? 1) > ($1.weight ?? 1) } }
        backend.scaleWeights()
    }

    /// Converts a statement that is valid in `virtual_server`, `real_server` and checkers.
    mutating func common(_ line: KeepalivedStatement) {
        if line.keyword == "smtp_alert" { return }
        if line.isMethod {
            let lost =
                "Triad has no direct routing or tunnels: responses pass through the leader. Servers must listen on their "
                + "own addresses, and must give up the VIP for mode \"udp\" and forward: \"kernel\""
            return annotate(
                line, taking: 1, line.argument == "NAT" ? .converted("frontends[]") : .notConverted(lost))
        }
        guard KeepalivedChecks.isSetting(line) else { return annotate(line, in: "virtual_server") }
        annotate(line, taking: 1, .converted("backends[].check"))
    }
}

extension KeepalivedStatement {
    fileprivate var isServer: Bool { ["real_server", "sorry_server"].contains(keyword) }
    fileprivate var isScheduler: Bool { ["lb_algo", "lvs_sched"].contains(keyword) }
    fileprivate var isMethod: Bool { ["lb_kind", "lvs_method", "sorry_server_lvs_method"].contains(keyword) }

    /// `real_server 10.0.0.1 80`
    var socketAddress: SocketAddress? {
        guard words.count > 2, let port = UInt16(words[2]), port > 0 else { return nil }
        return SocketAddress(address: words[1], port: port)
    }
}

extension ImportDraft.Backend {
    /// Scales the weights of LVS to Triad's range.
    fileprivate mutating func scaleWeights() {
        let highest = max(servers.compactMap(\.weight).max() ?? 1, 256)
        for index in servers.indices {
            if let weight = servers[index].weight, weight > 0 { servers[index].weight = max(weight * 256 / highest, 1) }
        }
    }
}

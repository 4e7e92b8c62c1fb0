// LocalFirewall: finds this node's ports that the local firewall blocks, and the command that opens them, for `triad
// check` and for the status.
//
// There is no warning if the machine isn't one of the configured nodes, or if the rules can't be read (which needs
// root).

import Glibc
package import NodeConfiguration
import NodeFence
package import NodeForwarding
import NodeNetlink
import NodeSupport
import Proxy

package enum LocalFirewall {
    /// A port that other machines must reach, and its purpose.
    package struct NeededPort: Equatable {
        var purpose: String
        var endpoint: FirewallRules.Port

        package init(purpose: String, endpoint: FirewallRules.Port) {
            (self.purpose, self.endpoint) = (purpose, endpoint)
        }
    }

    /// - Parameter place: this machine's node index and the interface with its address; nil if it isn't a node.
    package static func problems(
        of configuration: Configuration, at place: (node: Int, interface: String)?
    ) -> [ConfigurationError] {
        guard let (node, interface) = place, let rules = rules() else { return [] }
        return warnings(about: ports(of: node, on: interface, configuration), FirewallRules(rules)).map {
            ConfigurationError(file: configuration.file, path: "", text: $0)
        }
    }

    /// Which node this machine is, and the interface that has its address.
    package static func localNode(in configuration: Configuration) -> (node: Int, interface: String)? {
        do throws(SystemError) {
            var watch = try AddressWatch()
            for entry in try watch.listAddresses() where !entry.address.isLoopback {
                if let node = configuration.nodes.firstIndex(where: { $0.address == entry.address.host }),
                    let interface = Subprocess.interfaceName(entry.interfaceIndex)
                {
                    return (node, interface)
                }
            }
        } catch {}
        return nil
    }

    /// The output of `nft list ruleset`; nil if the command fails or times out.
    package static func rules(options: [String] = []) -> String? {
        let said = Subprocess.output(of: "nft", options + ["list", "ruleset"], timeoutMs: 2_000)
        return said?.end == .exited(0) ? said?.text : nil
    }

    /// The command that lets the flows of kernel frontends pass; nil if no rule is known to block them.
    package static func commandToForward(_ passages: [KernelForwarder.Passage]) -> String? {
        guard let rules = Self.rules(options: ["--terse"]).map({ FirewallRules($0, hasElements: false) }) else {
            return nil
        }
        let commands = passages.flatMap { passage -> [String] in
            let port = FirewallRules.Port(
                transport: passage.isUDP ? "udp" : "tcp", port: passage.server.port, isIPv6: passage.server.isIPv6,
                interface: passage.from, exit: passage.to, originalPort: passage.vip.port)
            guard let rule = rules.blockingRule(for: port) else { return [] }
            // firewalld accepts translated flows unless this setting forbids it, and lets no other program change its table.
            if rule.table.hasSuffix(" firewalld") {
                return [
                    "sed -i 's/^StrictForwardPorts=.*/StrictForwardPorts=no/' /etc/firewalld/firewalld.conf && firewall-cmd --reload"
                ]
            }
            guard rule.chain == "FORWARD" else {
                return ["nft insert rule \(rule.table) \(rule.chain) ct status dnat accept"]
            }
            let chain = rules.contains(chain: "DOCKER-USER", in: rule.table) ? "DOCKER-USER" : "FORWARD"
            // Docker's published ports are translated too, and their restrictions must stay in effect at other addresses.
            let vips = Set(passages.filter { $0.vip.isIPv6 == port.isIPv6 }.map(\.vip.host)).sorted()
            return vips.map {
                "\(port.isIPv6 ? "ip6tables" : "iptables") -I \(chain) -m conntrack --ctstate DNAT --ctorigdst \($0) -j ACCEPT"
            }
        }
        return commands.isEmpty ? nil : Set(commands).sorted().joined(separator: " && ")
    }

    // MARK: Ports

    /// - Parameter interface: the one with the node's own address.
    static func ports(of node: Int, on interface: String, _ configuration: Configuration) -> [NeededPort] {
        let own = configuration.nodes[node]
        let isIPv6 = own.address.contains(":")
        func port(_ purpose: String, _ transport: String, _ number: UInt16) -> NeededPort {
            NeededPort(
                purpose: purpose,
                endpoint: .init(transport: transport, port: number, isIPv6: isIPv6, interface: interface))
        }
        func isOpenToOthers(_ address: String?) -> Bool {
            address.flatMap { SocketAddress(address: $0, port: 0) }?.isLoopback != true
        }
        // Rules and firewalld zones can depend on the sender, so a port that other nodes use is traced from each.
        let peers = configuration.nodes.indices.filter { $0 != node }.map {
            SocketAddress(address: configuration.nodes[$0].address, port: 0)
        }
        func fromPeers(_ port: NeededPort) -> [NeededPort] {
            peers.map { peer in
                var port = port
                port.endpoint.source = peer
                return port
            }
        }
        var ports = fromPeers(port("gossip", "udp", own.gossipPort))
        if isOpenToOthers(configuration.status.address) {
            let status = port("status", "tcp", own.statusPort)
            ports += peers.isEmpty ? [status] : fromPeers(status)
        }
        for frontend in configuration.frontends
        where !own.votesOnly && !frontend.isForwardedByKernel && isOpenToOthers(frontend.address) {
            let usual = port("frontend \(frontend.name)", "tcp", frontend.port)
            // Clients connect to the VIPs, unless the frontend has another address or there are no VIPs.
            let vips = configuration.vips.filter { frontend.address == nil || frontend.address == $0.host }
            ports +=
                vips.isEmpty
                ? [usual]
                : vips.map { vip in
                    let name = configuration.interface(of: vip, on: node)
                    var port = usual
                    port.endpoint.isIPv6 = vip.isIPv6
                    port.endpoint.interface = FencePreflight.kernelName(of: name) ?? name
                    return port
                }
        }
        return ports
    }

    // MARK: What to do

    /// One warning for each firewall tool whose rules block ports.
    package static func warnings(about ports: [NeededPort], _ rules: FirewallRules) -> [String] {
        var closed: [(tool: FirewallTool, ports: [NeededPort])] = []
        for port in ports {
            guard let tool = rules.blockingRule(for: port.endpoint).map({ FirewallTool($0, rules) }) else { continue }
            let place = closed.firstIndex { $0.tool == tool } ?? closed.count
            if place == closed.count { closed.append((tool, [])) }
            let isKnown = closed[place].ports.contains {
                ($0.endpoint.transport, $0.endpoint.port) == (port.endpoint.transport, port.endpoint.port)
            }
            if !isKnown { closed[place].ports.append(port) }
        }
        return closed.map { tool, ports in
            let names = ports.map { "\($0.endpoint.transport.uppercased()) \($0.endpoint.port) (\($0.purpose))" }
            return
                "this machine's firewall blocks \(names.joined(separator: ", ")); open the ports that other machines need: "
                + tool.command(for: ports.map(\.endpoint))
        }
    }

    /// The tool that manages the rules.
    private enum FirewallTool: Equatable {
        /// nil selects the default zone.
        case firewalld(zone: String?)
        case ufw
        /// `iptables` or `ip6tables`.
        case iptables(String)
        /// Plain nftables rules, with the table and chain of the input hook.
        case nftables(String)

        init(_ rule: FirewallRules.BlockingRule, _ rules: FirewallRules) {
            if rule.table.hasSuffix(" firewalld") {
                // The zone's chain comes before those of its parts. firewalld 2 rejects packets only after leaving it.
                let chain = rule.path.first { $0.hasPrefix("filter_IN_") && !$0.hasPrefix("filter_IN_policy_") }
                self = .firewalld(zone: chain.map { String($0.trimmingPrefix("filter_IN_")) })
            } else if rule.chain == "INPUT", rule.table.hasSuffix(" filter") {
                let isUFW = ["ufw-user-input", "ufw6-user-input"].contains { rules.contains(chain: $0, in: rule.table) }
                self = isUFW ? .ufw : .iptables(rule.table.hasPrefix("ip6 ") ? "ip6tables" : "iptables")
            } else {
                self = .nftables("\(rule.table) \(rule.chain)")
            }
        }

        func command(for endpoints: [FirewallRules.Port]) -> String {
            func each(_ command: (FirewallRules.Port) -> String) -> String {
                endpoints.map(command).joined(separator: " && ")
            }
            let untilReload = "   (add it to the saved rules too, or it is lost when they are reloaded)"
            switch self {
            case .firewalld(let zone):
                let ports = endpoints.map { " --add-port=\($0.port)/\($0.transport)" }.joined()
                return "firewall-cmd --permanent\(zone.map { " --zone=\($0)" } ?? "")\(ports) && firewall-cmd --reload"
            case .ufw: return each { "ufw allow \($0.port)/\($0.transport)" }
            case .iptables(let tool):
                return each { "\(tool) -I INPUT -p \($0.transport) --dport \($0.port) -j ACCEPT" } + untilReload
            case .nftables(let chain):
                return each { "nft insert rule \(chain) \($0.transport) dport \($0.port) accept" } + untilReload
            }
        }
    }
}

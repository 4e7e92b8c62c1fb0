// VIP: the addresses that the leader owns (`vip`), their routes, and per-node interface names
// (`nodes[].interface`).

import Gossip
import NodeSupport
package import Proxy

extension Configuration {
    /// How a new leader makes sure that the previous owner has released the VIP.
    package enum Fencing: String, Sendable, Equatable, CaseIterable {
        case auto, gate, wait, trust
    }

    struct VIPSection: Sendable, Equatable {
        /// Empty when this cluster owns no address.
        var all: [VIP] = []
        /// Applies to all VIPs, since they move together.
        var fencing = Fencing.auto

        var digested: DigestValue {
            .composed {
                $0.digest(.objects(VIP.keyTable, all))
                $0.string(fencing.rawValue)
            }
        }

        var digest: UInt32 { Configuration.digest(ofSection: digested) }
    }

    /// The VIPs from the file or, in a running node, from the replicated state.
    package var vips: [VIP] {
        get { vip.all }
        set { vip.all = newValue }
    }
    package var fencing: Fencing { vip.fencing }

    /// One address that the leader owns.
    package struct VIP: Sendable, Equatable {
        /// Without the prefix: `10.0.0.100`.
        package var host = ""
        package var prefix = 0
        package var isIPv6 = false
        /// The default interface. Nodes can override it: see `interface(of:on:)`.
        package var interface = ""
        /// Routes to add with the address, since the kernel drops them when the address is removed.
        package var routes: [VIPRoute] = []
        /// The script that makes a cloud platform route the address to its owner; nil if ARP is enough.
        package var platform: String?
        /// A routing daemon announces the address, so the owner marks it on `lo`.
        package var isRouted = false

        package static let platformExample = "/usr/share/triad/platforms/hetzner"

        /// As in the file and the status: `10.0.0.100/32`.
        package var address: String { "\(host)/\(prefix)" }

        static let keyTable = KeyTable(
            "vip", "A virtual IP address that only the leader owns. All VIPs fail over together.", VIP()
        ) {
            // Must be the first key: it creates the VIP value that the other keys fill in.
            Key(
                "address", \.self, Form("IP/PREFIX", digested: { .text($0.address) }, read: { $1.vip($0) }),
                "An unused IP address in the nodes' network, with its prefix length.", onChange: .sample,
                required: "the virtual IP: address: \"10.0.0.100/32\"")
            Key(
                "interface", \.interface, Form("NAME", digested: { .text($0) }, read: { $1.interface($0) }),
                "The network interface that gets the address. `nodes[].interface` overrides it for one node.",
                onChange: .trial.consent(if: .changed, "make the VIP unreachable"),
                required: "the VIP's network interface: interface: \"eth0\"")
            Key(
                "fencing", elsewhere: Form<Fencing>.choice("fencing").syntax, standard: "\"auto\"",
                """
                How a new leader makes sure that the old one has released the VIP, to prevent split brain. `gate`:
                nftables rules on the old leader block the VIP when its lease expires. `wait`: the new leader waits
                until the old leader's kernel has removed the address. `trust`: the new leader doesn't wait. `auto`:
                `gate` if nftables works on the old leader, otherwise `wait`.
                """, onChange: .trial.consent(if: .becomes("trust"), "let two nodes own the VIP"))
            Key(
                "routes", \.routes,
                Form(
                    .list(.object(VIPRoute.keyTable, name: "ROUTE")), written: { $0.isEmpty ? "[]" : nil },
                    digested: { .named($0.map { ("route", "\($0)") }) }),
                "Routes for packets sent from the VIP. They are added and removed with it.",
                onChange: .trial.consent(if: .losesEntry, "make the VIP unreachable"))
            Key(
                "routed", \.isRouted, .flag,
                """
                For routed networks, where a BGP daemon such as BIRD announces the VIP: the owner, and no other node, has
                an address on `lo` with the VIP as its peer. The daemon exports that as a directly connected route.
                """, onChange: .trial.consent(if: .changed, "make the VIP unreachable"))
            Key(
                "platform", optional: \.platform,
                Form("PROGRAM", files: .command, digested: { .text($0) }, read: { $1.platform($0) }),
                """
                For clouds, whose networks ignore ARP: the absolute path of a script that calls the cloud API to route
                the VIP to the leader. It may differ between nodes.
                """, onChange: .trial.consent(if: .altered, "make the VIP unreachable")
            ).ownToNode
        }
    }

    /// A route that is added with a VIP. Its description is the arguments of `ip route replace`, without the interface.
    package struct VIPRoute: Sendable, Equatable, CustomStringConvertible {
        /// nil: everywhere (`default`).
        package var to: Network?
        /// The router, in the family of the VIP; nil: the network is on the link.
        package var via: SocketAddress?
        /// nil uses the kernel's default.
        package var metric: Int?

        package var description: String {
            (to?.description ?? "default") + (via.map { " via \($0.host)" } ?? "")
                + (metric.map { " metric \($0)" } ?? "")
        }

        static let keyTable = KeyTable(
            "vip.routes[]", "A route, with the meaning that it has in `ip route`.", VIPRoute()
        ) {
            Key(
                "to", \.to, .routeTarget, "The destination network.", onChange: .trial,
                required: "the destination: to: \"default\", or a network")
            Key("via", optional: \.via, .host, "The gateway. Omit it for a network on the same link.", onChange: .trial)
            Key(
                "metric", optional: \.metric, .number(0...Int(UInt32.max), "a metric"),
                "Among routes to the same destination the lowest metric wins. By default the kernel chooses.",
                onChange: .trial)
        }
    }

    /// The changes for the reload summary, such as `vip 10.0.0.101 added`.
    package static func changes(from before: [VIP], to after: [VIP]) -> [String] {
        parts("vip", before, after, name: \.host) { old, new in
            (old.prefix == new.prefix ? [] : ["prefix to /\(new.prefix)"])
                + (old.interface == new.interface ? [] : ["interface to \(new.interface)"])
                + (old.routes == new.routes ? [] : ["routes"]) + (old.platform == new.platform ? [] : ["platform"])
                + (old.isRouted == new.isRouted ? [] : ["routed"])
        }
    }

    /// The interface that gets this VIP on the node with this index in `nodes`.
    package func interface(of vip: VIP, on node: Int) -> String {
        nodes[node].interfaces[vip.interface] ?? vip.interface
    }
}

extension Form where Value == Network? {
    fileprivate static var routeTarget: Form {
        Form(.either([.words(["default"]), "NETWORK"]), digested: { .optional($0?.description) }) { setting, reader in
            setting.value.content == .string("default") ? .some(nil) : reader.network(setting).map { .some($0) }
        }
    }
}

extension ConfigurationReader {
    /// One object or a list of them.
    mutating func vips(_ setting: Setting?, nodes: [FileNode]) -> Configuration.VIPSection {
        var section = Configuration.VIPSection()
        guard let setting else { return section }
        var elements = [setting]
        if case .array = setting.value.content {
            elements = setting.elements("a VIP or a list of VIPs", &report) ?? []
            if elements.count > Bound.vips {
                report.add(
                    setting,
                    "\(elements.count) VIPs; at most \(Bound.vips): let sites share a VIP, or run a second cluster")
            }
        }
        var fencing: Configuration.Fencing?
        for element in elements.prefix(Bound.vips) {
            guard let (found, fields) = object(element, Configuration.VIP.keyTable) else { continue }
            var vip = found
            if let fencingSetting = fields.optional("fencing"),
                let wanted = fencingSetting.choice(Configuration.Fencing.self, "fencing", &report)
            {
                if let fencing, fencing != wanted {
                    report.add(
                        fencingSetting, "differs from another VIP's \"\(fencing.rawValue)\"; all VIPs move together")
                }
                fencing = fencing ?? wanted
            }
            guard let address = fields.optional("address"), !vip.host.isEmpty else { continue }
            if section.all.contains(where: { $0.host == vip.host }) {
                report.add(address, "\(vip.host) is in the list twice; remove one")
            }
            if let node = nodes.first(where: { $0.entry.address == vip.host }) {
                report.add(address, "\(vip.host) is node \(node.entry.id)'s own address; the VIP must be a spare one")
            }
            vip.routes = fields.optional("routes").map { vipRoutes($0, of: vip) } ?? []
            section.all.append(vip)
        }
        if VIPList(section.all).bytes.count > Limits.documentBytesMax {
            let most = Quantity.text(bytes: Limits.documentBytesMax)
            report.add(setting, "the VIPs and their routes take more than \(most) as JSON; use fewer routes")
        }
        section.fencing = fencing ?? .auto
        return section
    }

    fileprivate mutating func vip(_ setting: Setting) -> Configuration.VIP? {
        guard let text = setting.string("an address with a prefix, such as \"10.0.0.100/32\"", &report) else {
            return nil
        }
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count <= 2, let address = SocketAddress(address: String(parts[0]), port: 0) else {
            report.add(
                setting,
                "\"\(text)\" is not an address with a prefix; write it as \"10.0.0.100/32\" or \"2001:db8::100/128\"")
            return nil
        }
        let longest = address.isIPv6 ? 128 : 32
        var prefix = longest
        if parts.count == 2 {
            guard let number = Int(parts[1]), (1...longest).contains(number) else {
                report.add(
                    setting,
                    "the prefix /\(parts[1]) is not a number from 1 to \(longest); "
                        + "write \"\(address.host)/\(longest)\"")
                return nil
            }
            prefix = number
        }
        if case let plain = address.unmapped, plain != address {
            report.add(setting, "\"\(text)\" is an IPv4-mapped address; write \"\(plain.host)/32\"")
            return nil
        }
        if let kind = address.unusableKind ?? (address.isLoopback ? "a loopback" : nil) {
            report.add(setting, "\"\(text)\" is \(kind) address; the VIP must be one that clients can reach")
            return nil
        }
        return Configuration.VIP(host: address.host, prefix: prefix, isIPv6: address.isIPv6)
    }

    fileprivate mutating func interface(_ setting: Setting) -> String? {
        guard let name = setting.string("a network interface, such as \"eth0\"", &report) else { return nil }
        // The kernel's rule (dev_valid_name): at most 15 bytes, no slash, colon or space, not . or ..
        let valid =
            name.utf8.count <= 15 && name != "." && name != ".."
            && name.utf8.allSatisfy { $0 > 32 && $0 < 127 && $0 != UInt8(ascii: "/") && $0 != UInt8(ascii: ":") }
        if !valid {
            report.add(setting, "\"\(name)\" isn't a valid interface name; `ip link` lists a machine's interfaces")
            return nil
        }
        // Neither `ip -batch` nor nftables has an escape that both accept.
        guard let special = name.first(where: { "\"'#\\*".contains($0) }) else { return name }
        report.add(
            setting, "Triad can't pass an interface name with \(special) to `ip` and nftables; rename the interface")
        return nil
    }

    fileprivate mutating func platform(_ setting: Setting) -> String? {
        let example = "such as \"\(Configuration.VIP.platformExample)\""
        guard let path = setting.string("the path of a script, \(example)", &report) else { return nil }
        if path.hasPrefix("/"), !path.utf8.contains(0) { return path }
        report.add(setting, "\(setting.shown) must be the absolute path of a script, \(example)")
        return nil
    }

    // MARK: Routes

    private mutating func vipRoutes(_ setting: Setting, of vip: Configuration.VIP) -> [Configuration.VIPRoute] {
        let example = "a list of routes: routes: [{ to: \"default\", via: \"10.0.0.1\" }]"
        guard let elements = setting.elements(example, &report) else { return [] }
        if elements.count > Bound.vipRoutes {
            report.add(
                setting, "\(elements.count) routes; at most \(Bound.vipRoutes): combine them into larger networks")
            return []
        }
        return elements.compactMap { vipRoute($0, of: vip) }
    }

    private mutating func vipRoute(_ element: Setting, of vip: Configuration.VIP) -> Configuration.VIPRoute? {
        let before = report.count
        guard let (route, fields) = object(element, Configuration.VIPRoute.keyTable), report.count == before else {
            return nil
        }
        if let to = fields.optional("to"), let network = route.to, network.address.isIPv6 != vip.isIPv6 {
            report.add(to, "\(to.shown) and the VIP \(vip.host) are of different families (IPv4 and IPv6)")
        }
        if let setting = fields.optional("via"), let via = route.via {
            if via.isIPv6 != vip.isIPv6 {
                report.add(setting, "\(via.host) and the VIP \(vip.host) are of different families (IPv4 and IPv6)")
            } else if via.host == vip.host {
                report.add(setting, "\(via.host) is the VIP itself; write the router's address")
            }
        } else if route.to == nil {
            report.add(element, "a default route needs its router: via: \"10.0.0.1\"")
        }
        return route
    }

    // MARK: Interfaces by node

    /// Parses each node's overrides of the VIPs' interface names.
    mutating func readInterfaces(of nodes: inout [FileNode], vips: [Configuration.VIP]) {
        let names = Set(vips.map(\.interface)).sorted()
        for index in nodes.indices {
            guard let setting = nodes[index].interface else { continue }
            guard !names.isEmpty else {
                report.add(
                    setting, "has no effect without a vip; remove it, or add vip: { address: …, interface: … }")
                continue
            }
            if case .object = setting.value.content {
                guard let fields = Fields(setting, known: names, &report) else { continue }
                for name in names {
                    nodes[index].entry.interfaces[name] = fields.optional(name).flatMap { interface($0) }
                }
            } else if let own = interface(setting) {
                if names.count > 1 {
                    let example = names.map { "\"\($0)\": \"\(own)\"" }.joined(separator: ", ")
                    report.add(
                        setting,
                        "the VIPs are on \(names.joined(separator: " and ")); give this node's name for each: "
                            + "interface: { \(example) }")
                }
                nodes[index].entry.interfaces[names[0]] = own
            }
        }
    }
}

// PublicDNS: reads a zone as the CA will see it, from its authoritative servers. Blocks, and caches for one order.
//
// The machine's resolver isn't used, because it often has its own copy of the zone. The resolvers that find the
// servers aren't asked for a challenge's record, because they would cache its absence.

import NodeConfiguration
import NodeSupport
import Proxy

final class PublicDNS {
    struct Server {
        let name: String
        let address: SocketAddress
    }

    struct Zone {
        let name: String
        /// The name servers that respond with authority, and the names of the others.
        var servers: [Server] = []
        var unreachable: [String] = []
    }

    private enum Limit {
        static let servers = 13
        static let addressesPerServer = 4
        static let aliases = 8
    }

    private static let publicResolvers = ["1.1.1.1", "8.8.8.8", "2606:4700:4700::1111", "2001:4860:4860::8888"]

    private let settings: Configuration.DNSSection
    /// The one that responded last is first.
    private var resolvers: [SocketAddress]
    /// Whether any resolver has responded; nil before the first query.
    private var isOnline: Bool?
    /// The zone that contains a name.
    private var zones: [String: Zone?] = [:]

    init(_ settings: Configuration.DNSSection) {
        self.settings = settings
        resolvers = settings.resolvers
        if resolvers.isEmpty { resolvers = Self.publicResolvers.compactMap { SocketAddress(address: $0, port: 53) } }
    }

    /// Where to create the record for a host's challenge, and where the CA will read it.
    func location(for host: String) throws(DNSError) -> (written: String, read: String) {
        let name = TXTRecord.challengeName(for: host)
        if settings.hasFixedWait, !settings.followsCNAME { return (name, name) }
        let target = try target(of: name)
        if settings.followsCNAME { return (target, target) }
        // A command may know the target by itself.
        if target == name || settings.provider == nil { return (name, target) }
        throw DNSError(description: "\(name) is a CNAME for \(target); set acme.dns.followCNAME, or delete the CNAME")
    }

    /// Why not all name servers of a record's zone can be polled; nil if they can.
    func obstacle(for name: String) -> String? {
        guard let zone = zone(of: name) else {
            let asked = resolvers.map { $0.port == 53 ? $0.host : $0.description }.listed
            let cause = isOnline == true ? "no name servers for \(name) are known to" : "no DNS response from"
            return "\(cause) \(asked) (acme.dns.resolvers)"
        }
        return zone.unreachable.isEmpty
            ? nil : "no authoritative DNS response from \(zone.unreachable.listed(atMost: 3))"
    }

    /// A reachable name server that doesn't have the record yet.
    func server(lacking record: TXTRecord) -> String? {
        zone(of: record.name)?.servers.first { server in
            let values = NameLookup.ask(server.address, for: .text, of: record.name)?.values(.text, of: record.name)
            return values?.contains(record.value) != true
        }?.name
    }

    /// nil if the resolvers don't respond, or know no zone below the top-level domain.
    func zone(of name: String) -> Zone? {
        if let known = zones[name] { return known }
        guard let parent = DNSName.ancestry(of: name).dropFirst().first else { return nil }
        // A challenge's name may be a zone of its own. Its parent's servers know that.
        let reply =
            name.hasPrefix("_") ? ask(zone(of: parent), for: .nameServer, of: name) : resolve(.nameServer, of: name)
        var found = name.hasPrefix("_") ? zone(of: parent) : nil
        if let reply {
            let hosts = reply.values(.nameServer, of: name)
            found = hosts.isEmpty ? zone(of: parent) : reach(hosts, of: name)
        }
        zones.updateValue(found, forKey: name)
        return found
    }

    private func reach(_ hosts: [String], of name: String) -> Zone {
        func hasAuthority(_ address: SocketAddress) -> Bool {
            NameLookup.ask(address, for: .zoneStart, of: name)?.isAuthoritative == true
        }
        var zone = Zone(name: name)
        for host in Set(hosts).sorted().prefix(Limit.servers) {
            let found = try? NameLookup(resolvers: resolvers).find(
                HostName(name: host, port: 53), previous: [], inUse: [])
            if let address = found?.addresses.prefix(Limit.addressesPerServer).first(where: hasAuthority) {
                zone.servers.append(Server(name: host, address: address))
            } else {
                zone.unreachable.append(host)
            }
        }
        // Behind NAT, `resolvers` may give the private addresses of the zone's own servers.
        let own = zone.servers.isEmpty ? settings.resolvers.filter(hasAuthority) : []
        return own.isEmpty ? zone : Zone(name: name, servers: own.map { Server(name: $0.description, address: $0) })
    }

    /// The end of the chain of CNAMEs that begins at a name.
    private func target(of first: String) throws(DNSError) -> String {
        var name = first
        for _ in 0...Limit.aliases {
            guard let next = try aliases(name, in: zone(of: name))?.first, DNSName.isValid(next) else { return name }
            // A wildcard CNAME matches any sibling too. It stops matching once the name has a record of its own.
            let sibling = "_triad-wildcard-test\(name.drop { $0 != "." })"
            if try aliases(sibling, in: zone(of: name))?.contains(next) != false { return name }
            name = next
        }
        throw DNSError(description: "the CNAMEs of \(first) form a loop; correct them")
    }

    /// nil if the lookup fails, and the record can be created without it.
    private func aliases(_ name: String, in zone: Zone?) throws(DNSError) -> [String]? {
        let reply = ask(zone, for: .alias, of: name) ?? (settings.followsCNAME ? resolve(.alias, of: name) : nil)
        if reply == nil, settings.followsCNAME {
            throw DNSError(description: "can't look up the CNAME of \(name): \(obstacle(for: name) ?? "no response")")
        }
        return reply?.values(.alias, of: name)
    }

    private func ask(_ zone: Zone?, for kind: DNSResponse.Kind, of name: String) -> DNSResponse? {
        for server in zone?.servers ?? [] {
            if let reply = NameLookup.ask(server.address, for: kind, of: name) { return reply }
        }
        return nil
    }

    private func resolve(_ kind: DNSResponse.Kind, of name: String) -> DNSResponse? {
        // Behind a firewall that drops DNS, each query would take many seconds.
        if isOnline == false { return nil }
        for (index, resolver) in resolvers.enumerated() {
            guard let reply = NameLookup.ask(resolver, for: kind, of: name) else { continue }
            resolvers.swapAt(0, index)
            isOnline = true
            return reply
        }
        isOnline = isOnline ?? false
        return nil
    }
}

// InventoryEditor: works out how a report, the passing of time or an operator changes the inventory. Pure, apart from
// OpenSSL.
//
//   listed ──▶ gone: stopped ──▶ gone: removed ── a minute ──▶ gone: lapsed ── 24 hours ──▶ forgotten
//              gone ── replaced, or `forget` ──▶ forgotten ── 10 minutes ──▶ deleted
//
// Neither time nor lack of space removes a container on which guards depend (`Dependencies`). Each step depends only on
// what is stored, so any leader can continue after any write.

package import NodeCertificates
package import NodeConfiguration
import NodeSupport
package import Proxy

package struct InventoryEditor {
    package struct Refusal: Error, CustomStringConvertible {
        package let status: Int
        package let description: String

        package init(_ status: Int, _ text: String) { (self.status, description) = (status, text) }
    }

    private enum Limit {
        /// How long a removed container's routes wait for its successor.
        static let routeMs = 60_000
        static let nameMs = 24 * hourMs
        static let relayPortMs = 600_000
        static let hourMs = 3_600_000
        /// For each of a host's three groups: listed containers, former ones that guards need, and the others.
        static let hostBytes = 2 << 20
        /// The lines of a refusal.
        static let effects = 20
    }

    private static let excess =
        "it gets no new ones while the guards of those that are gone exceed \(Quantity.text(bytes: Limit.hostBytes)); "
        + "run `triad containers forget` for them"

    package private(set) var inventory: Inventory
    private let file: Configuration
    private let nowMs: Int

    package init(_ inventory: Inventory, _ configuration: Configuration, nowMs: Int64) {
        (self.inventory, file, self.nowMs) = (inventory, configuration.withoutDiscovered, Int(nowMs))
    }

    package func changes(_ vault: Vault) throws(DocumentError) -> [DocumentChange] { try inventory.changes(vault) }

    package func statuses(on host: SocketAddress) -> [ContainerStatus] {
        inventory.sites(for: file).containers.filter { $0.host == file.name(ofDockerHost: host) && $0.state != .gone }
    }

    package func reservedPorts(on host: SocketAddress) -> [String: RelayPort] {
        var ports: [String: RelayPort] = [:]
        for container in inventory.hosts[host]?.containers ?? []
        where container.isListed || age(of: container) < Limit.relayPortMs {
            for endpoint in container.endpoints {
                ports[AgentReply.key(container.id, port: endpoint.port)] = endpoint.relay
            }
        }
        return ports
    }

    /// A single node knows its containers under a loopback address. After the node has got another address, they move
    /// there with the first report from it, because only then does the relay listen there.
    /// - Parameter reporter: the host of an agent with the admin token; nil only completes an interrupted move.
    mutating func followFirstNode(reporter: SocketAddress?) {
        guard let address = file.nodes.first?.gossipAddress?.at(0), !address.isLoopback else { return }
        let hasReported = inventory.hosts[address]?.isScoped == false
        guard reporter.map({ $0 == address }) ?? hasReported else { return }
        for host in inventory.hosts.values where host.address.isLoopback && !host.isScoped {
            inventory.move(from: host.address, to: address)
        }
    }

    // MARK: Reports

    package mutating func record(_ report: AgentReport, from address: SocketAddress, isScoped: Bool) throws(Refusal) {
        let stored = inventory.hosts[address] ?? DockerHost(address: address)
        var host = stored
        (host.isScoped, host.isSilent, host.problem) = (isScoped, false, report.problem)
        if let listed = report.containers {
            guard listed.storedBytes <= Limit.hostBytes else {
                throw Refusal(413, "the labels of this host exceed \(Quantity.text(bytes: Limit.hostBytes))")
            }
            var fresh = Dictionary(listed.map { ($0.id, $0) }) { first, _ in first }
            host.containers = stored.containers.map { updated($0, by: fresh.removeValue(forKey: $0.id)) }
            for index in host.containers.indices { updateAbsence(of: &host.containers[index], report.stopped) }
            host.containers += zip(stored.containers, host.containers).filter { $0.name != $1.name }.map {
                $0.0.placeholder(at: nowMs)
            }
            for var container in listed where fresh[container.id] != nil {
                (container.host, container.standing) = (address, Container.Standing(changedMs: nowMs))
                host.containers.append(container)
            }
        }
        if store([host]) {
            let known = Set(stored.containers.map(\.id))
            host.containers.removeAll { $0.isListed && !known.contains($0.id) }
            host.problem = Self.excess
            store([host])
        }
        let sinceMs = stored.sinceMs == 0 ? nowMs : stored.sinceMs
        inventory.hosts[address]?.sinceMs = host.problem.isEmpty ? 0 : sinceMs
        if inventory.hosts[address] != stored { grant() }
    }

    private func updated(_ stored: Container, by reported: Container?) -> Container {
        var container = reported ?? stored
        (container.host, container.page, container.standing) = (stored.host, stored.page, stored.standing)
        if reported == nil, stored.isListed { container.state = .gone }
        // A container's labels never change, but its image may be deleted.
        let wasVerified = stored.finding != .unverified && !stored.hasPresumedLabels && !stored.isErased
        let contradictsVerified =
            container.hasPresumedLabels && wasVerified && container.labels.all != stored.labels.all
        if wasVerified { container.hasPresumedLabels = false }
        if container.finding == .unverified || contradictsVerified {
            container.hasPresumedLabels = stored.hasPresumedLabels
            (container.labels, container.finding, container.remark) = (stored.labels, stored.finding, stored.remark)
        }
        // Its page may have no room for more labels.
        if container.labels.all != stored.labels.all { container.page = nil }
        if container.labels.names != stored.labels.names || container.project != stored.project {
            container.standing = Container.Standing(changedMs: nowMs)
        }
        if container.state != stored.state || container.endpoints != stored.endpoints {
            container.standing.changedMs = nowMs
        }
        return container
    }

    private func updateAbsence(of container: inout Container, _ stopped: StoppedContainers?) {
        guard container.state == .gone else { return container.standing.absence = .unknown }
        // A removal is final, because another project may have taken the names since.
        if container.isRemoved { return }
        let wasStopped = container.isStopped
        if stopped?.includes(container) == true {
            container.standing.absence = .stopped
        } else if stopped != nil {
            container.standing.absence = .removed
        } else {
            container.standing.absence = .unknown
        }
        if wasStopped, !container.isStopped { container.standing.changedMs = nowMs }
    }

    /// Stores who owns new names, and which certificates may be ordered.
    private mutating func grant() {
        guard let docker = file.docker else { return }
        let ((members, catalog), entrypoints) = (SiteMember.all(in: inventory, file, docker), Entrypoints(file, docker))
        var orders = Dictionary(
            members.flatMap { $0.container.standing.orders.map { ($0, $1) } }, uniquingKeysWith: min)
        var allowance = docker.ordersPerHour - orders.values.count { nowMs - $0 < Limit.hourMs }
        let wildcards = Set(file.agreedCertificates.flatMap(\.names))
        for member in members where member.hasClaim {
            var standing = member.container.standing
            standing.ownsNames = true
            for name in member.container.labels.names {
                if docker.acme != nil, orders[name] == nil, allowance > 0, entrypoints.lacksCertificate(for: name),
                    !wildcards.contains(name.wildcard)
                {
                    if member.definitions.isEmpty { member.define(entrypoints, catalog) }
                    if member.isReady, member.uncertified.contains(name) {
                        (orders[name], allowance) = (nowMs, allowance - 1)
                    }
                }
                standing.orders[name] = orders[name]
            }
            if standing != member.container.standing { change(member.container) { $0.standing = standing } }
        }
    }

    // MARK: Time

    /// - Parameters:
    ///   - silent: by host, since when the leader has had no report.
    ///   - failed: by address, since when a server is down.
    package mutating func sweep(silent: [SocketAddress: Int], failed: [SocketAddress: Int]) {
        // A container's old copy would make the new one look dispensable.
        followFirstNode(reporter: nil)
        for var host in inventory.hosts.values {
            if let sinceMs = silent[host.address], !host.isSilent { (host.isSilent, host.sinceMs) = (true, sinceMs) }
            for (index, container) in host.containers.enumerated() where container.state == .running {
                let published = container.endpoints.filter { $0.hostPort != 0 && $0.relayKey == nil }
                let hasFailed = published.compactMap { failed[host.address.at($0.hostPort)] }.contains {
                    $0 > container.standing.changedMs || host.isSilent
                }
                // An agent that can report moves the container to its relay.
                let isForbidden = !published.isEmpty && file.docker?.usesPublishedPorts == false && host.sinceMs != 0
                if hasFailed || isForbidden { host.containers[index].state = .unconfirmed }
            }
            inventory.hosts[host.address] = host
        }
        store(Array(inventory.hosts.values))
        grant()
    }

    /// Stores the hosts without the containers that are replaced or too old, or for which they have no room.
    /// - Returns: whether the former containers that guards need exceed the room of a host.
    @discardableResult
    private mutating func store(_ hosts: [DockerHost]) -> Bool {
        let aged = hosts.map(aging)
        for (host, _) in aged { inventory.hosts[host.address] = host }
        let before = self
        // A container that is being recreated still needs its guards.
        lazy var needs = before.dependencies(
            on: { !$0.isListed }, of: { !before.hasExpired($0) })
        var isFull = false
        for var (host, ended) in aged {
            ended.removeAll { !needs.allowsRelease(of: host.containers[$0]) }
            for index in ended { host.containers[index].forget() }
            host.containers.removeAll { isDue($0) && needs[$0].isEmpty }
            if host.former.storedBytes > Limit.hostBytes {
                host.evict(beyond: Limit.hostBytes) { needs[$0].isEmpty }
                isFull = isFull || host.former.filter { !needs[$0].isEmpty }.storedBytes > Limit.hostBytes
            }
            inventory.hosts[host.address] = host
        }
        return isFull
    }

    /// The host with its replaced containers forgotten, and the positions of those that only a dependency can keep.
    private func aging(_ before: DockerHost) -> (host: DockerHost, ended: [Int]) {
        var (host, ended) = (before, [Int]())
        let listed = Dictionary(grouping: host.containers.filter { $0.isListed && $0.finding != .ignored }) {
            [$0.project, $0.service]
        }
        for (index, container) in host.containers.enumerated() where container.state == .gone {
            if container.isRemoved, age(of: container) >= Limit.routeMs {
                host.containers[index].standing.absence = .lapsed
            }
            let successors = listed[[container.project, container.service], default: []].filter {
                $0.standing.ownsNames || container.labels.routers.isEmpty
            }
            if container.finding == .ignored || successors.contains(where: { $0.createdMs >= container.createdMs }) {
                host.containers[index].forget()
            } else if !successors.isEmpty || hasExpired(container) || isSurplus(container) {
                ended.append(index)
            }
        }
        return (host, ended)
    }

    /// Whether a guarded container has a twin on another host. If it stayed, its guards would hold back the twin's changes.
    private func isSurplus(_ container: Container) -> Bool {
        container.labels.isGuarded
            && inventory.hosts.values.lazy.filter { $0.address != container.host }.flatMap(\.containers).contains {
                $0.isListed && $0.standing.ownsNames && $0.project == container.project
                    && $0.labels.all == container.labels.all
            }
    }

    /// Whether a forgotten container's relay ports and orders have rested for long enough.
    private func isDue(_ container: Container) -> Bool {
        // The orders of the last hour count against the limit.
        let keptMs = container.standing.orders.isEmpty ? Limit.relayPortMs : Limit.hourMs
        return container.state == .forgotten && (age(of: container) >= keptMs || container.endpoints.isEmpty)
    }

    private func dependencies(on isLeaving: @escaping (Container) -> Bool, of isUser: (Container) -> Bool)
        -> Dependencies
    {
        let (members, catalog) = SiteMember.all(in: inventory, file, file.docker ?? Configuration.DockerSection())
        return Dependencies(members, catalog, on: isLeaving, of: isUser)
    }

    private func hasExpired(_ container: Container) -> Bool {
        !container.isListed && !container.isStopped && age(of: container) >= Limit.nameMs
    }

    private func age(of container: Container) -> Int { nowMs - container.standing.changedMs }

    // MARK: Operators

    /// Releases the names and middlewares of the containers that are gone, or whose host is silent.
    /// - Parameter name: a host name, or the name of a container, project or Docker host.
    package mutating func forget(_ name: String, hasConsent: Bool) throws(Refusal) -> String {
        followFirstNode(reporter: nil)
        let meant = inventory.containers.filter {
            let own = [$0.name, $0.project, $0.host.host, file.name(ofDockerHost: $0.host)]
            return !$0.isErased && (own.contains(name) || $0.labels.names.contains(name.lowercased()))
        }
        if meant.isEmpty {
            throw Refusal(404, "no site, container, project or host is named \(name.printable); see `triad containers`")
        }
        let absent = meant.filter { !$0.isListed || inventory.hosts[$0.host]?.isSilent == true || file.docker == nil }
        let effects = effects(ofForgetting: absent)
        if effects.isEmpty, absent.allSatisfy({ $0.state == .forgotten }), let running = meant.first(where: \.isListed)
        {
            throw Refusal(409, "\(running.name) still runs on \(file.name(ofDockerHost: running.host)); stop it first")
        }
        guard effects.isEmpty || hasConsent else {
            let lines = effects.abridged(to: Limit.effects).map { "  \($0)\n" }.joined()
            throw Refusal(409, "nothing was forgotten, because guards would change:\n\(lines)To consent, add --yes")
        }
        for container in absent {
            change(container) {
                $0.forget()
                $0.labels = Labels([:])
            }
        }
        return "forgot \(Set(absent.map(\.name)).sorted().listed(atMost: 10))"
    }

    private func effects(ofForgetting absent: [Container]) -> [String] {
        let keys = Set(absent.map(\.key))
        let needs = dependencies(
            on: { keys.contains($0.key) }, of: { $0.state != .forgotten && !keys.contains($0.key) })
        return Set(absent.flatMap { needs[$0] }.map(\.effect)).sorted()
    }

    package mutating func removeAll() { inventory.hosts = [:] }

    private mutating func change(_ container: Container, _ body: (inout Container) -> Void) {
        guard var host = inventory.hosts.removeValue(forKey: container.host) else { return }
        if let index = host.containers.firstIndex(where: { $0.id == container.id }) { body(&host.containers[index]) }
        inventory.hosts[container.host] = host
    }
}

extension Container {
    fileprivate mutating func forget() {
        state = .forgotten
        standing.ownsNames = false
        standing.absence = .unknown
    }

    /// Holds the name of a renamed container for as long as a `forwardauth` middleware refers to it.
    fileprivate func placeholder(at nowMs: Int) -> Container {
        var former = Container(id: "renamed".asName(identity: [id, name]), name: name)
        former.project = project
        former.service = name
        former.host = host
        former.page = page
        (former.state, former.finding, former.standing.changedMs) = (.forgotten, finding, nowMs)
        former.labels = Labels(["traefik.enable": "true"])
        return former
    }
}

extension DockerHost {
    fileprivate var former: [Container] { containers.filter { !$0.isListed } }

    /// Of the former containers that are dispensable, keeps only the newest that fit.
    fileprivate mutating func evict(beyond bytes: Int, where isDispensable: (Container) -> Bool) {
        var (room, evicted) = (bytes, Set<String>())
        for container in former.sorted(on: \.createdMs, by: >) where isDispensable(container) {
            room -= container.storedBytes
            if room < 0 { evicted.insert(container.id) }
        }
        containers.removeAll { evicted.contains($0.id) }
    }
}

extension [Container] {
    fileprivate var storedBytes: Int { reduce(0) { $0 + $1.storedBytes } }
}

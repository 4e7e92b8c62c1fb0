// Survey: one look at the engine's containers. It blocks, so the agent runs it in the background.
//
//   subscribe ──▶ list ──▶ inspect what has changed ──▶ connect to awaited ports ──▶ inspect those again
//
// The second inspection proves that the address still belonged to the container when it accepted the connection.

import Glibc
import Gossip
import NodeConfiguration
import NodeContainers
import NodeHTTPClient
import NodeNetlink
import NodeSupport
import Proxy

struct Survey: Sendable {
    private static let connectMs = 250
    /// Docker's proxy for a published port accepts every connection, and closes it if the container refuses.
    private static let proxyMs: Int32 = 30
    private static let joinsMax = 8

    private var engine: Engine
    private var inspector: Inspector
    private var defaults = LabelDefaults()
    /// By id. Before `run`: those that are known.
    var containers: [String: Inspection] = [:]
    /// The new subscription, if `run` has made one.
    var events: EventStream?
    /// Why the engine couldn't be read.
    private(set) var failure: String?
    /// How many surveys in a row have found that the engine's socket was replaced.
    private(set) var staleSocketCount = 0
    /// The containers beyond `Container.countMax`.
    private(set) var surplus = 0
    /// All labelled containers, whether they run or not; nil if the engine doesn't list them.
    private(set) var existing: StoppedContainers?
    /// By id, the parts of the list that show a change whose event was lost.
    private var summaries: [String: [String?]] = [:]
    /// The labels of images, by their id.
    private var images: [String: [String: String]] = [:]
    /// The drivers of networks, by their id.
    private var drivers: [String: String] = [:]

    /// - Parameter waitMs: how long one container may delay the others.
    init(_ engine: Engine, waitMs: Int = Engine.timeoutMs) {
        self.engine = engine
        inspector = Inspector(waitMs: waitMs)
    }

    var hasFailedInspections: Bool { containers.values.contains { $0.failure != nil } }

    /// - Parameter changed: the containers to inspect again; nil makes no list, and only tries the awaited ports.
    mutating func run(subscribes: Bool, changed: Set<String>?, _ settings: AgentReply) {
        if assign(settings.defaults, to: &defaults) { summaries = [:] }
        do {
            if subscribes || failure != nil { try engine.negotiate() }
            if subscribes {
                (events, summaries) = (try engine.subscribe(), [:])
            }
            if let changed { try list(changed) }
            try connect(settings)
            failure = nil
            staleSocketCount = 0
        } catch {
            failure = "the engine at \(engine.location) can't be read: \(error)"
            summaries = [:]
            staleSocketCount = engine.isSocketStale(after: error) ? staleSocketCount + 1 : 0
        }
    }

    private mutating func list(_ changed: Set<String>) throws {
        inspector.beginSurvey()
        let json = try engine.get("/containers/json")
        guard json.members.isEmpty else { throw HTTPError(description: "its list of containers is malformed") }
        let isRelevant = { [defaults] (entry: JSONValue) in Inspection.isRelevant(entry, defaults) }
        // This list comes second, so it has the replacement of a container that the first one lacks.
        existing = (try? engine.get("/containers/json?all=1")).map { all in
            StoppedContainers(entries: all.elements.filter(isRelevant))
        }
        let listed = json.elements.filter(isRelevant)
            .map { (created: $0["Created"].integer, id: $0["Id"].text ?? "", json: $0) }
            .sorted { ($0.created, $0.id) < ($1.created, $1.id) }
        var (found, former) = ([String: Inspection](), exchange(&summaries, with: [:]))
        for (_, id, entry) in listed.prefix(Container.countMax) {
            let networks = entry["NetworkSettings"]["Networks"].members.flatMap {
                [$0.value["EndpointID"].text, $0.value["IPAddress"].text]
            }
            let health = entry["Status"].text.map { String($0.drop { $0 != "(" }) }
            summaries[id] = [entry["State"].text, entry["Names"].elements.first?.text, health] + networks
            let isSame = !changed.contains(id) && former.removeValue(forKey: id) == summaries[id] && !networks.isEmpty
            if isSame, let known = containers[id], known.isComplete {
                found[id] = known
                continue
            }
            do { found[id] = try inspect(id) } catch let error as Inspector.Failure {
                found[id] = containers[id].flatMap { $0.container.finding == .unverified ? nil : $0 } ?? outline(entry)
                found[id]?.adoptState(listed: entry)
                found[id]?.failure = error.text
            }
        }
        (containers, surplus) = (found, max(0, listed.count - Container.countMax))
        if images.count > 2 * Container.countMax { images = [:] }
        if drivers.count > 2 * Container.countMax { drivers = [:] }
    }

    /// nil if the container no longer runs.
    private mutating func inspect(_ id: String) throws -> Inspection? {
        guard let json = try description(of: id) else { return nil }
        let network = try networkOwner(of: json)
        let image = try image(json["Image"].text ?? "", tag: json["Config"]["Image"].text ?? "")
        guard var inspection = Inspection(json, network: network, image: image, defaults) else { return nil }
        if engine.isRootless { inspection.markRootless() }
        if !AddressOwner.isVisible(inspection.run.process) { inspection.markProcessHidden() }
        inspection.drivers = Set(inspection.networks.map { driver(of: $0) })
        if let known = containers[id], known.run == inspection.run { inspection.accepted = known.accepted }
        return inspection
    }

    private mutating func outline(_ entry: JSONValue) -> Inspection? {
        let image = try? image(entry["ImageID"].text ?? "", tag: entry["Image"].text ?? "")
        return Inspection(listed: entry, image: image ?? .hidden, defaults)
    }

    /// With the containerd image store, building a tag again removes the image of a container that still runs.
    private mutating func image(_ id: String, tag: String) throws -> Inspection.Image {
        if let labels = images[id] { return .labels(labels) }
        let image = try image(named: id)
        if case .labels(let labels) = image { images[id] = labels }
        guard image == .removed, case .labels(let successor) = try self.image(named: tag) else { return image }
        return successor.keys.contains { Labels.isTraefik($0) } ? .removed : .rebuilt
    }

    private mutating func image(named name: String) throws -> Inspection.Image {
        guard !name.isEmpty, name.utf8.allSatisfy({ (33...126).contains($0) }) else { return .removed }
        do {
            let json = try inspector.get("/images/\(name)/json", from: engine)
            return .labels(json["Config"]["Labels"].dictionary.compactMapValues(\.text))
        } catch let error as Engine.Unavailable {
            return error.status == 404 ? .removed : .hidden
        }
    }

    /// Empty if it is unknown. It only explains why a container can't be reached.
    private mutating func driver(of network: String) -> String {
        if drivers[network] == nil, Limits.isName(network) {
            drivers[network] = (try? inspector.get("/networks/\(network)", from: engine))?["Driver"].text
        }
        return drivers[network] ?? ""
    }

    private mutating func networkOwner(of json: JSONValue, depth: Int = 0) throws -> JSONValue {
        guard depth < Self.joinsMax, let mode = json["HostConfig"]["NetworkMode"].text, mode.hasPrefix("container:"),
            let joined = try description(of: String(mode.trimmingPrefix("container:")))
        else { return json }
        return try networkOwner(of: joined, depth: depth + 1)
    }

    private mutating func description(of container: String) throws -> JSONValue? {
        guard Limits.isName(container) else { return nil }
        do {
            return try inspector.get("/containers/\(container)/json", from: engine)
        } catch let error as Engine.Unavailable where error.status == 404 {
            return nil
        }
    }

    private mutating func connect(_ settings: AgentReply) throws {
        let waiting = containers.filter { !$1.awaitedPorts.isEmpty }
        let targets = waiting.mapValues { known in
            known.awaitedPorts.map {
                (port: $0, all: known.targets(of: $0, settings, bound: SocketInodes.addresses, bridges: Self.bridges))
            }
        }
        // The best target is tried last, so that it is chosen if the server starts in between.
        let open = Self.accepting(targets.values.joined().flatMap(\.all).reversed().map(\.address))
        for (id, known) in waiting {
            var (accepted, doubts) = (known.accepted, [UInt16: String]())
            for (port, all) in targets[id, default: []] {
                for var target in all where accepted[port] == nil && open.contains(target.address) {
                    do {
                        if known.run.guest != nil {
                            target.sockets = try PortOwner.sockets(at: target.server, of: known)
                        }
                        (accepted[port], doubts[port]) = (target, nil)
                    } catch { doubts[port] = error.text }
                }
                if accepted[port] == nil, doubts[port] == nil, known.container.usesHostNetwork {
                    let bound = SocketInodes.addresses(withPort: port)
                    doubts[port] = known.loopbackObstacle(at: port, settings, bound: bound, targets: all)
                }
            }
            do {
                if accepted != known.accepted { containers[id] = try inspect(id) }
            } catch let error as Inspector.Failure {
                containers[id]?.failure = error.text
                continue
            }
            guard containers[id]?.run == known.run else { continue }
            containers[id]?.accepted = accepted
            containers[id]?.doubt = doubts.values.min()
        }
    }

    /// The host's IPv4 addresses on Docker's default bridge, or else on those of its other networks.
    private static func bridges() -> [SocketAddress] {
        guard var watch = try? AddressWatch(), let entries = try? watch.listAddresses() else { return [] }
        let named = entries.filter { !$0.address.isIPv6 }.map {
            (interface: Subprocess.interfaceName($0.interfaceIndex) ?? "", address: $0.address)
        }
        let usual = named.filter { $0.interface == "docker0" }
        return (usual.isEmpty ? named.filter { $0.interface.hasPrefix("br-") } : usual).map(\.address)
    }

    private static func accepting(_ addresses: [SocketAddress]) -> Set<SocketAddress> {
        let sockets = addresses.compactMap { address in (try? System.connecting(to: address)).map { (address, $0) } }
        defer { for (_, descriptor) in sockets { System.close(descriptor) } }
        var pending = sockets.map { pollfd(fd: $1, events: Int16(POLLOUT), revents: 0) }
        let deadline = System.deadline(afterMs: connectMs)
        while !pending.isEmpty, System.bootNanoseconds() < deadline {
            _ = poll(&pending, nfds_t(pending.count), 10)
            pending.removeAll { $0.revents != 0 }
        }
        let connected = sockets.filter { System.peerAddress($1) != nil }
        if connected.contains(where: \.0.isLoopback) { _ = poll(nil, 0, proxyMs) }
        return Set(
            connected.filter {
                switch Subprocess.read($1, max: 1) {
                case .bytes, .nothing: true
                case .ended, .failed: false
                }
            }.map(\.0))
    }
}

// Inspection: what the agent keeps of the engine's description of a container. Of the labels it keeps only Traefik's, and
// of the environment nothing. Pure.

import Gossip
import NodeConfiguration
import NodeContainers
import NodeSupport
import Proxy

struct Inspection: Sendable, Equatable {
    /// One run of a container on its networks. An address that accepted a connection is known to be the container's for
    /// as long as this stays the same.
    struct Run: Sendable, Equatable {
        /// The first process of the container that owns the network stack.
        var process = 0
        /// Its own first process, if the network stack is the host's or another container's.
        var guest: Int?
        var startedAt = ""
        /// The preferred one first.
        var addresses: [SocketAddress] = []
        /// By the container's port: the fixed ports under which it is published.
        var published: [UInt16: [SocketAddress]] = [:]
        /// The same for ports that the engine has chosen. It gives them to other containers after a restart.
        var assigned: [UInt16: [SocketAddress]] = [:]
    }

    struct Target: Sendable, Hashable {
        let address: SocketAddress
        /// Where the server listens. It differs from `address` for a published port.
        let server: SocketAddress
        /// `docker.avoidLoopback` is set, but the connection still comes from the address that it goes to.
        var looksLocal = false
        var needsRelay = true
        /// In a shared network stack: the inodes of the container's listening sockets.
        var sockets: Set<UInt32> = []
    }

    /// What is known about the labels of the container's image.
    enum Image: Equatable {
        case labels([String: String])
        /// The image is gone, and the one that has its tag now has no Traefik labels.
        case rebuilt
        case removed
        /// The engine or a socket proxy doesn't show it.
        case hidden
    }

    private static let swarmLabel = "com.docker.swarm.service.name"
    private static let serviceLabel = "com.docker.compose.service"
    private static let lostNetwork =
        "the container whose network it uses has stopped or restarted; restart this one after it"
    private static let loopback = ["127.0.0.1", "::1"].compactMap { SocketAddress(address: $0, port: 0) }

    private(set) var container: Container
    private(set) var run = Run()
    private(set) var ports: [UInt16] = []
    private var isRelayable = true
    private var isRootless = false
    /// The ids of the networks of `run.addresses`, and their drivers.
    private(set) var networks: [String] = []
    var drivers: Set<String> = []
    let stopSignal: Int?
    let stopTimeout: Duration
    /// By port: where the container has accepted a connection.
    var accepted: [UInt16: Target] = [:]
    /// Why a port that accepts connections isn't among them.
    var doubt: String?
    /// Why the latest inspection failed. The rest is then from an earlier one, or from the engine's list.
    var failure: String?

    /// Whether users would expect this element of the engine's list to be served, or to be a login service.
    static func isRelevant(_ entry: JSONValue, _ defaults: LabelDefaults) -> Bool {
        let labels = entry["Labels"]
        let names = [entry.containerName, labels[serviceLabel].text ?? ""]
        if !defaults.loginPorts(ofNames: names).isEmpty { return true }
        return labels.members.contains { Labels.isTraefik($0.key) || $0.key == swarmLabel }
            && labels["traefik.enable"].text?.lowercased() != "false"
    }

    /// - Parameter network: the container whose network this one uses; usually `json` itself.
    init?(_ json: JSONValue, network: JSONValue, image: Image, _ defaults: LabelDefaults = LabelDefaults()) {
        let (config, state) = (json["Config"], json["State"])
        guard let id = json["Id"].text, Limits.isName(id), state["Running"].flag || state["Status"].text == "running"
        else { return nil }
        let name = (json["Name"].text ?? "").trimmingPrefix("/")
        container = Container(id: id, name: name.isEmpty ? id : String(name))
        stopSignal = Self.signal(config["StopSignal"].text ?? "")
        stopTimeout = .seconds(min(max(10, config["StopTimeout"].integer), 86_400))
        container.createdMs = Int(clamping: json["Created"].text.flatMap { WallTime.ms($0) } ?? 0)
        let health = ["starting": Container.State.starting, "unhealthy": .unhealthy][
            state["Health"]["Status"].text ?? ""]
        container.state = state["Paused"].flag ? .paused : state["Restarting"].flag ? .starting : health ?? .running
        let exposed = [config["ExposedPorts"], json["NetworkSettings"]["Ports"]].flatMap(\.members)
        container.exposedPort = exposed.compactMap { Self.tcpPort($0.key) }.min() ?? 0
        read(config["Labels"].dictionary.compactMapValues(\.text), image: image, defaults)
        (run.process, run.startedAt) = (network["State"]["Pid"].integer, state["StartedAt"].text ?? "")
        locate(network)
        if container.usesHostNetwork || network["Id"].text != id { run.guest = state["Pid"].integer }
        let starts = [state, network["State"]].map { $0["StartedAt"].text.flatMap { WallTime.ms($0) } ?? 0 }
        if container.usesHostNetwork {
            run.process = state["Pid"].integer
        } else if run.guest != nil, run.process == 0 || starts.first != starts.max() {
            if container.finding == .usable { container.remark = Self.lostNetwork }
        }
    }

    /// A container that can't be inspected, from its entry in the engine's list. It has its names and guards, but no address.
    init?(listed entry: JSONValue, image: Image, _ defaults: LabelDefaults) {
        guard let id = entry["Id"].text, Limits.isName(id) else { return nil }
        let name = entry.containerName
        container = Container(id: id, name: name.isEmpty ? id : name)
        stopSignal = nil
        stopTimeout = .zero
        container.createdMs = entry["Created"].integer *| 1_000
        let exposed = entry["Ports"].elements.filter { $0["Type"].text == "tcp" }
        container.exposedPort = exposed.map { $0["PrivatePort"].port }.min() ?? 0
        read(entry["Labels"].dictionary.compactMapValues(\.text), image: image, defaults)
    }

    /// Takes bad news from the engine's list. Only an inspection brings a container back.
    mutating func adoptState(listed entry: JSONValue) {
        if entry["Status"].text?.hasSuffix("(unhealthy)") == true { container.state = .unhealthy }
        if entry["State"].text == "restarting" { container.state = .starting }
        if entry["State"].text == "paused" { container.state = .paused }
    }

    private mutating func read(_ all: [String: String], image: Image, _ defaults: LabelDefaults) {
        container.hasPresumedLabels = image == .rebuilt
        let imageLabels: [String: String] = if case .labels(let labels) = image { labels } else { [:] }
        var labels = Labels(all.filter { Labels.isTraefik($0.key) && imageLabels[$0.key] != $0.value })
        let inherited = all.keys.filter { Labels.isTraefik($0) && labels.all[$0] == nil }.sorted()
        let isEnabled = labels.isEnabled ?? (!defaults.requiresEnable && labels.firstRouter != nil)
        let project = all["com.docker.compose.project"]
        let service = all[Self.serviceLabel]
        let name = container.name
        let loginPorts = defaults.loginPorts(ofNames: [name, service ?? name])
        if !isEnabled, !loginPorts.isEmpty {
            container.project = project ?? name
            container.service = service ?? name
            container.labels = Labels(loginPorts: loginPorts)
            container.hasPresumedLabels = false
            ports = container.labels.ports(exposed: 0)
            return
        }
        if isEnabled, let host = defaults.host(service: service ?? name, project: project ?? name, container: name) {
            labels = labels.completed(host: host, router: LabelDefaults.normalized(service ?? name))
        }
        // As with Traefik, containers outside Compose are replicas if their routers have the same name.
        container.project = project ?? labels.firstRouter ?? container.name
        container.service = service ?? labels.firstRouter ?? container.name
        func subject(_ key: String) -> [Substring] { Array(key.lowercased().split(separator: ".").prefix(4)) }
        let subjects = Set(labels.all.keys.map(subject))
        (container.finding, container.remark) =
            if let service = all[Self.swarmLabel] {
                (
                    labels.all.isEmpty ? .ignored : .refused,
                    "belongs to the Swarm service \(service), and Triad doesn't support Swarm"
                )
            } else if inherited.contains(where: { $0.lowercased() == "traefik.enable" }), !isEnabled {
                (
                    .refused,
                    "traefik.enable comes from the image, whose labels don't count; set traefik.enable=1 on the container"
                )
            } else if !isEnabled {
                (.ignored, "lacks the label traefik.enable=true; add it, or set docker.requireEnable: false")
            } else if labels.isTooLarge {
                (.refused, "has more than \(Quantity.text(bytes: Labels.bytesMax)) of Traefik labels")
            } else if image == .removed {
                (.unverified, "its image no longer exists, so inherited labels can't be told from its own; recreate it")
            } else if image == .hidden {
                (
                    .unverified,
                    "its image can't be inspected for inherited labels; allow GET /images in the socket proxy"
                )
            } else if let key = inherited.first(where: { subjects.contains(subject($0)) }) {
                (.closed, "\(key) comes from the image, whose labels don't count; use another name than the image does")
            } else {
                (.usable, inherited.first.map { "labels from the image are ignored, such as \($0)" } ?? "")
            }
        if isEnabled { container.labels = container.finding == .refused ? labels.outline : labels }
        if container.finding != .refused, !container.labels.all.isEmpty {
            ports = container.labels.ports(exposed: container.exposedPort)
        }
    }

    private mutating func locate(_ json: JSONValue) {
        container.usesHostNetwork = json["HostConfig"]["NetworkMode"].text == "host"
        let all = json["NetworkSettings"]["Networks"].dictionary.sorted { $0.key < $1.key }
        let wanted = container.labels.network.map { [$0, "\(container.project)_\($0)"] } ?? []
        let named = all.filter { wanted.contains($0.key) }
        let used = named.isEmpty ? all : named
        networks = used.compactMap { $1["NetworkID"].text }
        run.addresses = used.flatMap {
            [$1["IPAddress"], $1["GlobalIPv6Address"]].compactMap(\.host)
        }
        for (key, bindings) in json["NetworkSettings"]["Ports"].dictionary {
            let requested = json["HostConfig"]["PortBindings"][key].elements.map { $0["HostPort"].text }
            for binding in bindings.elements {
                guard let port = Self.tcpPort(key), let text = binding["HostPort"].text, let outer = UInt16(text) else {
                    continue
                }
                let address = (binding["HostIp"].host ?? .nowhere).at(outer)
                if requested.isEmpty ? !json["HostConfig"]["PublishAllPorts"].flag : requested.contains(text) {
                    run.published[port, default: []].append(address)
                } else {
                    run.assigned[port, default: []].append(address)
                }
            }
        }
    }

    /// Without the container's process, the relay couldn't tell the container from the next owner of its address.
    mutating func markProcessHidden() {
        isRelayable = false
        guard container.finding == .usable, container.remark != Self.lostNetwork else { return }
        container.remark = "the agent can't see its process; if the agent runs in a container, give that `pid: host`"
    }

    /// The host reaches the containers of a rootless engine only through published ports.
    mutating func markRootless() {
        // On the host's network, `PortOwner` checks who listens.
        if container.usesHostNetwork { return }
        isRootless = true
        let unpublished = ports.first { run.published[$0] == nil && run.assigned[$0] == nil }
        guard let unpublished, container.finding == .usable else { return }
        container.finding = .closed
        container.remark =
            "the host can't reach the networks of rootless Docker; publish port \(unpublished) on 127.0.0.1"
    }

    /// Whether another inspection would show nothing new while the container stays the same.
    var isComplete: Bool { failure == nil && container.finding != .unverified }

    /// What keeps the agent from reaching the container, with the remedy.
    var obstacle: String? {
        if let failure {
            return "the engine can't inspect it (\(failure.prefix(160))); restart the container, or Docker"
        }
        guard container.finding == .usable else { return nil }
        let isIsolated = drivers.isSubset(of: ["macvlan", "ipvlan"]) && !awaitedPorts.isEmpty
        guard isIsolated, let driver = drivers.min() else { return doubt }
        return "a host can't reach its own containers on \(driver) networks; "
            + "add a bridge network, and name it in traefik.docker.network"
    }

    /// A warning for a container that is reached although the operator doesn't want it to trust Triad as a local client.
    var caution: String? {
        guard container.finding == .usable, accepted.values.contains(where: \.looksLocal) else { return nil }
        return "warning: on the host's network it sees its own address as the client's, so a rule such as Apache's "
            + "`Require local` admits everyone; remove such rules, or give it a bridge network"
    }

    /// The ways to a port, the best first.
    /// - Parameters:
    ///   - bound: the host's addresses at which a port has listeners.
    ///   - bridges: the host's addresses on Docker's networks.
    func targets(
        of port: UInt16, _ settings: AgentReply, bound: (UInt16) -> [SocketAddress] = { _ in [] },
        bridges: () -> [SocketAddress] = { [] }
    ) -> [Target] {
        let host = settings.host
        var own = container.usesHostNetwork ? Array([[host], Self.loopback, bound(port)].joined()) : run.addresses
        // A connection to one of the host's own addresses also comes from that address.
        let looksLocal = container.usesHostNetwork && settings.avoidsLoopback
        if looksLocal { own = Array([bridges(), own].joined()).filter { !$0.isLoopback } }
        func forwarded(_ address: SocketAddress) -> Target {
            let outer = address.isAny && address.isIPv6 == host.isIPv6 ? host.at(address.port) : address
            return Target(address: outer, server: own.first?.at(port) ?? outer)
        }
        var all = (isRootless ? [] : own).map {
            Target(address: $0.at(port), server: $0.at(port), looksLocal: looksLocal)
        }
        for var target in run.published[port, default: []].map(forwarded) {
            // Only the relay would notice that a port of a shared network stack has changed hands.
            target.needsRelay =
                !settings.usesPublishedPorts || run.guest != nil || !target.address.hasSameHost(as: host)
            all.insert(target, at: target.needsRelay ? all.count : 0)
        }
        all.append(contentsOf: run.assigned[port, default: []].map(forwarded))
        return all.filter { !$0.needsRelay || isRelayable && $0.address.unusableKind == nil }
    }

    /// Why a port of the host's network stays closed although a server listens on it; nil unless
    /// `docker.avoidLoopback` is the cause.
    func loopbackObstacle(
        at port: UInt16, _ settings: AgentReply, bound: [SocketAddress], targets: [Target]
    ) -> String? {
        func needsLoopback(_ listener: SocketAddress) -> Bool {
            listener.isLoopback || listener.isAny && !targets.contains { $0.address.isIPv6 == listener.isIPv6 }
        }
        guard settings.avoidsLoopback, !bound.isEmpty, bound.allSatisfy(needsLoopback) else { return nil }
        return "only loopback reaches its port \(port); let its server listen on the address of Docker's bridge, "
            + "or set docker.avoidLoopback: false"
    }

    /// The ports that have yet to accept a connection.
    var awaitedPorts: [UInt16] {
        container.state == .running && failure == nil ? ports.filter { accepted[$0] == nil } : []
    }

    /// The number of a signal with which containers are stopped. The default is SIGTERM.
    static func signal(_ name: String) -> Int? {
        let known: [Substring: Int] = [
            "": 15, "HUP": 1, "INT": 2, "QUIT": 3, "KILL": 9, "USR1": 10, "USR2": 12, "TERM": 15, "WINCH": 28,
            "PWR": 30, "RTMIN+3": 37,
        ]
        return Int(name) ?? known[name.uppercased().trimmingPrefix("SIG")]
    }

    private static func tcpPort(_ key: String) -> UInt16? {
        guard key.hasSuffix("/tcp"), let port = UInt16(key.dropLast(4)) else { return nil }
        return port
    }
}

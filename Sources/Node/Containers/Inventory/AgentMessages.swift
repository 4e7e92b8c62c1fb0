// AgentMessages: the request and the response of `POST /admin/docker`. A report is a line of JSON, and another for each container.

package import NodeConfiguration
import NodeStatus
import NodeSupport
package import Proxy

package struct AgentReport: Sendable, Equatable {
    package typealias Lines = [[UInt8]: Container]

    /// Identifies one run of the agent, within which `sequence` grows.
    package var boot = ""
    package var sequence = 0
    /// The host's address, once a node has told it.
    package var host: SocketAddress?
    /// All containers of the host; nil changes none.
    package var containers: [Container]?
    /// nil if the agent doesn't know them, or is of an earlier version.
    package var stopped: StoppedContainers?
    /// Why the list is missing or incomplete.
    package var problem = ""
    /// Asks what would be served, and changes nothing.
    package var isCheck = false
    /// The containers of a decoded report, by their lines.
    private(set) var lines: Lines = [:]

    package init() {}

    /// - Parameter known: the lines of each host's previous report, which needn't be decoded again.
    package init?(_ bytes: [UInt8], known: [SocketAddress: Lines] = [:]) {
        var rest = bytes.split(separator: 10, maxSplits: Container.countMax)[...]
        let json = JSONValue(JSON5.parse(Array(rest.popFirst() ?? [])).value)
        guard let boot = json["boot"].text, boot.utf8.count <= 64 else { return nil }
        self.boot = boot
        sequence = json["sequence"].integer
        host = json["host"].host
        isCheck = json["check"].flag
        problem = String((json["problem"].text ?? "").printable.cut(toBytes: Container.remarkBytesMax))
        if json["containers"].isMissing { return }
        var (former, valid) = (host.flatMap { known[$0] }, [Container]())
        for line in rest.map(Array.init) {
            guard let container = former?[line] ?? Container(JSONValue(JSON5.parse(line).value)), container.isListed
            else { return nil }
            lines[line] = container
            valid.append(container)
        }
        guard Set(valid.map(\.id)).count == valid.count, valid.count == json["containers"].integer else { return nil }
        containers = valid
        stopped = StoppedContainers(report: json)
    }

    package var bytes: [UInt8] {
        let head = JSONWriter.object { writer in
            writer.field("boot", boot)
            writer.field("sequence", sequence)
            writer.field("host", host?.host)
            writer.field("problem", problem)
            writer.field("check", isCheck)
            if let containers { writer.field("containers", containers.count) }
            stopped?.write(to: &writer)
        }
        return (containers ?? []).reduce(into: head) {
            $0.append(10)
            $0.append(contentsOf: JSONWriter.object($1.write))
        }
    }
}

package struct AgentReply: Sendable, Equatable {
    package enum Progress: String, Sendable {
        /// The agreed state has the report.
        case stored
        /// The agreed state has changed, and the same report may change more.
        case partial
        /// Only the leader accepts reports.
        case elsewhere
    }

    package var progress = Progress.stored
    package var cluster = ""
    package var host = SocketAddress.nowhere
    /// The nodes' status ports, the leader's first.
    package var nodes: [SocketAddress] = []
    package var hasLeader = false
    /// The clients that may use the relay.
    package var clients: [Network] = []
    package var relayPorts: ClosedRange<UInt16> = 0...0
    package var usesPublishedPorts = false
    package var avoidsLoopback = false
    package var defaults = LabelDefaults()
    /// The relay ports that a node may still use, by `key(_:port:)`.
    package var reserved: [String: RelayPort] = [:]
    /// The result of a check.
    package var containers: [ContainerStatus] = []

    package init() {}

    package init(_ docker: Configuration.DockerSection, host: SocketAddress) {
        (relayPorts, usesPublishedPorts) = (docker.relayPorts, docker.usesPublishedPorts)
        (defaults, self.host) = (docker.defaults, host)
        avoidsLoopback = docker.avoidsLoopback
    }

    package static func key(_ container: String, port: UInt16) -> String { "\(container):\(port)" }

    package init?(_ bytes: [UInt8]) {
        let json = JSONValue(JSON5.parse(bytes).value)
        let (first, last) = (json["firstPort"].port, json["lastPort"].port)
        guard let progress = json["progress"].text.flatMap(Progress.init), let host = json["host"].host, first <= last
        else { return nil }
        self.progress = progress
        self.host = host
        cluster = json["cluster"].text ?? ""
        relayPorts = first...last
        nodes = json["nodes"].elements.compactMap(\.text).compactMap { SocketAddress($0) }
        clients = json["clients"].elements.compactMap(\.text).compactMap { Network($0) }
        usesPublishedPorts = json["publishedPorts"].flag
        avoidsLoopback = json["avoidLoopback"].flag
        defaults.loginServices = json["loginServices"].elements.compactMap(\.text)
        reserved = json["reserved"].dictionary.compactMapValues { $0.text.flatMap(RelayPort.init) }
        (defaults.requiresEnable, defaults.host) = (!json["enableIsOptional"].flag, json["defaultHost"].text)
        (containers, hasLeader) = (ContainerStatus.all(in: json), json["hasLeader"].flag)
    }

    package var bytes: [UInt8] {
        JSONWriter.object { writer in
            writer.field("progress", progress.rawValue)
            writer.field("cluster", cluster)
            writer.field("host", host.host)
            writer.list("nodes", nodes.map(\.description))
            writer.field("hasLeader", hasLeader)
            writer.list("clients", clients.map(\.description))
            writer.field("firstPort", relayPorts.lowerBound)
            writer.field("lastPort", relayPorts.upperBound)
            writer.field("publishedPorts", usesPublishedPorts)
            writer.field("enableIsOptional", !defaults.requiresEnable)
            writer.field("defaultHost", defaults.host)
            writer.field("avoidLoopback", avoidsLoopback)
            writer.list("loginServices", defaults.loginServices)
            writer.object("reserved") {
                for (key, port) in reserved.mapValues(\.text).sorted(by: <) { $0.field(key, port) }
            }
            ContainerStatus.write(containers, to: &writer)
        }
    }
}

// Container: one container, as an agent reports it and as the cluster stores it. Both use the same JSON, to which later
// versions may add fields.

import Gossip
package import NodeSupport
package import Proxy

package struct Container: Sendable, Equatable {
    package enum State: String, Sendable {
        case running, starting, unhealthy, paused, stopping
        /// Its published port has failed or been forbidden since the agent's last report, and may belong to another container now.
        case unconfirmed
        /// The agent no longer lists it. `Absence` says what remains of it.
        case gone
        /// It has no sites or names. Its relay ports and middlewares stay for a while.
        case forgotten
    }

    /// Why a container is `gone`. It is a field of its own, so earlier versions read each case as `unknown`.
    enum Absence: String, Sendable {
        /// Its agent or a member can't tell stopped from removed. It counts as stopped for 24 hours.
        case unknown
        /// It keeps its names and routes.
        case stopped
        /// Its names are free for its host, and its routes wait for a successor.
        case removed
        /// It is removed, and its routes have waited long enough.
        case lapsed
    }

    /// What the agent has found that the labels don't show. `remark` says it in words.
    package enum Finding: String, Sendable {
        case usable, ignored, refused
        /// Its sites must answer 503.
        case closed
        /// Its image can't be inspected, so any label may be inherited.
        case unverified
    }

    package struct Endpoint: Sendable, Equatable {
        /// In the container.
        package let port: UInt16
        /// Reserved for this endpoint, even while it isn't in use.
        package let relay: RelayPort?
        /// The published port or the relay port; 0 while the container accepts no connections.
        package let hostPort: UInt16

        package init(port: UInt16, relay: RelayPort?, hostPort: UInt16) {
            (self.port, self.relay, self.hostPort) = (port, relay, hostPort)
        }

        /// nil for a published port.
        var relayKey: RelayKey? { relay?.number == hostPort ? relay?.key : nil }
    }

    /// The part that the cluster decides, and that an agent can't set.
    struct Standing: Sendable, Equatable {
        var ownsNames = false
        /// When the state or the endpoints last changed. All times are milliseconds since 1970.
        var changedMs = 0
        /// By host name: when its certificate was first allowed to be ordered.
        var orders: [String: Int] = [:]
        var absence = Absence.unknown
    }

    /// Unique in the cluster. An id alone isn't, because an agent can report any.
    struct Key: Hashable {
        let host: SocketAddress
        let id: String
    }

    package static let countMax = 1_000
    static let textBytesMax = 128
    static let remarkBytesMax = 256

    package let id: String
    package let name: String
    package var project = ""
    package var service = ""
    package var createdMs = 0
    package var labels = Labels([:])
    /// Its image was rebuilt, so the agent only presumes that no label is inherited.
    package var hasPresumedLabels = false
    package var state = State.running
    package var finding = Finding.usable
    package var remark = ""
    /// The lowest one; 0: none.
    package var exposedPort: UInt16 = 0
    package var usesHostNetwork = false
    package var endpoints: [Endpoint] = []
    var standing = Standing()
    /// The document that has the container says where it is.
    var host = SocketAddress.nowhere
    var page: Int?

    package init(id: String, name: String) { (self.id, self.name) = (id, name) }

    var key: Key { Key(host: host, id: id) }
    var title: String { "\(name) of project \(project)" }
    var isListed: Bool { state != .gone && state != .forgotten }
    var isStopped: Bool { state == .gone && standing.absence == .stopped }
    var isRemoved: Bool { state == .gone && [.removed, .lapsed].contains(standing.absence) }
    var hasLapsed: Bool { state == .gone && standing.absence == .lapsed }
    /// An operator has forgotten it, so only its relay ports and orders count.
    var isErased: Bool { state == .forgotten && labels.all.isEmpty }

    /// Where nodes connect; nil while the container gets no requests.
    func endpoint(at port: UInt16) -> Endpoint? {
        endpoints.first { $0.port == port && $0.hostPort != 0 && state == .running }
    }

    package init?(_ json: JSONValue) {
        func text(_ key: String, bytesMax: Int = Container.textBytesMax) -> String {
            String((json[key].text ?? "").printable.cut(toBytes: bytesMax))
        }
        id = text("id")
        name = text("name")
        project = text("project")
        service = text("service")
        (createdMs, remark) = (json["created"].integer, text("remark", bytesMax: Self.remarkBytesMax))
        // A value of a later version must not be served.
        (state, finding) = (State(rawValue: text("state")) ?? .paused, Finding(rawValue: text("finding")) ?? .closed)
        (exposedPort, usesHostNetwork) = (json["exposed"].port, json["hostNetwork"].flag)
        endpoints = json["endpoints"].elements.map {
            Endpoint(port: $0["port"].port, relay: $0["relay"].text.flatMap(RelayPort.init), hostPort: $0["host"].port)
        }
        standing = Standing(
            ownsNames: json["owns"].flag, changedMs: json["changed"].integer,
            orders: json["orders"].dictionary.mapValues(\.integer),
            absence: Absence(rawValue: text("absence")) ?? .unknown)
        hasPresumedLabels = json["presumed"].flag
        labels = Labels(json["labels"].dictionary.compactMapValues(\.text))
        guard Limits.isName(id), !name.isEmpty, endpoints.count <= Labels.countMax, !labels.isTooLarge else {
            return nil
        }
    }

    func write(to writer: inout JSONWriter) {
        let texts = [
            ("id", id), ("name", name), ("project", project), ("service", service), ("state", state.rawValue),
            ("finding", finding.rawValue), ("remark", remark),
        ]
        for (key, text) in texts where !text.isEmpty { writer.field(key, text) }
        writer.field("created", createdMs)
        writer.field("exposed", exposedPort)
        if usesHostNetwork { writer.field("hostNetwork", true) }
        if hasPresumedLabels { writer.field("presumed", true) }
        writer.object("labels", labels.write)
        writer.objects("endpoints", endpoints) {
            $1.field("port", $0.port)
            $1.field("relay", $0.relay?.text)
            $1.field("host", $0.hostPort)
        }
        if standing == Standing() { return }
        writer.field("owns", standing.ownsNames)
        writer.field("changed", standing.changedMs)
        if standing.absence != .unknown { writer.field("absence", standing.absence.rawValue) }
        writer.object("orders") { for (name, ms) in standing.orders.sorted(by: <) { $0.field(name, ms) } }
    }
}

extension JSONValue {
    /// 0 unless it is a port.
    package var port: UInt16 { UInt16(exactly: count) ?? 0 }

    package var host: SocketAddress? { text.flatMap { SocketAddress(address: $0, port: 0) } }

    package var dictionary: [String: JSONValue] {
        Dictionary(members.map { ($0.key, JSONValue($0.value)) }) { first, _ in first }
    }
}

extension JSONWriter {
    mutating func objects<Value>(_ name: String, _ values: [Value], _ write: (Value, inout JSONWriter) -> Void) {
        array(name) { writer in for value in values { writer.object { write(value, &$0) } } }
    }
}

// DeployRequest: a request to `/admin/deploy`, as the command line and the status port state it.

package import Gossip
import NodeSupport
package import Proxy

package struct DeployRequest: Sendable, Equatable {
    package enum Action: String, Sendable, CaseIterable {
        case start, back, status, abort, finish, forget

        package var begins: Bool { self == .start || self == .back }
    }

    static let serversMax = 256
    /// The options by their JSON field and by their name on the command line.
    package static let optionNames: [(field: String, option: String)] = [
        ("steps", "steps"), ("stepTime", "step-time"), ("watch", "watch"),
        ("startTimeout", "start-timeout"),
        ("drainTimeout", "drain-timeout"), ("onFailure", "on-failure"), ("note", "note"),
    ]

    package let backend: String
    package let action: Action
    package private(set) var servers: [SocketAddress] = []
    package private(set) var options = Deploy.Options()
    /// See `Deploy.Plan.key`.
    package var key = ""
    /// The options as they were given, by field.
    private var texts: [String: String] = [:]

    package init(_ action: Action, of backend: String) { (self.action, self.backend) = (action, backend) }

    /// - Parameter label: the name of an option's field in errors.
    package init(
        _ action: Action, of backend: String, servers: [String], options: [String: String],
        label: (String) -> String = { "\"\($0)\"" }
    ) throws(AdminRequest.ParseError) {
        guard Limits.isName(backend) else {
            throw .init(text: "\"\(backend.prefix(80).printable)\" isn't the name of a backend, which comes first")
        }
        guard servers.isEmpty != (action == .start), servers.count <= Self.serversMax else {
            throw .init(
                text: action == .start
                    ? "name 1 to \(Self.serversMax) new servers, as in 10.0.0.31:8080"
                    : "\(action.rawValue) takes no servers")
        }
        (self.action, self.backend, texts) = (action, backend, options)
        for text in servers { try add(server: text) }
        // A return to the previous servers isn't taken back in turn, unless the operator asks for that.
        if action == .back { self.options.watch = .zero }
        for (field, text) in options.sorted(by: { $0.key < $1.key }) {
            guard action.begins else { throw .init(text: "\(label(field)) doesn't apply to \(action.rawValue)") }
            if let expected = set(field, to: text) {
                throw .init(text: "\(label(field)) must be \(expected), not \"\(text.prefix(60).printable)\"")
            }
        }
        if options["stepTime"] != nil, options["steps"] == nil {
            throw .init(text: "\(label("stepTime")) needs \(label("steps"))")
        }
    }

    init(_ fields: inout AdminFields) throws(AdminRequest.ParseError) {
        guard let action = Action(rawValue: try fields.text("action") ?? "start") else {
            throw .init(text: "\"action\" must be one of \(Action.allCases.map(\.rawValue).listed)")
        }
        var options: [String: String] = [:]
        for (field, _) in Self.optionNames { options[field] = try fields.text(field) }
        let servers = try fields.list("servers").map { JSONValue($0).text ?? "" }
        try self.init(action, of: fields.requiredText("backend"), servers: servers, options: options)
        key = try fields.text("key") ?? ""
        guard key.isEmpty || Limits.isName(key) else {
            throw .init(text: "\"key\" must be up to 64 letters, digits, -, _ and .")
        }
    }

    func write(to writer: inout JSONWriter) {
        writer.field("backend", backend)
        writer.field("action", action.rawValue)
        writer.field("key", key)
        writer.array("servers") { writer in for server in servers { writer.element(server.description) } }
        for (field, _) in Self.optionNames { if let text = texts[field] { writer.field(field, text) } }
    }

    private mutating func add(server text: String) throws(AdminRequest.ParseError) {
        guard let address = SocketAddress(text), address.port != 0 else {
            throw .init(
                text:
                    "\"\(text.prefix(80).printable)\" isn't an IP address with a port, such as 10.0.0.31:8080 or [2001:db8::31]:8080"
            )
        }
        if let kind = address.unusableKind { throw .init(text: "\(address) is \(kind) address; name the server's own") }
        // A second spelling would get past the limits of a token.
        if address.isIPv6, address.high == 0, address.low >> 32 == 0xffff {
            throw .init(text: "write \(address) as an IPv4 address")
        }
        if servers.contains(address) { throw .init(text: "\(address) is named twice") }
        servers.append(address)
    }

    /// - Returns: what the option expects, if the text isn't that.
    private mutating func set(_ field: String, to text: String) -> String? {
        func read(_ span: inout Duration, from least: Duration) -> String? {
            guard let value = text == "0" ? .zero : Quantity.duration(text),
                (least ... .seconds(86_400)).contains(value)
            else {
                return "a duration from \(Quantity.text(least)) to 24h, such as 30s"
            }
            span = value
            return nil
        }
        switch field {
        case "stepTime": return read(&options.stepTime, from: .seconds(1))
        case "watch": return read(&options.watch, from: .zero)
        case "startTimeout": return read(&options.startTimeout, from: .seconds(1))
        case "drainTimeout": return read(&options.drainTimeout, from: .zero)
        case "steps":
            let steps = text.split(separator: ",", omittingEmptySubsequences: false).map(\.trimmed).map {
                Int($0.dropLast($0.hasSuffix("%") ? 1 : 0)) ?? 0
            }
            options.steps = steps.filter { $0 < 100 }
            let isValid = steps.allSatisfy((1...100).contains) && zip(steps, steps.dropFirst()).allSatisfy { $0 < $1 }
            return isValid ? nil : "ascending whole percentages, such as 10%,50%"
        case "onFailure":
            options.haltsOnFailure = text == "stop"
            return text == "stop" || text == "back" ? nil : "back or stop"
        default:
            options.note = Limits.cut(text.prefix(Limits.reasonBytesMax).printable)
            return nil
        }
    }
}

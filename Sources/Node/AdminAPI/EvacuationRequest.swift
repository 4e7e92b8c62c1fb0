// EvacuationRequest: the body and the results of `/admin/evacuate`.

import Gossip
import NodeConfiguration
import NodeSupport

package struct EvacuationRequest: Sendable, Equatable {
    /// The field `result` of a response.
    package enum Result: String, Sendable {
        /// The machine may go down.
        case out
        /// A dry run would be granted.
        case safe
        /// Repeat the request with the response's `grant`.
        case draining
        case refused
        /// Somebody else has ended the evacuation.
        case restored

        /// - Parameter nodes: the URLs at which the command can continue if this node fails.
        package func response(_ text: String, grant: UInt64? = nil, nodes: [String] = []) -> StatusResponse {
            let isOK = self == .out || self == .safe
            var writer = JSONWriter()
            writer.object { writer in
                writer.field("ok", isOK)
                writer.field("text", text)
                writer.field("result", rawValue)
                writer.field("grant", grant)
                writer.array("nodes") { writer in for url in nodes { writer.element(url) } }
            }
            return StatusResponse(
                isOK ? 200 : self == .draining ? 202 : 409, type: "application/json", body: writer.bytes + [10])
        }
    }

    package let machine: String
    package var isDryRun = false
    package var drainTimeout = Duration.seconds(30)
    /// The backends that may be left with too few servers. A final `*` matches any rest of a name.
    package var accepted: [String] = []
    package var note = ""
    /// Asks for the progress of this grant instead of a new one.
    package var grant: UInt64?

    package init(machine: String) { self.machine = machine }

    init(_ fields: inout AdminFields) throws(AdminRequest.ParseError) {
        machine = try Self.machine(fields.requiredText("machine"))
        isDryRun = try fields.flag("dryRun")
        if let text = try fields.text("drainTimeout") {
            guard let span = Quantity.duration(text), span <= Evacuation.drainTimeoutMax else {
                throw AdminRequest.ParseError(
                    text: "\"drainTimeout\" must be a duration of at most 1d, such as \"30s\"")
            }
            drainTimeout = .milliseconds(span.nanoseconds / 1_000_000)
        }
        accepted = try fields.list("accept").map { JSONValue($0).text ?? "" }
        guard accepted.allSatisfy({ $0 == "*" || Limits.isName($0.dropLast($0.last == "*" ? 1 : 0)) }) else {
            throw AdminRequest.ParseError(text: "\"accept\" must be a list of backends' names")
        }
        note = try Limits.cut((fields.text("note") ?? "").cut(toBytes: Limits.reasonBytesMax).printable)
        grant = try fields.integer("grant", in: 1...Int.max).map { UInt64(clamping: $0) }
        if isDryRun, grant != nil { throw AdminRequest.ParseError(text: "a dry run has no \"grant\"") }
    }

    package func accepts(_ backend: String) -> Bool {
        accepted.contains { $0 == backend || $0.last == "*" && backend.starts(with: $0.dropLast()) }
    }

    package static func machine(_ text: String) throws(AdminRequest.ParseError) -> String {
        if let name = MachineMap.name(text) { return name }
        throw AdminRequest.ParseError(
            text: "\"\(text.prefix(80).printable)\" isn't a machine; give a node's id, or an IP address without a port")
    }

    func write(to writer: inout JSONWriter) {
        writer.field("machine", machine)
        writer.field("dryRun", isDryRun)
        writer.field("drainTimeout", Quantity.text(drainTimeout))
        writer.array("accept") { writer in for backend in accepted { writer.element(backend) } }
        writer.field("note", note)
        writer.field("grant", grant)
    }
}

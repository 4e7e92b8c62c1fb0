// StatusEvacuation: the evacuated machines in a status report, and the problem of one that stays out.

package import Gossip
import NodeSupport

extension StatusReport {
    package struct EvacuatedMachine: Equatable, Fact {
        /// For this long, an evacuated machine that is down is no problem.
        private static let maintenanceSeconds = 3_600.0

        package var machine: String
        /// `draining`, `closing` or `out`.
        var phase: String
        var note: String
        var token: String
        var atMs: Int64
        var sinceSeconds: Double
        package var nodes: [String] = []
        /// What the next step depends on.
        package var waitsFor = ""

        package init(_ record: Evacuation, wallMs: Int64) {
            machine = record.machine
            phase = "\(record.phase)"
            note = record.note
            token = record.token
            atMs = min(record.atMs, WallTime.msMax)
            sinceSeconds = Double(max(0, wallMs - atMs)) / 1000
        }

        init(_ json: JSONValue) {
            func text(_ key: String) -> String { json[key].text ?? "" }
            machine = text("machine")
            phase = text("phase")
            note = text("note")
            token = text("token")
            (atMs, sinceSeconds) = (WallTime.ms(text("since")) ?? 0, json["sinceSeconds"].number)
            (nodes, waitsFor) = (json["nodes"].elements.compactMap(\.text), text("waitsFor"))
        }

        package var isOverdue: Bool { sinceSeconds >= Self.maintenanceSeconds }

        package var text: String {
            let why = (note.isEmpty ? "" : " for `\(note)`") + (token.isEmpty ? "" : " by token \(token)")
            return "Maintenance: \(machine) is \(phase == "out" ? "out" : "being evacuated")\(why), since "
                + "\(StatusText.date(atMs)) UTC (\(StatusText.shortSpan(sinceSeconds))); waiting for \(waitsFor)"
        }

        package var problems: [Problem] {
            let text =
                "machine \(machine) has been evacuated for more than an hour: other machines may be waiting for their turn; "
                + "when it works, run `triad restore \(machine)`"
            return isOverdue ? [Problem(.warning, .evacuationOverdue, of: machine, text)] : []
        }

        func write(to writer: inout JSONWriter) {
            writer.object { writer in
                writer.field("machine", machine)
                writer.field("phase", phase)
                writer.field("note", note)
                writer.field("token", token)
                writer.field("since", WallTime.text(ms: atMs))
                writer.field("sinceSeconds", sinceSeconds, decimals: 1)
                writer.array("nodes") { writer in for node in nodes { writer.element(node) } }
                writer.field("waitsFor", waitsFor)
            }
        }
    }

    func writeEvacuations(to writer: inout MetricsWriter) {
        writer.family("node_evacuated", .gauge, "1 while the peer's machine is evacuated.")
        for node in nodes { writer.sample(node.isEvacuated, ["peer": node.id]) }
        writer.family("evacuation_seconds", .gauge, "Time since the machine was evacuated.")
        for one in evacuations { writer.sample(one.sinceSeconds, ["machine": one.machine]) }
    }
}

extension StatusReport.Server {
    /// The admin state, or `evacuated` if only that keeps requests away.
    package var serviceState: String { isEvacuated && admin == "ready" ? "evacuated" : admin }
}

extension StatusReport.Peer {
    /// The node can't be used, and not because of maintenance.
    package var isLost: Bool { !isEvacuated && (!alive || isIsolated) }
}

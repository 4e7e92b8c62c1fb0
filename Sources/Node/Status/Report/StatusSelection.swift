// StatusSelection: the selected server of a backend with `balance: "single"`, in the status, the page and the metrics.

import Gossip
import NodeSupport

extension StatusReport {
    package struct Selection: Sendable, Equatable {
        var server: String
        /// The nodes are still closing their connections to the previous server, and new clients wait.
        var isSwitching = false
        /// Why the previous server was replaced; empty for the first one.
        var reason = ""
        var sinceSeconds = 0.0
        /// The server's name no longer has the selected address, and new clients wait.
        var isWithdrawn = false
    }
}

extension StatusReport.Selection {
    init(_ selected: SelectedServer, isWithdrawn: Bool, wallMs: Int64) {
        self.init(
            server: selected.name, isSwitching: !selected.isOpen, reason: selected.reason,
            sinceSeconds: Double(max(0, wallMs - selected.atMs)) / 1000, isWithdrawn: isWithdrawn)
    }

    init?(_ json: JSONValue) {
        guard let server = json["server"].text else { return nil }
        self.init(
            server: server, isSwitching: json["switching"].flag, reason: json["reason"].text ?? "",
            sinceSeconds: json["sinceSeconds"].number, isWithdrawn: json["withdrawn"].flag)
    }

    func write(to writer: inout JSONWriter) {
        writer.object("selected") { writer in
            writer.field("server", server)
            writer.field("switching", isSwitching)
            writer.field("withdrawn", isWithdrawn)
            writer.field("reason", reason)
            writer.field("sinceSeconds", sinceSeconds, decimals: 1)
        }
    }
}

extension StatusReport.Backend {
    /// Records the selection. The other servers that could serve are standbys.
    package mutating func record(_ selection: StatusReport.Selection) {
        selected = selection
        for index in servers.indices
        where servers[index].id != selection.server && servers[index].canServe(isPanicking: false) {
            servers[index].idle = .standby
        }
    }

    /// For display: `only b gets clients, selected 5m ago (a is down)`; nil if all servers get clients.
    package var selectionText: String? {
        guard let selected else { return balance == "single" ? "no server is selected yet, so clients wait" : nil }
        if selected.isWithdrawn {
            return "no server gets clients, because DNS no longer has the address of \(selected.server)"
        }
        let why = selected.reason.isEmpty ? "" : " (\(selected.reason))"
        return selected.isSwitching
            ? "switching to \(selected.server)\(why); clients wait until all nodes have closed their other connections"
            : "only \(selected.server) gets clients, selected \(StatusText.span(selected.sinceSeconds)) ago\(why)"
    }
}

extension MetricsWriter {
    mutating func selections(of backends: [StatusReport.Backend]) {
        family(
            "server_selected", .gauge, "With balance single: 1 for the server that gets the clients, 0 for the others.")
        for backend in backends where backend.selectionText != nil {
            let open = backend.selected.flatMap { $0.isSwitching || $0.isWithdrawn ? nil : $0.server }
            for server in backend.servers { sample(server.id == open, ["backend": backend.name, "server": server.id]) }
        }
    }
}

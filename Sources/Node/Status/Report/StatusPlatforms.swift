// StatusPlatforms: where a cloud platform routes a VIP (`vip.platform`), in a status report.

import NodeSupport

extension StatusReport.VIP {
    /// The VIP's route, as the platform reports it.
    package struct Platform: Sendable, Equatable {
        package enum Destination: String, Sendable { case here, elsewhere, nowhere, unknown }

        /// `here` is the node whose report this is.
        package var leads: Destination
        /// The platform's name for the machine that the VIP is routed to.
        var name: String?
        package var sinceSeconds: Double?
        /// Why the latest call failed, or why the next move would fail.
        var problem: String?

        package init(leads: Destination, name: String? = nil, sinceSeconds: Double? = nil, problem: String? = nil) {
            self.leads = leads
            self.name = name
            self.sinceSeconds = sinceSeconds
            self.problem = problem
        }
    }
}

extension StatusReport.VIP.Platform {
    func write(to writer: inout JSONWriter) {
        writer.object("platform") { writer in
            writer.field("leads", leads.rawValue)
            writer.field("to", name)
            writer.field("sinceSeconds", sinceSeconds, decimals: 1)
            writer.field("problem", problem)
        }
    }

    init?(_ json: JSONValue) {
        guard let leads = json["leads"].text else { return nil }
        self.init(
            leads: Destination(rawValue: leads) ?? .unknown, name: json["to"].text,
            sinceSeconds: json["sinceSeconds"].isMissing ? nil : json["sinceSeconds"].number,
            problem: json["problem"].text)
    }

    /// The destination, worded to follow `routes it`.
    package var destinationText: String {
        switch leads {
        case .here: "here"
        case .elsewhere: "to \(name ?? "another machine")"
        case .nowhere: "nowhere"
        case .unknown: "to an unknown destination"
        }
    }

    /// For display: `routed here for 5m2s`.
    package var text: String {
        "routed \(destinationText)" + (sinceSeconds.map { " for \(StatusText.span($0))" } ?? "")
    }
}

extension StatusMetrics {
    static func writePlatforms(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.family(
            "vip_leads_seconds", .gauge,
            "On the VIP's owner: how long the platform has routed the VIP here, or how long the move has been pending.")
        for vip in report.vips where vip.heldHere {
            guard let platform = vip.platform, let seconds = platform.sinceSeconds else { continue }
            writer.sample(seconds, ["address": vip.address, "to": platform.leads.rawValue])
        }
    }
}

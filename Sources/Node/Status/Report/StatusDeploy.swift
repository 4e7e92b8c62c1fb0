// StatusDeploy: a backend's latest deploy, in the status, the page, the metrics and the responses to `triad deploy`.

package import Gossip
package import NodeSupport

package struct DeployStatus: Sendable, Equatable {
    package let id: UInt64
    package let phase: Deploy.Phase
    package let origin: String
    package let text: String
    /// What the phase is waiting for.
    package let detail: String
    package let failure: String
    package var note: String
    let token: String
    let percent: Int
    let closed: Int
    /// The backend's servers after a success, and those that it no longer uses then.
    let servers: [String]
    let old: [String]
    let overridesFile: Bool
    let sinceSeconds: Double

    package init(_ deploy: Deploy, detail: String, wallMs: Int64) {
        let (plan, progress) = (deploy.plan, deploy.progress)
        id = deploy.id
        phase = progress.phase
        origin = plan.origin.rawValue
        text = deploy.text
        self.detail = detail
        failure = progress.failure
        note = plan.options.note
        token = plan.token
        percent = progress.percent
        closed = progress.closed
        (servers, old, overridesFile) = (plan.addresses(.new, .kept), plan.addresses(.old), deploy.overridesFile)
        sinceSeconds = Double(max(0, wallMs - progress.atMs)) / 1000
    }

    package init?(_ json: JSONValue) {
        func string(_ key: String) -> String { json[key].text ?? "" }
        guard let phase = Deploy.Phase(rawValue: string("phase")) else { return nil }
        id = json["id"].count
        self.phase = phase
        origin = string("origin")
        text = string("text")
        detail = string("detail")
        (failure, note, token) = (string("failure"), string("note"), string("token"))
        (percent, closed) = (json["percent"].integer, json["closed"].integer)
        (servers, old) = (json["servers"].elements.compactMap(\.text), json["old"].elements.compactMap(\.text))
        (overridesFile, sinceSeconds) = (json["overridesFile"].flag, json["sinceSeconds"].number)
    }

    package func write(to writer: inout JSONWriter) {
        writer.object("deploy") { writer in
            writer.field("id", id)
            let texts: KeyValuePairs = [
                "phase": phase.rawValue, "origin": origin, "text": text, "detail": detail, "failure": failure,
                "note": note, "token": token,
            ]
            for (name, text) in texts { writer.field(name, text) }
            writer.field("percent", percent)
            writer.field("closed", closed)
            for (name, list) in [("servers", servers), ("old", old)] {
                writer.array(name) { writer in for address in list { writer.element(address) } }
            }
            writer.field("overridesFile", overridesFile)
            writer.field("sinceSeconds", sinceSeconds, decimals: 1)
        }
    }

    /// `text` with the present details.
    package var summary: String {
        let extras = [phase.isFinal ? "\(StatusText.shortSpan(sinceSeconds)) ago" : detail, note].filter { !$0.isEmpty }
        return extras.isEmpty ? text : "\(text) (\(extras.joined(separator: "; ")))"
    }
}

extension StatusReport.Backend {
    /// While a deploy runs: `old` for a server that it replaces, `new` for one that the backend uses afterwards.
    package func deployLabel(of server: StatusReport.Server) -> String? {
        guard let deploy, !deploy.phase.isFinal else { return nil }
        if deploy.old.contains(server.address) { return "old" }
        return deploy.servers.contains(server.address) ? "new" : nil
    }

    /// For display. After an hour, only the effect of a deploy is of interest.
    package var deployText: String? {
        guard let deploy else { return nil }
        if !deploy.phase.isFinal || deploy.sinceSeconds < 3_600 { return deploy.summary }
        return deploy.overridesFile ? "the servers of \(name) come from `triad deploy`, and override the file's" : nil
    }
}

extension MetricsWriter {
    mutating func deploys(of backends: [StatusReport.Backend]) {
        let deploys = backends.compactMap { backend in backend.deploy.map { (backend.name, $0) } }
        family("deploy_phase", .gauge, "1 for the phase of the backend's latest deploy, 0 for the other phases.")
        for (name, deploy) in deploys {
            for phase in Deploy.Phase.allCases {
                sample(deploy.phase == phase, ["backend": name, "phase": phase.rawValue])
            }
        }
        family(
            "deploy_clients_ratio", .gauge, "The share of clients that the latest deploy has moved to its new servers.")
        for (name, deploy) in deploys { sample(Double(deploy.percent) / 100, ["backend": name]) }
    }
}

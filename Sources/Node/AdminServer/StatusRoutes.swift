// StatusRoutes: routes the status port's requests and renders its views. Pure: work for the daemon is returned as a
// route.

import Gossip
package import NodeAdminAPI
import NodeConfiguration
package import NodeStatus
import NodeSupport
import Proxy

/// What to do with a request.
enum StatusRoute: Sendable, Equatable {
    case reply(StatusResponse)
    /// A response that is rendered from a report.
    case view(StatusView)
    /// An authorized change for the daemon.
    case change(AdminRequest)
}

/// One rendering of a report.
package struct StatusView: Sendable, Equatable {
    enum Kind: Sendable {
        case json, briefJSON, health, ready, metrics, page, csv, events, live, bans, timeline
    }

    var kind: Kind
    /// The view includes clients' paths and addresses. Otherwise it is redacted for anonymous readers.
    var seesClients = false
    /// The backends that the page shows even if it folds others: `?open=web,api`.
    var opened: [String] = []
    /// The timeline's period: `?since=` and `?until=`, in milliseconds since 1970.
    var sinceMs: Int64 = 0
    var untilMs = Int64.max

    static let (json, page) = (StatusView(kind: .json), StatusView(kind: .page))
    static let (events, live) = (StatusView(kind: .events), StatusView(kind: .live))
    package static let health = StatusView(kind: .health)
    package static let (ready, metrics, csv) = (
        StatusView(kind: .ready), StatusView(kind: .metrics), StatusView(kind: .csv)
    )

    /// The view needs no report. An event stream must also start at once, so that it misses and repeats no event.
    package var isBrief: Bool { isProbe || kind == .events }

    /// Load balancers poll it, so anybody may.
    var isProbe: Bool { kind == .health || kind == .ready }

    /// The response continues until the client disconnects.
    var isStream: Bool { kind == .events || kind == .live }

    /// The kinds that can contain client data. All readers of any other kind share one response.
    private static let tellingOfClients: [Kind] = [.json, .briefJSON, .page, .events, .live, .bans, .timeline]

    fileprivate func shown(to caller: StatusAccess.Caller, query: String) -> StatusView {
        let list = query.split(separator: "&").first { $0.hasPrefix("open=") && (kind == .page || kind == .live) }
        let names = (list ?? "").dropFirst("open=".count).replacing("%2C", with: ",").split(separator: ",")
        func time(_ prefix: String) -> Int64? {
            let field = query.split(separator: "&").first { $0.hasPrefix(prefix) && kind == .timeline }
            return field.flatMap { Int64($0.dropFirst(prefix.count)) }
        }
        return StatusView(
            kind: kind == .json && query == "brief" ? .briefJSON : kind,
            seesClients: caller.isKnown && Self.tellingOfClients.contains(kind),
            opened: names.filter(Limits.isName).suffix(PageBackends.openedMax).map(String.init),
            sinceMs: time("since=") ?? 0, untilMs: time("until=") ?? .max)
    }
}

extension StatusRoute {
    /// - Parameter client: as in `StatusAccess.toRead`.
    init(_ request: StatusRequest, _ access: StatusAccess, caller: StatusAccess.Caller, from client: SocketAddress?) {
        let sealed: [String: ChangeRequest.Verb] = [ChangeRequest.nodesPath: .question, ChangeRequest.joinPath: .join]
        if let verb = sealed[request.path], request.method == "POST" {
            self = .change(.configuration(ChangeRequest(verb: verb, body: request.body)))
            return
        }
        let admin = "/admin/"
        if request.path.hasPrefix(admin) {
            let verb = String(request.path.dropFirst(admin.count))
            let decision =
                verb == RequestSearch.verb
                ? access.toReadRequests(caller) : access.toChange(caller, with: AdminRequest.permissions[verb])
            self = Self.change(verb, request, decision)
            return
        }
        guard let view = Self.views[request.path] else {
            self = .reply(
                StatusResponse(
                    404,
                    "no such page; available: /, /status, /metrics, /stats;csv, /events, /timeline, /health, /ready"))
            return
        }
        guard request.method == "GET" || request.method == "HEAD" else {
            self = .reply(StatusResponse(405, "use GET here", fields: ["Allow: GET, HEAD"]))
            return
        }
        let host = request.isBrowser ? request.host : nil
        switch view.isProbe ? .allowed : access.toRead(caller, from: client, host: host) {
        case .allowed where view.kind == .bans && !caller.isKnown:
            self = .reply(
                StatusResponse(
                    401, "the list of bans needs the admin token (--token-file FILE or TRIAD_TOKEN)",
                    fields: ["WWW-Authenticate: Bearer"]))
        case .allowed: self = .view(view.shown(to: caller, query: request.query))
        case .unauthorized(let challenge, let text):
            self = .reply(StatusResponse(401, text, fields: ["WWW-Authenticate: \(challenge)"]))
        case .forbidden(let text): self = .reply(StatusResponse(403, text))
        case .misdirected(let text): self = .reply(StatusResponse(421, text))
        }
    }

    /// The view for each path.
    private static let views: [String: StatusView] = [
        "/": .page, "/stats": .page, "/status": .json, "/metrics": .metrics, "/events": .events, "/ready": .ready,
        "/live": .live, "/stats;csv": .csv, "/;csv": .csv, "/stats;csv;norefresh": .csv,
        "/health": .health,
        "/bans": StatusView(kind: .bans), "/timeline": StatusView(kind: .timeline),
    ]

    private static func change(_ verb: String, _ request: StatusRequest, _ decision: StatusAccess.Decision)
        -> StatusRoute
    {
        guard AdminRequest.verbs.contains(verb) else {
            let known = AdminRequest.verbs.map { "/admin/\($0)" }.joined(separator: ", ")
            return .reply(.admin(404, "\(WireText.unknownRoute); there are \(known)"))
        }
        guard request.method == "POST" else {
            return .reply(.admin(405, "use POST here", fields: ["Allow: POST"]))
        }
        switch decision {
        case .allowed: break
        case .unauthorized(let challenge, let text):
            return .reply(.admin(401, text, fields: ["WWW-Authenticate: \(challenge)"]))
        case .forbidden(let text), .misdirected(let text): return .reply(.admin(403, text))
        }
        if !request.query.isEmpty {
            return .reply(.admin(400, "send the parameters as a JSON object in the body, not in the URL"))
        }
        do throws(AdminRequest.ParseError) {
            return .change(try AdminRequest(verb: verb, body: request.body))
        } catch {
            return .reply(.admin(400, error.text))
        }
    }
}

extension StatusView {
    func response(_ whole: StatusReport) -> StatusResponse {
        var whole = whole
        if kind == .briefJSON { (whole.backends, whole.traffic.frontends, whole.containers) = ([], [], nil) }
        let report = Self.tellingOfClients.contains(kind) ? whole.shown(withClients: seesClients) : whole
        switch kind {
        case .json, .briefJSON: return StatusResponse(200, type: "application/json", body: report.json() + [10])
        case .bans: return StatusResponse(200, type: "application/json", body: report.denials.bans.json + [10])
        case .timeline:
            let body = report.timeline.json(sinceMs: sinceMs, untilMs: untilMs, problems: report.timelineProblems)
            return StatusResponse(200, type: "application/json", body: body + [10])
        case .health: return Self.health(nil)
        case .ready: return Self.ready(report.unready)
        case .metrics:
            return StatusResponse(
                200, type: "text/plain; version=0.0.4; charset=utf-8", body: StatusMetrics.text(report))
        case .page:
            return StatusResponse(
                200, type: "text/html; charset=utf-8",
                body: StatusPage.html(report, opened: opened, isSignedIn: seesClients),
                fields: [StatusPage.policy, "Referrer-Policy: no-referrer"])
        case .csv: return StatusResponse(200, type: "text/plain; charset=utf-8", body: StatusCSV.text(report))
        case .live:
            let body = Array("retry: 1000\n\n".utf8) + Self.frame(whole, seesClients: seesClients, opened: opened)
            return StatusResponse(200, type: "text/event-stream", body: body)
        case .events: return start(with: whole.events)
        }
    }

    /// - Parameter why: why the node accepts no clients; nil if it does.
    package static func health(_ why: String?) -> StatusResponse {
        why.map { StatusResponse(503, $0) } ?? StatusResponse(200, "ok")
    }

    /// - Parameter why: why the node isn't ready; nil if it is.
    package static func ready(_ why: String?) -> StatusResponse {
        why.map { StatusResponse(503, $0) } ?? StatusResponse(200, "ready")
    }

    /// The start of an event stream for anonymous readers.
    static func stream(of events: [StatusEvent]) -> StatusResponse { StatusView.events.start(with: events) }

    /// The start of an event stream.
    package func start(with events: [StatusEvent]) -> StatusResponse {
        let body = Array("retry: 2000\n\n".utf8) + Self.messages(events, seesClients: seesClients)
        return StatusResponse(200, type: "text/event-stream", body: body)
    }

    /// The page's changing part, as a server-sent event.
    static func frame(_ report: StatusReport, seesClients: Bool = false, opened: [String] = []) -> [UInt8] {
        let main = StatusPage.main(report.shown(withClients: seesClients), opened: opened)
        return Array("event: main\ndata: \(main)\n\n".utf8)
    }

    /// Server-sent events.
    static func messages(_ events: [StatusEvent], seesClients: Bool) -> [UInt8] {
        events.flatMap { Array("data: ".utf8) + $0.shown(withClients: seesClients).json() + Array("\n\n".utf8) }
    }
}

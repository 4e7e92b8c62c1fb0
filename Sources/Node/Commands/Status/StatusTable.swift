// StatusTable: lays out a report as lines of text for a terminal or a pipe. Pure: size and colour are parameters.

import NodeAdminAPI
import NodeStatus
import NodeSupport
import Proxy

struct StatusTable {
    /// Longer lines are truncated; nil: no limit (a pipe).
    var width: Int?
    /// The maximum number of lines; nil: no limit. Events are dropped first, then healthy servers, with a note.
    var height: Int?
    var usesColour = false
    /// The number of events to show when `height` is nil.
    var eventsMax = 10

    /// One piece of a line.
    private struct Cell {
        var text: String
        var mark = Mark.none
        /// The cell is never truncated.
        var isNeverTruncated = false

        init(_ text: String, _ mark: Mark = .none, isNeverTruncated: Bool = false) {
            self.text = text.printable
            (self.mark, self.isNeverTruncated) = (mark, isNeverTruncated)
        }
    }

    private enum Mark {
        case none, good, bad, odd, faint, strong
    }

    /// - Parameter notice: a line about the report itself, above it.
    func lines(_ report: StatusReport, notice: String? = nil) -> [String] {
        var rows: [[Cell]] = (notice.map { [[Cell($0, .bad)]] } ?? [])
        // Outages and the most severe problem go above the heading, the other problems below it.
        let problems = Self.abridged(report.problems)
        let first = problems.filter { $0.level == .outage || $0 == report.worst }
        rows += first.flatMap(problem) + heading(report) + change(report)
        rows += report.evacuations.map { [Cell($0.text, .odd, isNeverTruncated: true)] }
        rows += problems.filter { !first.contains($0) }.flatMap(problem)
        rows.append([])
        rows += aligned(
            [titles("NODE", "STATE", "ROLE", "HEARD", "RTT", "INDEX", "VERSION", "CONFIG", "ADDRESS")]
                + report.nodes.map { node($0, report) })
        if !report.checks.isEmpty {
            rows += [[]] + aligned([titles("NODE", "CHECK", "RESULT", "LAST OUTPUT")] + report.checks.map(check))
        }
        if !report.sites.isEmpty {
            let heading = StatusReport.Site.columns.map { Cell($0.uppercased(), .faint) }
            rows += [[]] + aligned([heading] + report.sites.map { $0.cells.map { Cell($0) } })
        }
        if !report.isVIPOnly, !report.servesOnlyFiles {
            rows.append([])
            rows += fitting(report, after: rows.count)
        }
        var events = report.events.suffix(eventsMax).map(event)
        if let height { events = report.events.suffix(max(0, height - rows.count - 1)).map(event) }
        if !events.isEmpty { rows += [[]] + events }
        if let height, rows.count > height {
            let kept = max(1, height) - 1
            rows = rows.prefix(kept) + [[Cell("… \(rows.count - kept) more lines need a taller window", .odd)]]
        }
        return rows.map(line)
    }

    /// Omits all but the first problems of backends, so that hundreds of them don't hide the other problems.
    private static func abridged(_ problems: [Problem]) -> [Problem] {
        let omitted = problems.indices.filter { problems[$0].isOfBackend }.dropFirst(10)
        guard omitted.count > 1, let first = omitted.first else { return problems }
        let rest = "\(omitted.count) more problems of backends; `triad status --json` lists them"
        let hidden = Set(omitted.dropFirst())
        return problems.indices.filter { !hidden.contains($0) }.map {
            $0 == first ? Problem(problems[$0].level, .other, rest) : problems[$0]
        }
    }

    /// The server rows that fit. If not all do, servers with problems take priority.
    private func fitting(_ report: StatusReport, after used: Int) -> [[Cell]] {
        let whole = aligned(servers(report, withSums: true))
        guard let height, used + whole.count > height else { return whole }
        let table = aligned(servers(report, withSums: false))
        guard used + table.count > height, let titles = table.first else { return table }
        let room = max(0, height - used - 2)
        let all = report.backends.flatMap(\.servers)
        let isWell = all.map {
            ($0.health == "up" || $0.idle != nil) && $0.serviceState == "ready" && !$0.isSeenDifferently && !$0.isAside
                && !$0.isSlow
        }
        let shown = (all.indices.filter { !isWell[$0] } + all.indices.filter { isWell[$0] }).prefix(room)
        let hidden = all.indices.filter { !shown.contains($0) }
        let ill = hidden.count { !isWell[$0] }
        let what = ill == 0 ? "all up and ready" : "\(ill) not up and ready"
        let note = Cell("… \(hidden.count) more servers (\(what)) need a taller window", ill == 0 ? .faint : .bad)
        return [titles] + shown.sorted().map { table[$0 + 1] } + [[note]]
    }

    /// The table of served and ordered certificates, from the JSON of `/status`.
    func certificates(in status: JSONValue) -> [String] {
        let orders = status["certificateOrders"].elements
        func names(_ entry: JSONValue) -> String { entry["names"].elements.compactMap(\.text).joined(separator: ", ") }
        func state(_ order: JSONValue) -> Cell {
            Cell(order["text"].text ?? "", order["failures"].count > 0 ? .bad : .none)
        }
        var rows = [titles("NAMES", "ISSUER", "EXPIRES", "KEY", "FROM", "NEXT")]
        for certificate in status["certificates"].elements {
            let order = orders.first { $0["certificate"].text == certificate["fingerprint"].text }
            rows.append([
                Cell(names(certificate), .strong), Cell(certificate["issuer"].text ?? ""),
                Cell(String((certificate["validUntil"].text ?? "").prefix(10))), Cell(certificate["key"].text ?? ""),
                Cell(certificate["file"].text ?? "", .faint), order.map(state) ?? Cell(""),
            ])
        }
        for order in orders where order["certificate"].isMissing {
            rows.append([Cell(names(order), .strong), Cell("-"), Cell("-"), Cell("-"), Cell("-"), state(order)])
        }
        return aligned(rows).map(line)
    }

    /// The table of revisions, newest first.
    func revisions(of report: StatusReport) -> [String] {
        let pending = change(report).map(line)
        if report.revisions.isEmpty {
            return pending + ["no revision yet: `triad edit` or `triad apply` makes the first one"]
        }
        let rows = report.revisions.reversed().map { revision in
            let isInUse = revision.number == report.revision
            let state = revision.isUnconfirmed ? "unconfirmed" : isInUse ? "in use" : ""
            return [
                Cell(String(revision.number), .strong), Cell(state, revision.isUnconfirmed ? .odd : .good),
                Cell(StatusText.date(revision.atMs)), Cell(revision.node),
                Cell(revision.from), Cell(revision.changed, isNeverTruncated: true), Cell(revision.note),
            ]
        }
        return pending
            + aligned([titles("REVISION", "", "WHEN (UTC)", "NODE", "BY", "CHANGED", "NOTE")] + rows).map(line)
    }

    // MARK: - Content

    private func change(_ report: StatusReport) -> [[Cell]] {
        report.change.map {
            [[Cell("\($0.text);", .odd, isNeverTruncated: true), Cell($0.commands, isNeverTruncated: true)]]
        } ?? []
    }

    private func heading(_ report: StatusReport) -> [[Cell]] {
        var first = [Cell(report.cluster, .strong), Cell("seen from \(report.node):")]
        if report.isWell { first.append(Cell("all is well,", .good)) }
        if report.lacksRedundancy { first.append(Cell("no redundancy,", .odd)) }
        if let leader = report.leader {
            first.append(Cell("leader \(leader),"))
        } else {
            first.append(Cell("no leader,", .bad))
        }
        first.append(report.quorum ? Cell("quorum,", .good) : Cell("NO QUORUM,", .bad))
        first += [Cell("term \(report.term), state \(report.state.index) \(report.state.digest.prefix(8)),")]
        first += [Cell("up \(StatusText.span(report.uptimeSeconds))"), Cell("(Triad \(report.version))", .faint)]
        var rows = [first]
        for vip in report.vips {
            let owner = vip.owner ?? vip.missingOwner(hasQuorum: report.quorum)
            var parts = [Cell("owner \(owner)", vip.owner == nil ? .bad : .good)]
            if vip.heldHere { parts.append(Cell("held by this node", vip.owner == report.node ? .none : .odd)) }
            if let platform = vip.platform { parts.append(Cell(platform.text, platform.leads == .here ? .none : .bad)) }
            if report.leaseRemainingMs > 0 {
                parts.append(Cell("lease expires in \(StatusText.age(report.leaseRemainingMs))", .faint))
            }
            if report.forced, vip.heldHere {
                parts.append(report.servesAlone ? Cell("serves alone", .odd) : Cell("FORCED without a quorum", .bad))
            }
            if let fencing = report.fencing { parts.append(Cell("fencing: \(fencing)", .faint)) }
            for index in parts.indices.dropLast() { parts[index].text += "," }
            rows.append([Cell("VIP \(vip.address) on \(vip.interface):")] + parts)
        }
        if let move = report.lastMove {
            let when = "last move, \(StatusText.date(move.atMs)) UTC:"
            rows.append([Cell(when, .faint), Cell("\(move.kind.rawValue), \(move.details)", isNeverTruncated: true)])
        }
        if report.isVIPOnly { return rows }
        let here = report.traffic.totals
        let work = report.work
        // The sums are up to a second old, and this node's counts are current.
        let requests = max(Int(clamping: work[.requests]), here[.requests])
        let clients = max(Int(clamping: work[.connections]), here[.connections])
        rows.append([
            Cell("all nodes: \(StatusText.rate(work.requestsPerSecond)) requests/s,"),
            Cell("\(StatusText.count(requests, "request")),"),
            Cell("\(StatusText.count(work[.errors], "error")),", work.errorsPerSecond > 0 ? .bad : .none),
            Cell("\(StatusText.count(clients, "client"));"),
            Cell("this node: \(StatusText.count(here[.requests], "request")),", .faint),
            Cell(StatusText.count(here[.connections], "client"), .faint),
        ])
        let copies = report.nodes.compactMap { node in
            node.kernelFlows.map { Cell("\($0.count) on \(node.id)\($0.lagText),", $0.isLate ? .odd : .none) }
        }
        if var last = copies.last {
            last.text.removeLast()
            rows.append([Cell("kernel flows:")] + copies.dropLast() + [last])
        }
        for backend in report.backends {
            if let scaling = backend.autoscale {
                rows.append([Cell("\(backend.name): \(scaling.text)", scaling.problem == nil ? .none : .odd)])
            }
            if let text = backend.deployText { rows.append([Cell(text)]) }
            let added = backend.servers.filter { $0.origin == "added" }.map(\.id)
            if !added.isEmpty { rows.append([Cell("\(backend.name): from `triad add`: \(added.listed(atMost: 5))")]) }
            if let text = backend.selectionText { rows.append([Cell("\(backend.name): \(text)")]) }
            if let text = backend.queueText { rows.append([Cell("\(backend.name): \(text)", .odd)]) }
        }
        return rows
    }

    /// A problem is never truncated, because it ends with the remedy. Normally the terminal wraps it, which keeps a
    /// copied command intact. It is wrapped here only when the height is limited and lines must be counted.
    private func problem(_ problem: Problem) -> [[Cell]] {
        let mark: Mark =
            switch problem.level {
            case .outage: .bad
            case .warning: .odd
            case .notice: .none
            }
        guard let width, height != nil else { return [[Cell("! \(problem.text)", mark, isNeverTruncated: true)]] }
        var lines = ["!"]
        for word in problem.text.printable.split(separator: " ") {
            if lines[lines.count - 1].count + 1 + word.count > width, lines[lines.count - 1].count > 1 {
                lines.append(" ")
            }
            lines[lines.count - 1] += " \(word)"
        }
        return lines.map { [Cell($0, mark)] }
    }

    private func state(of node: StatusReport.Peer, _ report: StatusReport) -> Cell {
        if node.isLost, report.ownsWithoutQuorum(node) { return Cell("isolated", .odd) }
        if node.isLost { return Cell(node.alive ? "isolated" : "unreachable", .bad) }
        if node.alive, node.draining { return Cell("draining" + (node.vipConnections.map { " (\($0))" } ?? ""), .odd) }
        return node.isEvacuated ? Cell(node.alive ? "evacuated" : "evacuated, down", .odd) : Cell("alive", .good)
    }

    private func node(_ node: StatusReport.Peer, _ report: StatusReport) -> [Cell] {
        let isSelf = node.id == report.node
        let agrees = node.configDigest == report.state.configDigest
        let differs = node.configDiffers.isEmpty ? "differs" : "differs: \(node.configDiffers.joined(separator: ", "))"
        let url = node.url.flatMap { try? StatusURL($0, lookUp: { _ in nil }) }
        return [
            Cell(isSelf ? "\(node.id) *" : node.id),
            state(of: node, report),
            Cell(
                node.votesOnly && node.role == "follower" ? "witness" : node.role,
                node.role == "leader" ? .strong : .none),
            Cell(isSelf ? "-" : node.lastHeardMs.map(StatusText.age) ?? "never"),
            Cell(isSelf ? "-" : node.rttMs.map { StatusText.latency($0 / 1000) } ?? "-"),
            Cell(String(node.index), node.alive && node.index != report.state.index ? .odd : .none),
            Cell(node.version ?? "-", node.version == report.version ? .none : .odd),
            node.configDigest.isEmpty ? Cell("-") : agrees ? Cell("same") : Cell(differs, .bad),
            Cell(url?.addresses.first?.host ?? "-"),
        ]
    }

    private func check(node: String, check: CheckReport) -> [Cell] {
        let mark: Mark = check.state == .passing ? .good : check.state == .failing ? .bad : .odd
        return [Cell(node), Cell(check.name), Cell(check.state.rawValue, mark), Cell(check.output, .faint)]
    }

    /// The server table, with totals over all nodes.
    /// - Parameter withSums: a row for each backend with several servers, too.
    private func servers(_ report: StatusReport, withSums: Bool) -> [[Cell]] {
        var rows = [
            titles(
                "SERVER", "ADDRESS", "HEALTH", "FOR", "ADMIN", "WT", "VIEWS", "SESS", "REQS", "ERRS", "FAILED",
                "LAST CHECK")
        ]
        for backend in report.backends {
            if withSums, backend.servers.count > 1 { rows.append(sums(backend)) }
            for server in backend.servers {
                let mark: Mark =
                    server.idle != nil ? .none : server.health == "up" ? .good : server.health == "down" ? .bad : .odd
                rows.append([
                    Cell("\(backend.name)/\(server.id)"), Cell(server.address), Cell(server.healthText, mark),
                    Cell(StatusText.shortSpan(server.sinceSeconds)),
                    Cell(
                        server.isBackup ? "\(server.serviceState), backup" : server.serviceState,
                        server.serviceState == "ready" ? .none : .odd), Cell(String(server.weight)),
                    views(server), Cell(String(server.work[.sessions])),
                    Cell(StatusText.short(server.work[.requests])),
                    Cell(StatusText.short(server.work[.errors]), server.work[.errors] > 0 ? .odd : .none),
                    failed(server.work.lately),
                    Cell(lastCheck(server), server.isAside || server.isSlow ? .odd : .faint),
                ])
            }
        }
        // On a narrow terminal the reason is worth more than the address, which would leave it no room.
        if let width, width < 100 { for row in rows.indices { rows[row].remove(at: 1) } }
        return rows
    }

    private func sums(_ backend: StatusReport.Backend) -> [Cell] {
        func sum(_ field: ServerField) -> String { StatusText.short(backend.servers.reduce(0) { $0 + $1.work[field] }) }
        let serving = backend.serving
        let count = Cell("\(serving) of \(backend.servers.count)", serving == 0 ? .bad : .none)
        return [
            Cell(backend.name, .strong), Cell(""), count, Cell(""), Cell(""), Cell(""), Cell(""),
            Cell(sum(.sessions)), Cell(sum(.requests)), Cell(sum(.errors)), failed(backend.clients.lately), Cell(""),
        ]
    }

    /// The error rate of recent requests.
    private func failed(_ recent: some OutcomeCounts) -> Cell {
        guard let share = recent.failedShare else { return Cell("-") }
        return Cell(StatusText.share(share), share >= 0.5 ? .bad : share > 0 ? .odd : .none)
    }

    private func lastCheck(_ server: StatusReport.Server) -> String {
        if server.isSlow, server.avoidance == nil { return "slower than the others; \(server.reason)" }
        guard let share = server.shareText else { return server.reason }
        return server.isAside ? "\(share); \(server.reason)" : "\(server.reason); \(share)"
    }

    /// A sign per node, `+` up, `-` down, `~` to be drained, `?` unknown, in the order of the nodes.
    private func views(_ server: StatusReport.Server) -> Cell {
        let signs = server.views.map { ["up": "+", "down": "-", "drain": "~"][$0.health] ?? "?" }
        return Cell(signs.joined(), server.isSeenDifferently ? .odd : .none)
    }

    private func event(_ event: StatusEvent) -> [Cell] {
        [Cell(StatusText.time(event.atMs), .faint), Cell(event.node), Cell(event.kind, .strong), Cell(event.text)]
    }

    private func titles(_ names: String...) -> [Cell] { names.map { Cell($0, .faint) } }

    // MARK: - Laying out

    /// Pads each column to its widest cell, and by one more where there is room.
    private func aligned(_ rows: [[Cell]]) -> [[Cell]] {
        var rows = rows
        let extra = (width ?? .max) >= 100 ? 1 : 0
        for column in rows.first?.indices.dropLast() ?? 0..<0 {
            let widest = rows.map { $0[column].text.count }.max() ?? 0
            for row in rows.indices {
                let missing = widest + extra - rows[row][column].text.count
                rows[row][column].text += String(repeating: " ", count: missing)
            }
        }
        return rows
    }

    private func line(_ cells: [Cell]) -> String {
        var line = ""
        var used = 0
        for (index, cell) in cells.enumerated() {
            let gap = index == 0 ? 0 : 1
            let room = width.map { $0 - used - gap } ?? .max
            guard room > 0 else { break }
            let text =
                cell.text.count > room && !cell.isNeverTruncated
                ? String(cell.text.prefix(max(0, room - 1))) + "…" : cell.text
            line += String(repeating: " ", count: gap) + coloured(text, cell.mark)
            used += gap + text.count
        }
        // Trailing spaces get in the way of copying. With colour they are inside the escape codes and harmless.
        while line.hasSuffix(" ") { line.removeLast() }
        return line
    }

    private func coloured(_ text: String, _ mark: Mark) -> String {
        guard usesColour else { return text }
        let code =
            switch mark {
            case .none: ""
            case .good: "32"
            case .bad: "1;31"
            case .odd: "33"
            case .faint: "2"
            case .strong: "1"
            }
        return code.isEmpty ? text : "\u{1b}[\(code)m\(text)\u{1b}[0m"
    }
}

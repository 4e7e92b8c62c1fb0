// RequestTable: lays out the requests or the top list of `triad requests`, one line each. Pure.
//
// Clients choose much of this text, so every cell is sanitized for the terminal.

import NodeSupport
import Proxy

struct RequestTable {
    /// A longer cell shifts only the rest of its own line.
    private static let widthMax = 60
    /// A shorter phase doesn't explain why a request was slow.
    private static let notableMs = 50
    private static let dayMs: Int64 = 86_400_000

    private let top: TopDimension?
    /// The columns only grow, so that they stay aligned while following. Empty before the first line.
    private var widths: [Int] = []

    init(top: TopDimension?) { self.top = top }

    /// The lines for these objects of a response. The first call also returns the titles.
    mutating func lines(_ objects: [JSONValue], nowMs: Int64) -> [String] {
        var rows = objects.map { top == nil ? Self.cells(ofRequest: $0, nowMs: nowMs) : Self.cells(ofEntry: $0) }
        rows = rows.map { $0.map { $0.isEmpty ? "-" : $0.printable } }
        if widths.isEmpty {
            widths = titles.map(\.count)
            rows.insert(titles, at: 0)
        }
        for row in rows { widths = zip(widths, row).map { max($0, min($1.count, Self.widthMax)) } }
        return rows.map { row in
            let cells = zip(row, widths).map { (text: String, width: Int) in
                "\(text)\(String(repeating: " ", count: max(0, width -| text.count)))"
            }
            return String(cells.joined(separator: "  ").trimmed)
        }
    }

    private var titles: [String] {
        guard let top else { return ["TIME (UTC)", "NODE", "CLIENT", "REQUEST", "STATUS", "TOOK", "ID", "CAUSE"] }
        return [top.rawValue.uppercased(), "REQUESTS", "SHARE", "FAILED", "MEAN", "MAX"]
    }

    private static func cells(ofEntry entry: JSONValue) -> [String] {
        [
            entry["value"].text ?? "", String(entry["requests"].integer), StatusText.share(entry["share"].number),
            String(entry["failures"].integer), StatusText.age(entry["meanMs"].integer),
            StatusText.age(entry["maxMs"].integer),
        ]
    }

    private static func cells(ofRequest request: JSONValue, nowMs: Int64) -> [String] {
        let atMs = WallTime.ms(request["time"].text ?? "") ?? 0
        let isToday = atMs / dayMs == nowMs / dayMs
        let time = isToday ? String(StatusText.time(atMs).prefix(8)) : StatusText.date(atMs)
        let noStatus = request["waiting"].flag ? "waiting" : ""
        let status = request["status"].integer == 0 ? noStatus : String(request["status"].integer)
        return [
            time, request["node"].text ?? "", request["client"].text ?? "", subject(of: request), status,
            StatusText.age(request["ms"]["total"].integer), request["requestId"].text ?? "",
            steps(of: request).joined(separator: "; "),
        ]
    }

    private static func subject(of request: JSONValue) -> String {
        guard let method = request["method"].text, !method.isEmpty else {
            return "connection to \(request["host"].text ?? request["frontend"].text ?? "")"
        }
        let target = request["target"].text ?? ""
        let host = target.hasPrefix("/") ? request["host"].text ?? "" : ""
        return "\(method) \(host)\(target)"
    }

    /// The failed attempts, the outcome, and the phases that took long.
    private static func steps(of request: JSONValue) -> [String] {
        var attempts = request["attempts"].elements
        let isLastTheOutcome = attempts.last.map { $0["cause"].isMissing || $0["cause"].isSame(as: request["cause"]) }
        let last = isLastTheOutcome == true ? attempts.popLast() : nil
        var steps = attempts.map { "\(failure(of: $0)) (\(StatusText.age($0["ms"].integer)))" }
        let ms = request["ms"]
        if let cause = request["causeText"].text {
            let span = steps.isEmpty ? nil : last.map { StatusText.age($0["ms"].integer) }
            steps.append(span.map { "\(cause) (\($0))" } ?? cause)
        } else if request["waiting"].flag {
            steps.append(last?["server"].text.map { "\($0) hasn't responded yet" } ?? "no server is free yet")
        } else if let server = request["server"].text {
            // The request's own phase may include earlier attempts.
            let responseMs = min(ms["response"].integer, last?["ms"].integer ?? .max)
            steps.append("\(server) responded in \(StatusText.age(responseMs))")
        }
        if let rule = decidingRule(of: request) { steps.append(rule) }
        var transferMs = ms["total"].integer -| ms["response"].integer
        for (key, name) in [("head", "request headers"), ("auth", "login"), ("queue", "queue"), ("connect", "connect")]
        {
            transferMs = transferMs -| ms[key].integer
            if ms[key].integer >= notableMs { steps.append("\(name) \(StatusText.age(ms[key].integer))") }
        }
        let isRestTheTransfer = attempts.isEmpty && !ms["response"].isMissing
        if isRestTheTransfer, transferMs >= notableMs { steps.append("transfer \(StatusText.age(transferMs))") }
        return steps
    }

    private static func decidingRule(of request: JSONValue) -> String? {
        if !request["rule"].isMissing {
            return "rule \(request["rule"].integer) of frontend \(request["frontend"].text ?? "")"
        }
        if request["backendRule"].isMissing { return nil }
        // The record then has the backend of the login service, not the one with the rule.
        let cause = request["cause"].text.flatMap(ErrorCause.init(name:))
        let endedAtLogin = cause == .authDenied || cause == .authFailed || !request["server"].isMissing
        let owner = endedAtLogin ? "the site's backend" : "backend \(request["backend"].text ?? "")"
        return "rule \(request["backendRule"].integer) of \(owner)"
    }

    private static func failure(of attempt: JSONValue) -> String {
        let server = attempt["server"].text ?? "a server"
        let name = attempt["cause"].text ?? "failed"
        // A later version may have more causes.
        return ErrorCause(name: name)?.explanation(server: server) ?? "\(server): \(name)"
    }
}

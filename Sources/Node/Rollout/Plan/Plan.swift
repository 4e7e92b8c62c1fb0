// Plan: what a new configuration would change for recent traffic, as text and as JSON. Computing it sends nothing. See
// DESIGN.md.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

package struct Plan: Sendable {
    /// The raw values are the `kind` in JSON.
    enum Kind: String, Sendable {
        case refused, answered, redirected, allowed, rerouted, rewritten, members, setting, deploy, container
        case passwordRequired = "password-required"
        case loginRequired = "login-required"
        case redirectLoop = "redirect-loop"
        case portClosed = "port-closed"
        case protocolChanged = "protocol-changed"
        case vipRemoved = "vip-removed"
        case noCertificate = "no-certificate"
        case noServers = "no-servers"
        case rateLimited = "rate-limited"
        case serverState = "server-state"
        case adminToken = "admin-token"
        case fileReplaced = "file-replaced"
    }

    struct Change: Sendable {
        var kind: Kind
        var text: String
        /// The affected part of all sampled traffic, 0 to 1.
        var share = 0.0
        /// Traffic that is served today would be refused, redirected or unreachable, or a guard would be weaker.
        var isDisruptive = false
        /// false if the change depends on something that the sample does not keep.
        var isCertain = true
        var example: SampledRequest?
        /// It removes nodes or weakens access control, so it needs consent even in a rollback and with `--at-once`.
        var isCritical = false
    }

    /// The largest share comes first.
    private(set) var changes: [Change] = []
    /// The effects on the servers in use.
    private(set) var servers: [ServerChange] = []
    /// Every key that differs, whatever the samples show.
    private(set) var keys: [KeyChange] = []
    /// The warnings of `triad check` that only the new configuration has.
    var warnings: [String] = []
    /// Notes on effects of this change that the plan can't predict.
    var notes: [String] = []
    /// The change only adds backends, frontends and host names, and no sampled request reaches them.
    var onlyAddsUnusedSites = false
    /// The estimated number of requests and TCP connections that the samples represent.
    private let requests: Int
    private let connections: Int
    /// What the samples cover.
    private let traffic: String
    /// The tests that can't take place: there is no sample, or no second node for a canary.
    private let absentChecks: [Impact.Check]
    private var hasOnlyCriticalChanges = false

    /// - Parameters:
    ///   - samples: one for each node.
    ///   - table: the agreed state of the servers; nil: no server has been changed at run time.
    ///   - fileChanges: differences in files that only other nodes can see.
    init(
        from old: Configuration, to new: Configuration, samples: [TrafficSample], table: BackendTable?,
        replacedFiles: [String], fileChanges: [Change] = []
    ) {
        var new = new
        // A configuration that was just read lacks the certificates that the cluster has ordered, and keeps them when
        // it is applied.
        if new.agreedCertificates.isEmpty { new.agreedCertificates = old.agreedCertificates }
        new.discover(from: old.discovery.source)
        var tally = PlanTally(samples.flatMap(\.entries))
        let following = table?.withoutStaleState(from: old, to: new).following(new)
        var comparison = Comparison(
            old: Routing(old, table: table), new: Routing(new, table: following), hosts: tally.hosts)
        tally.compare(by: &comparison)
        (requests, connections) = (tally.count(isTCP: false), tally.count(isTCP: true))
        absentChecks = (requests + connections == 0 ? [.sample] : []) + (old.members.count == 1 ? [.canary] : [])
        traffic = old.frontends.contains(where: \.isForwardedByKernel) ? "proxied traffic" : "traffic"
        changes = tally.changes + samples.flatMap { comparison.rateLimitChanges(in: $0, total: tally.total) }
        changes.sort { $0.share != $1.share ? $0.share > $1.share : $0.text < $1.text }
        changes += comparison.adminChanges + comparison.memberChanges + comparison.containerChanges
        changes += comparison.requestLogChanges
        changes +=
            comparison.unusedListenerChanges(tally.localAddresses) + comparison.serverChanges(table)
            + comparison.evacuationChanges(table) + comparison.selectionChanges(table)
        servers = ServerChange.all(from: old, comparison.old.servers, to: new, comparison.new.servers)
        changes += comparison.deployChanges(table, following, servers)
        let difference = comparison.keyDifference(replacedFiles: replacedFiles)
        keys = comparison.keyChanges(in: difference)
        changes += keys.compactMap { key in key.harm.map { Change("\(key.path): \(key.text)", can: $0) } }
        changes +=
            comparison.guardChanges(in: difference) + comparison.loginChanges + comparison.sessionChanges + fileChanges
        changes += comparison.connectionChanges(
            sampled: Set(tally.localAddresses.map(\.port)), replacesFiles: !replacedFiles.isEmpty)
        warnings = comparison.newWarnings(in: difference).map { "\($0.path): \($0.text)".printable }
        changes += replacedFiles.map { Change(kind: .fileReplaced, text: "file \($0.printable) would be written") }
        // The keys also show a changed file, which the texts don't.
        let isHarmless = fileChanges.isEmpty && !changes.contains { $0.isDisruptive || $0.example != nil }
        onlyAddsUnusedSites =
            isHarmless && !keys.isEmpty && keys.allSatisfy { $0.kind == .added }
            && comparison.onlyAddsSites(unusedBy: samples)
        notes = comparison.notes
        if !new.isBypassSearchComplete, !keys.isEmpty {
            notes.append(
                "the frontends have too many rules and routes to try every way past their guards, so this plan may "
                    + "lack one; move the guards to the backends' rules")
        }
        if samples.contains(where: \.mayLackHosts) {
            notes.append(
                "clients use more host names than the sample holds, so this plan may lack sites; "
                    + "check each changed site with `triad explain URL --config FILE`")
        }
    }

    var needsConsent: Bool { changes.contains(where: \.isDisruptive) }

    /// What a rollback or a change with `--at-once` needs consent for; nil if there is nothing.
    var criticalPart: Plan? {
        var part = self
        part.hasOnlyCriticalChanges = true
        part.servers = []
        part.keys = keys.filter { $0.harm?.weakensAccessControl == true }
        part.changes = changes.filter(\.isCritical)
        for key in keys where key.admitsOtherUsers && key.harm?.weakensAccessControl != true {
            part.changes.append(
                Change("\(key.path): \(key.text)", can: .init(weakening: "readmit a deleted user or a former password"))
            )
        }
        return part.changes.isEmpty ? nil : part
    }

    /// Lines without a final line end.
    var text: String {
        let changeLines = changes.map { "  \($0.isDisruptive ? "!" : "-") \($0.text)" }
        let warningLines = warnings.map { "Warning: \($0)" }
        if hasOnlyCriticalChanges { return (changeLines + warningLines).joined(separator: "\n") }
        let counts = [(requests, "request"), (connections, "TCP connection")].filter { $0.0 > 0 }.map(Self.counted)
        let movesTraffic = servers.contains { !$0.lost.isEmpty } || changes.contains { $0.example != nil }
        var lines = [
            counts.isEmpty
                ? "Plan: no \(traffic) has been sampled, so the effect on clients is unknown."
                : movesTraffic || needsConsent
                    ? "Plan for recent \(traffic) (\(counts.listed)):"
                    : "Plan: routing and access do not change for recent \(traffic) (\(counts.listed))."
                        + (changes.isEmpty ? "" : " Other effects:")
        ]
        lines += changeLines
        let effects = servers.flatMap(\.lines)
        if !effects.isEmpty { lines += ["Servers in use:"] + effects.map { "    \($0)" } }
        let others = keys.filter { $0.harm == nil }
        if !others.isEmpty { lines.append(others.count == keys.count ? "Changed keys:" : "Other changed keys:") }
        let checks = Set(others.map(\.check)).subtracting(absentChecks)
        lines += others.map {
            "    \($0.path): \($0.text)" + (checks.contains($0.check) ? " (\($0.check.rawValue))" : "")
        }
        let legend = checks.map { "\($0.rawValue) = \($0.meaning)" }.sorted()
        if !legend.isEmpty { lines.append("Legend: \(legend.joined(separator: "; "))") }
        lines += warningLines
        lines += notes.map { "Note: \($0)" }
        if needsConsent { lines.append("Lines with ! can do harm, and need your consent.") }
        return lines.joined(separator: "\n")
    }

    /// Writes the fields of an object that the caller has opened.
    func write(to writer: inout JSONWriter) {
        writer.field("needsConsent", needsConsent)
        writer.object("sample") { writer in
            writer.field("requests", requests)
            writer.field("connections", connections)
        }
        writer.array("changes") { writer in
            for change in changes { writer.object { Self.write(change, to: &$0) } }
        }
        writer.array("servers") { writer in for line in servers.flatMap(\.lines) { writer.element(line) } }
        writer.array("keys") { writer in
            for key in keys {
                writer.object { writer in
                    writer.field("key", key.path)
                    writer.field("text", key.text)
                    writer.field("check", key.check.rawValue)
                    writer.field("disruptive", key.harm != nil)
                }
            }
        }
        writer.array("warnings") { writer in for warning in warnings { writer.element(warning) } }
        writer.array("notes") { writer in for note in notes { writer.element(note) } }
    }

    private static func write(_ change: Change, to writer: inout JSONWriter) {
        writer.field("kind", change.kind.rawValue)
        writer.field("text", change.text)
        writer.field("share", change.share, decimals: 6)
        writer.field("disruptive", change.isDisruptive)
        writer.field("certain", change.isCertain)
        guard let example = change.example else { return writer.null("example") }
        writer.object("example") { writer in
            writer.field("address", example.local.description)
            writer.field("host", example.host.printable)
            writer.field("method", example.head.isEmpty ? nil : example.method.printable)
            writer.field("path", example.head.isEmpty ? nil : shown(example.target))
        }
    }

    /// `1 request`, `2 requests`.
    static func counted(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

    /// A path or URL for display: printable, without its query, and without path segments that look like tokens.
    static func shown(_ target: String) -> String {
        let parts = target.prefix { $0 != "?" }.split(separator: "/", omittingEmptySubsequences: false)
        let pathStart = target.hasPrefix("/") ? 0 : 3
        let segments = parts.enumerated().map { index, part in
            let isToken =
                part.count >= 32 || part.count >= 12 && part.contains { $0.isNumber || $0.isUppercase }
                || part.count >= 6 && part.count(where: \.isNumber) >= 2
            return index >= pathStart && isToken ? SampledRequest.withheld[...] : part
        }
        return String(segments.joined(separator: "/").cut(toBytes: 200)).printable
    }
}

extension Impact.Check {
    fileprivate var meaning: String {
        switch self {
        case .harmless: "needs no test"
        case .sample: "tested against recent requests"
        case .trial: "each node tries it first"
        case .canary: "a few clients try it first, on a busy cluster"
        case .untested: "check it yourself"
        }
    }
}

extension Plan.Change {
    /// A change that needs consent whatever the sample shows.
    init(_ text: String, can harm: Impact.Harm) {
        self.init(
            kind: .setting, text: "\(text); this can \(harm.text)", isDisruptive: true, isCertain: false,
            isCritical: harm.weakensAccessControl)
    }
}

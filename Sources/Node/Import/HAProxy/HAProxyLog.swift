// HAProxyLog: converts `log ADDRESS FACILITY LEVEL`. haproxy logs requests at level info, so a target with a stricter
// level receives none. Triad has one access log target, and the first suitable one in the file is used.

import Proxy

struct HAProxyLog: Sendable, Equatable {
    /// The value for `log.access.to`; nil if the address isn't supported.
    let target: String?
    private(set) var facility: SyslogOptions.Facility?
    private(set) var isNewFormat = false
    /// The level is low enough to include requests.
    private(set) var includesRequests = true
    /// Options that only change the lines' format, length, number or facility.
    private(set) var ignored: [String] = []
    let line: ImportLine

    /// The target is a syslog server on the network.
    var isReceiver: Bool { target?.contains("://") == true }

    private static let levels = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"]

    init(_ words: inout ImportWords) {
        line = words.line
        target = Self.target(words.read() ?? "")
        while let option = words.next, ["len", "format", "sample", "profile"].contains(option) {
            _ = words.read()
            let value = words.read() ?? ""
            isNewFormat = isNewFormat || value == "rfc5424"
            let isUsual = option == "format" && ["rfc5424", "rfc3164", "local", "raw"].contains(value)
            if !isUsual { ignored.append("\(option) \(value)") }
        }
        let name = words.read() ?? ""
        facility = SyslogOptions.Facility(rawValue: name)
        if facility == nil, target?.hasPrefix("syslog") == true { ignored.append(name) }
        let info = Self.levels.firstIndex(of: "info") ?? 0
        if let level = words.next.flatMap({ Self.levels.firstIndex(of: $0) }) {
            _ = words.read()
            includesRequests = level >= info
            if let lowest = words.next, Self.levels.contains(lowest), words.accept(lowest) { ignored.append(lowest) }
        }
    }

    private static func target(_ address: String) -> String? {
        if ["stdout", "stderr"].contains(address) { return address }
        if address.hasPrefix("/") { return "syslog" }
        let isStream = address.hasPrefix("tcp")
        guard let place = HAProxyAddress(address.hasPrefix("udp@") ? String(address.dropFirst(4)) : address),
            let socket = SocketAddress(
                address: ["localhost", ""].contains(place.host) ? "127.0.0.1" : place.host, port: place.port ?? 514)
        else { return nil }
        return "syslog\(isStream ? "+tcp" : "")://\(socket)"
    }
}

extension HAProxyProxy {
    mutating func readLog(_ words: inout ImportWords) -> Verdict {
        if words.accept("global") {
            logsLikeGlobal = true
            return .needless("all frontends share one access log, log.access")
        }
        guard words.rest.count > 1 else { return .unknown }
        logs.append(HAProxyLog(&words))
        return .later
    }
}

extension HAProxyReader {
    /// Chooses the targets for the access log and for events, and adds a note for each `log` line.
    mutating func log(_ serving: [HAProxyProxy]) {
        let clients = serving.filter { $0.kind != "backend" }
        // haproxy logs in a default format even without `option httplog` or `option tcplog`.
        let logging = clients.filter { $0.logsLikeGlobal || !$0.logs.isEmpty }
        func used(_ proxies: [HAProxyProxy]) -> [HAProxyLog] {
            (proxies.contains(where: \.logsLikeGlobal) ? logs : []) + proxies.flatMap(\.logs)
        }
        let (ofClients, ofServers) = (used(logging), used(serving.filter(\.isBackend)))
        // Without a `log` line, haproxy has no target.
        let access = ofClients.first { $0.includesRequests && $0.target != nil }
        // haproxy logs server state changes to the backend's targets.
        let receivers = ofServers.filter(\.isReceiver)
        let events =
            receivers.first { !$0.includesRequests } ?? (access?.isReceiver == true ? access : nil) ?? receivers.first
        (draft.accessTarget, draft.eventTarget) = (access?.target, events?.target)
        if let first = access?.target?.hasPrefix("syslog") == true ? access : events {
            draft.logFacility = first.facility
            if first.isReceiver, !first.isNewFormat { draft.logFormat = .rfc3164 }
        }
        let hasFormat = clients.contains { !$0.options.isDisjoint(with: ["httplog", "tcplog"]) }
        let isAsked = ofClients.isEmpty && logs.isEmpty && hasFormat || ofClients.contains(where: \.includesRequests)
        draft.logsAccess = access != nil || isAsked
        let (requestLines, eventLines) = (Set(ofClients.map(\.line.number)), Set(ofServers.map(\.line.number)))
        for log in logs + serving.flatMap(\.logs) {
            var words = ImportWords(log.line)
            _ = HAProxyLog(&words)
            let hasRequests = log.includesRequests && requestLines.contains(log.line.number)
            notes.annotate(
                words, outcome(log, hasRequests: hasRequests, hasEvents: eventLines.contains(log.line.number)))
        }
        let named = Set(logging.map(\.name))
        for proxy in clients where draft.logsAccess && !named.contains(proxy.name) {
            let said = "log.access covers all frontends, including this one"
            notes.add(proxy.line, part: "without log", .differs(said))
        }
    }

    private func outcome(_ log: HAProxyLog, hasRequests: Bool, hasEvents: Bool) -> ImportNote.Outcome {
        guard let target = log.target else {
            let instead = hasRequests ? draft.accessTarget ?? "stderr" : "stderr"
            return .differs(
                "these lines go to \(instead); for a syslog server, write its IP address in log.to and log.access.to")
        }
        if hasRequests, draft.accessTarget != target {
            return .differs("log.access has only one target; the first `log` line is used")
        }
        // Events always go to stderr, and from there to the journal, so only a remote target needs `log.to`.
        let sendsEvents = hasEvents && log.isReceiver
        if sendsEvents, draft.eventTarget != target {
            return .differs("log.to has only one target; using \(draft.eventTarget ?? "")")
        }
        let keys = [sendsEvents ? "log.to" : nil, hasRequests ? "log.access.to" : nil].compactMap { $0 }
        if keys.isEmpty {
            return .notNeeded(
                hasEvents ? "these events are already in the node's log" : "no section logs to this target")
        }
        if let facility = log.facility, let common = draft.logFacility, facility != common {
            return .differs("log.syslog has only one facility; using \(common.rawValue)")
        }
        if !log.ignored.isEmpty {
            return .differs(
                "\(keys.joined(separator: " and ")): \"\(target)\", without \(log.ignored.joined(separator: ", "))")
        }
        let name = target.hasPrefix("syslog") ? "; change syslog filters from haproxy[…] to triad[…]" : ""
        return .converted("\(keys.joined(separator: " and ")): \"\(target)\"\(name)")
    }
}

// HAProxyLog: `log ADDRESS FACILITY LEVEL`: where haproxy's messages go. Requests are messages of the level info, so a line that takes
// others alone gets none of them. There is one place for them here: the first that the file has.

import Proxy

struct HAProxyLog: Sendable, Equatable {
    /// As `log.access.to` has it; nil: it can't be there.
    let target: String?
    private(set) var facility: SyslogOptions.Facility?
    private(set) var isNewFormat = false
    /// Requests go there.
    private(set) var takesRequests = true
    let line: ImportLine

    /// On the network.
    var isReceiver: Bool { target?.contains("://") == true }

    private static let levels = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"]

    init(_ words: inout ImportWords) {
        line = words.line
        target = Self.target(words.take() ?? "")
        while let option = words.next, ["len", "format", "sample", "profile"].contains(option) {
            _ = words.take()
            let value = words.take() ?? ""
            isNewFormat = isNewFormat || value == "rfc5424"
            let isUsual = option == "format" && ["rfc5424", "rfc3164", "local", "raw"].contains(value)
            if !isUsual { words.leave("\(option) \(value)") }
        }
        let name = words.take() ?? ""
        facility = SyslogOptions.Facility(rawValue: name)
        if facility == nil, target?.hasPrefix("syslog") == true { words.leave(name) }
        let info = Self.levels.firstIndex(of: "info") ?? 0
        if let level = words.next.flatMap({ Self.levels.firstIndex(of: $0) }) {
            _ = words.take()
            takesRequests = level >= info
        }
    }

    private static func target(_ address: String) -> String? {
        if ["stdout", "stderr"].contains(address) { return address }
        if address.hasPrefix("/") { return "syslog" }
        let isStream = address.hasPrefix("tcp")
        guard let place = HAProxyAddress(address.hasPrefix("udp@") ? String(address.dropFirst(4)) : address),
            let socket = SocketAddress(
                address: place.host == "localhost" ? "127.0.0.1" : place.host, port: place.port ?? 514)
        else { return nil }
        return "syslog\(isStream ? "+tcp" : "")://\(socket)"
    }
}

extension HAProxyProxy {
    mutating func readLog(_ words: inout ImportWords) -> Verdict {
        if words.take("global") {
            logsLikeGlobal = true
            return .needless("one log for all frontends: log.access")
        }
        guard words.rest.count > 1 else { return .unknown }
        logs.append(HAProxyLog(&words))
        return .later
    }
}

extension HAProxyReader {
    /// Finds the places for requests and for events, and says what became of each `log`.
    mutating func log(_ serving: [HAProxyProxy]) {
        let clients = serving.filter { $0.kind != "backend" }
        // haproxy has a format for those that name none.
        let logging = clients.filter { $0.logsLikeGlobal || !$0.logs.isEmpty }
        func used(_ proxies: [HAProxyProxy]) -> [HAProxyLog] {
            (proxies.contains(where: \.logsLikeGlobal) ? logs : []) + proxies.flatMap(\.logs)
        }
        let (ofClients, ofServers) = (used(logging), used(serving.filter(\.isBackend)))
        // Without any `log` there is nothing that haproxy would write to.
        let access = ofClients.first { $0.takesRequests && $0.target != nil }
        // What becomes of servers goes to the logs of their backends.
        let receivers = ofServers.filter(\.isReceiver)
        let events =
            receivers.first { !$0.takesRequests } ?? (access?.isReceiver == true ? access : nil) ?? receivers.first
        (draft.accessTarget, draft.eventTarget) = (access?.target, events?.target)
        if let first = access?.target?.hasPrefix("syslog") == true ? access : events {
            draft.logFacility = first.facility
            if first.isReceiver, !first.isNewFormat { draft.logFormat = .rfc3164 }
        }
        let hasFormat = clients.contains { !$0.options.isDisjoint(with: ["httplog", "tcplog"]) }
        let isAsked = ofClients.isEmpty && logs.isEmpty && hasFormat
        draft.logsAccess = access != nil || isAsked
        let (requestLines, eventLines) = (Set(ofClients.map(\.line.number)), Set(ofServers.map(\.line.number)))
        for log in logs + serving.flatMap(\.logs) {
            var words = ImportWords(log.line)
            _ = HAProxyLog(&words)
            let hasRequests = log.takesRequests && requestLines.contains(log.line.number)
            notes.settle(
                words, outcome(log, hasRequests: hasRequests, hasEvents: eventLines.contains(log.line.number)))
        }
        let named = Set(logging.map(\.name))
        for proxy in clients where draft.logsAccess && !named.contains(proxy.name) {
            let said = "log.access has a line for each request of every frontend, also for those of this one"
            notes.add(proxy.line.number, "\(proxy.line.text) without log", .converted(said))
        }
    }

    private func outcome(_ log: HAProxyLog, hasRequests: Bool, hasEvents: Bool) -> ImportNote.Outcome {
        guard let target = log.target else {
            return .notConverted("log.access.to takes an IP address, \"syslog\" or a file")
        }
        if hasRequests, draft.accessTarget != target {
            return .notConverted("log.access has one place: the file's first `log` counts")
        }
        // Events are on stderr, and so in the journal.
        let isTold = hasEvents && log.isReceiver
        if isTold, draft.eventTarget != target {
            return .notConverted("log.to has one place: \(draft.eventTarget ?? "")")
        }
        let keys = [isTold ? "log.to" : nil, hasRequests ? "log.access.to" : nil].compactMap { $0 }
        if keys.isEmpty { return .notNeeded(hasEvents ? "the node's own log has them" : "nothing writes there") }
        if let facility = log.facility, let common = draft.logFacility, facility != common {
            return .notConverted("converted, but log.syslog has one facility: \(common.rawValue)")
        }
        let name = target.hasPrefix("syslog") ? "; filters on haproxy[…] have to look for triad[…]" : ""
        return .converted("\(keys.joined(separator: " and ")): \"\(target)\"\(name)")
    }
}

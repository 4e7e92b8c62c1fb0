// KeepalivedChecks: converts the checkers of a virtual server's `real_server` blocks. keepalived has any number of them
// for each server; Triad has one check for each backend, with a port and an address for each server.

import Proxy

struct KeepalivedChecks {
    private let isUDP: Bool
    /// The check of the first server that has one.
    private var first: ImportDraft.Check?

    init(isUDP: Bool) { self.isUDP = isUDP }

    static func isChecker(_ line: KeepalivedStatement) -> Bool {
        line.keyword.hasSuffix("_CHECK") || line.keyword.hasSuffix("_GET")
    }

    /// Whether the line has a valid value that checkers inherit from their server and its service.
    static func isSetting(_ line: KeepalivedStatement) -> Bool {
        switch line.keyword {
        case "delay_loop", "connect_timeout", "retry", "nb_get_retry": line.quantity != nil
        default: line.keyword == "virtualhost" && line.argument != nil
        }
    }

    mutating func add(
        _ block: KeepalivedStatement, of service: KeepalivedStatement, to server: inout ImportDraft.Server,
        _ reader: inout KeepalivedReader
    ) {
        let checkers = block.block.filter(Self.isChecker)
        server.isChecked = !checkers.isEmpty
        for other in checkers.dropFirst() {
            reader.annotate(other, taking: 0, .notConverted("a server has only one check; the first is used"))
        }
        guard let checker = checkers.first else { return }
        let scopes = checker.block.filter { $0.keyword == "url" }.prefix(1) + [checker, block, service]
        func setting(_ keyword: String) -> KeepalivedStatement? { scopes.lazy.compactMap { $0.first(keyword) }.first }
        var check = ImportDraft.Check(rise: 1)
        check.interval = max(Int((setting("delay_loop")?.quantity ?? 60) * 1000), 50)
        check.timeout = max(Int((setting("connect_timeout")?.quantity ?? 5) * 1000), 10)
        let retries =
            (setting("retry") ?? setting("nb_get_retry"))?.quantity ?? (checker.keyword == "DNS_CHECK" ? 3 : 1)
        check.fall = min(Int(retries) + 1, 100)
        guard Self.setType(checker.keyword, of: &check) else {
            check.isPing = isUDP
            first = first ?? check
            let why =
                "unsupported check type; \(first == check ? isUDP ? "a ping" : "a TCP check" : "the backend's check") is used instead"
            return reader.annotate(checker, taking: 0, .notConverted(why))
        }
        check.http?.host = setting("virtualhost")?.argument
        // Without `connect_port`, a checker uses the port in the `real_server` line.
        check.port = block.socketAddress?.port
        // The lines of the block count as converted only if the check is used.
        var ifUsed = reader
        for line in checker.block { Self.option(line, isFirstURL: line == checker.first("url"), &check, &ifUsed) }
        if check.port != server.address?.port, !check.isPing { server.checkPort = check.port }
        if check.address != server.address?.host { server.checkAddress = check.address }
        (check.port, check.address) = (nil, nil)
        let outcome = outcome(check)
        switch outcome {
        case .notConverted: break
        default: reader = ifUsed
        }
        reader.annotate(checker, taking: 0, outcome, entersBlock: false)
    }

    func apply(to backend: inout ImportDraft.Backend) {
        backend.check = first ?? ImportDraft.Check(isOn: false)
        if first == nil { for index in backend.servers.indices { backend.servers[index].isChecked = true } }
        // keepalived doesn't verify certificates.
        if backend.check.tls == true { backend.tls = ImportDraft.ServerTLS(isVerified: false) }
    }

    private mutating func outcome(_ check: ImportDraft.Check) -> ImportNote.Outcome {
        guard let first, first != check else {
            first = check
            return .converted("backends[].check")
        }
        var timed = check
        (timed.interval, timed.timeout, timed.fall) = (first.interval, first.timeout, first.fall)
        let shared = "all servers of a backend share one check; the first server's is used"
        return timed == first ? .differs("\(shared), with its timing") : .notConverted(shared)
    }

    /// Returns false if Triad has no such check.
    private static func setType(_ keyword: String, of check: inout ImportDraft.Check) -> Bool {
        switch keyword {
        case "TCP_CHECK": break
        case "HTTP_GET", "SSL_GET":
            check.http = ImportDraft.Check.HTTP(method: "GET", expect: ["\"200-299\""])
            if keyword == "SSL_GET" { check.tls = true }
        case "SMTP_CHECK": check.service = ServiceCheck(.smtp)
        case "DNS_CHECK": check.service = ServiceCheck(.dns)
        case "PING_CHECK": check.isPing = true
        default: return false
        }
        return true
    }

    private static func option(
        _ line: KeepalivedStatement, isFirstURL: Bool, _ check: inout ImportDraft.Check,
        _ reader: inout KeepalivedReader
    ) {
        let value = line.argument ?? ""
        switch line.keyword {
        case "connect_port" where (UInt16(value) ?? 0) > 0: check.port = UInt16(value)
        case "connect_ip" where SocketAddress(address: value, port: 0) != nil:
            check.address = SocketAddress(address: value, port: 0)?.host
        case "helo_name" where check.service?.service == .smtp: check.service?.hello = value
        case "name" where check.service?.service == .dns: check.service?.query = value == "." ? nil : value
        case "url" where check.http != nil:
            let outcome: ImportNote.Outcome =
                isFirstURL ? .converted("backends[].check") : .notConverted("a check requests only one URL, the first")
            reader.annotate(line, taking: 0, outcome, entersBlock: false)
            let isNegated = line.first("regex_no_match") != nil
            for one in line.block where isFirstURL { url(one, isNegated: isNegated, &check, &reader) }
            return
        default: return reader.common(line)
        }
        reader.annotate(line, taking: 1, .converted("backends[].check"))
    }

    /// - Parameter isNegated: the URL has `regex_no_match`.
    private static func url(
        _ line: KeepalivedStatement, isNegated: Bool, _ check: inout ImportDraft.Check, _ reader: inout KeepalivedReader
    ) {
        let (value, values) = (line.argument ?? "", line.words.dropFirst())
        switch line.keyword {
        case "path" where value.hasPrefix("/"): check.http?.path = value
        case "regex" where HAProxyRegex.isLiteral(value) && !value.isEmpty && !isNegated: check.http?.expectBody = value
        case "status_code" where HAProxyCheck.statuses(values.joined(separator: ",")) != nil:
            check.http?.expect = values.map { $0.contains("-") ? "\"\($0)\"" : $0 }
            return reader.annotate(line, taking: values.count, .converted("backends[].check.expect"))
        default: return reader.common(line)
        }
        reader.annotate(line, taking: 1, .converted("backends[].check"))
    }
}

extension KeepalivedStatement {
    /// The argument as seconds or a count, if it is within Triad's range.
    var quantity: Double? { argument.flatMap { Double($0) }.flatMap { 0...3600 ~= $0 ? $0 : nil } }
}

// HAProxyStickTable: converts the usual uses of stick tables: limits per client (`track-sc` and a test of the counter),
// and `stick on` a client's address, a part of its requests, or a constant.

import Proxy
import NodeConfiguration

struct HAProxyStickTable: Sendable {
    /// The stored counters, each with its period in milliseconds; 0 for one that isn't a rate.
    private(set) var periods: [String: Int] = [:]

    static let remedy =
        "this use of a stick table isn't supported; for sticky sessions use balance: \"hash\" or stickCookie"

    init(_ words: inout ImportWords) {
        for counter in words.readRest().drop(while: { $0 != "store" }).flatMap({ $0.split(separator: ",") }) {
            let fetch = HAProxyFetch(String(counter))
            periods[fetch.name] = HAProxyTime.milliseconds(fetch.argument) ?? 0
        }
    }
}

/// A `track-sc` action.
struct HAProxyTracker {
    /// The sample that identifies a client, such as `src`.
    var key: HAProxyFetch
    var table: String
    /// The counted requests; nil if rules can't express them.
    var match: HAProxyMatch?
}

/// The limit that a test such as `sc_http_req_rate(0) gt 20` enforces.
struct HAProxyLimit: Equatable {
    enum Counter: String {
        case requestRate = "http_req_rate", connectionRate = "conn_rate", connections = "conn_cur"
    }

    let counter: Counter
    /// The highest count that passes.
    let count: Int
    /// The count as a RATE.
    let rate: String
    /// Milliseconds.
    let period: Int
    /// The number in `rate`.
    let events: Int
    /// nil: clients are identified by their address.
    let header: String?
    let match: HAProxyMatch

    init?(_ fetch: HAProxyFetch, _ values: [String], _ context: HAProxyScope) {
        let parts = fetch.name.split(separator: "_", maxSplits: 1).map(String.init)
        guard parts.count == 2, let counter = Counter(rawValue: parts[1]), fetch.converters.isEmpty,
            let tracker = Self.tracker(parts[0], fetch.arguments, context), let match = tracker.match,
            let period = context.tables[tracker.table]?.periods[counter.rawValue],
            period > 0 || counter == .connections,
            values.count == 2, let number = Int(values[1]), (1...1_000_000).contains(number),
            let count = ["gt": number, "ge": number - 1][values[0]], count > 0, tracker.key.converters.isEmpty
        else { return nil }
        switch tracker.key.name {
        case "src" where !context.hasChanged(.source): header = nil
        case "hdr" where counter == .requestRate, "fhdr" where counter == .requestRate:
            guard tracker.key.arguments.count == 1, !context.hasChanged(.field(tracker.key.argument)) else {
                return nil
            }
            header = tracker.key.arguments.first
        default: return nil
        }
        let (events, unit) = Self.rate(count, per: max(period, 1), keepsBurst: counter == .connectionRate)
        guard counter == .connections || (1...1_000_000).contains(events) else { return nil }
        self.counter = counter
        self.count = count
        self.match = match
        rate = "\(events)/\(unit)"
        (self.period, self.events) = (period, events)
    }

    /// - Parameter keepsBurst: the number of events is also the burst, so it should be close to `count`. The rate may
    ///   then be rounded by a tenth.
    private static func rate(_ count: Int, per period: Int, keepsBurst: Bool) -> (events: Int, unit: String) {
        let rates = [(1_000, "s"), (60_000, "m"), (3_600_000, "h")].map { span, unit in
            (events: Double(count * span) / Double(period), unit: unit)
        }
        let close = rates.filter { abs($0.events.rounded() - $0.events) <= (keepsBurst ? $0.events / 10 : 0) }
        let distance = { (events: Double) in max(events / Double(count), Double(count) / events) }
        let best = (keepsBurst ? close.min { distance($0.events) < distance($1.events) } : close.first) ?? rates[2]
        return (Int(best.events.rounded()), best.unit)
    }

    /// - Parameter prefix: `sc`, which has the tracker's number as its first argument, `sc0` to `sc2`, or `src`.
    private static func tracker(_ prefix: String, _ arguments: [String], _ context: HAProxyScope) -> HAProxyTracker? {
        if prefix == "src" {
            let table = arguments.first ?? context.section
            // The test may precede the line that counts.
            let known = context.trackers.sorted { $0.key < $1.key }.first { $0.value.table == table }?.value
            return known ?? HAProxyTracker(key: HAProxyFetch("src"), table: table, match: .all)
        }
        var arguments = arguments[...]
        var tracker = context.trackers[prefix == "sc" ? "sc\(arguments.popFirst() ?? "")" : prefix]
        if let table = arguments.first { tracker?.table = table }
        return tracker
    }

    /// The member of a rule that limits requests.
    var rateLimit: String {
        "rateLimit: " + ImportObject(["rate": rate, "burst": count, "by": header.map { "header:\($0)" }]).json5
    }

    /// The member of `perSource` that limits connections.
    var perSource: (key: String, value: String) {
        counter == .connections ? ("connections", "\(count)") : ("connectionRate", "\"\(rate)\"")
    }
}

extension HAProxyReader {
    /// Converts the `stick` lines of a backend to a balancing algorithm that keeps the same clients together.
    mutating func stick(_ proxy: HAProxyProxy, _ backend: inout ImportDraft.Backend) {
        if proxy.sticks.isEmpty { return }
        guard let how = Self.stick(proxy, &backend) else {
            for line in proxy.sticks { notes.add(line, .notConverted(HAProxyStickTable.remedy)) }
            return
        }
        for line in proxy.sticks { notes.add(line, .differs(how)) }
        if let line = proxy.balanceLine, proxy.balance.name != backend.balance {
            notes.add(line, .differs("a backend with `stick on` gets balance: \"\(backend.balance)\" instead"))
        }
    }

    /// - Returns: how the backend differs from haproxy's; nil if the lines can't be converted.
    private static func stick(_ proxy: HAProxyProxy, _ backend: inout ImportDraft.Backend) -> String? {
        let verbs = Set(proxy.sticks.map { $0.words[1] })
        let samples = Set(proxy.sticks.map { $0.words[2] })
        guard !verbs.isDisjoint(with: ["on", "match"]) else { return nil }
        // The session ID in the hello messages of TLS.
        if samples.allSatisfy({ $0.hasSuffix("payload_lv(43,1)") }) {
            backend.hash(on: "source")
            return "balance: \"hash\" keeps a client on one server by its address, instead of its TLS session ID"
        }
        // Conditions, and tables that several backends share.
        if proxy.sticks.contains(where: { $0.words.count > 3 }) { return nil }
        if verbs.contains("store-response") {
            let cookies = samples.map { HAProxyFetch($0) }
            guard !proxy.isTCP, cookies.allSatisfy({ $0.name.contains("cook") && $0.argument == cookies[0].argument })
            else { return nil }
            backend.stickCookie = ImportDraft.StickCookie(name: "SERVERID")
            return "stickCookie sets its own cookie, SERVERID; clients must return it with the application's cookie"
        }
        guard samples.count == 1, let sample = samples.first, verbs != ["match"] else { return nil }
        if ["dst", "dst_port", "always_true"].contains(sample) || sample.hasPrefix("int(") {
            backend.selectSingleServer()
            return "balance: \"single\" sends all clients to one server, until it fails or you drain it"
        }
        guard let key = HAProxyBalance.balance("hash", sample)?.1, key == "source" || !proxy.isTCP else { return nil }
        backend.hash(on: key)
        return "balance: \"hash\" keeps a client on one server, but returns it there after an outage of that server"
    }
}

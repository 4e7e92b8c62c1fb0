// HAProxyTest: converts one ACL test, such as `path_beg -i /api /v1`, to rule conditions.
//
// A test without an exact equivalent has three approximations. `near` is close enough to select a backend, `above`
// matches a superset, and `below` matches a subset. Access control uses only the last two.

import Proxy
import NodeConfiguration

struct HAProxyTest {
    typealias Conditions = Configuration.Conditions

    /// Alternatives, any of which may match. An empty `Conditions` matches every request.
    var above = [Conditions()]
    var below: [Conditions] = []
    /// If set, the superset also has every request that matches none of these.
    var outside: [Conditions]?
    /// nil if there is no close equivalent.
    var near: [Conditions]?
    /// How `near` differs, or why there is none; nil if all three are exact.
    var difference: String?
    /// How the bounds differ from haproxy's test, for unusual requests only.
    var slip: String?
    /// Other spellings of a request that rules can't tell from it. They get what haproxy gives the normal spelling.
    var leniency: String?
    /// Conditions that haproxy may read differently than the rule does. Requests with such a spelling are denied.
    var fragile: [Conditions] = []
    /// A route with this test can't read the host as a name; see `HAProxyScope.routesByHeader`.
    var needsHostHeader = false
    /// The test may identify or authenticate the client.
    var isAboutClient = true
    /// The test matches requests that lack something: `req.cook_cnt(sid) eq 0`.
    var asksForAbsence = false
    /// The test holds for the requests that don't match its conditions.
    var isInverted = false
    /// The checkpoint that the test stands for. Its result is the one that `HAProxyScope.passesCheckpoint` assumes.
    var checkpoint: HAProxyCheckpoint?
    /// A deny rule matches more paths than this test, because it ignores case and a trailing slash.
    var isWiderInRefusals = false

    /// The result depends on the `bind` line.
    var isOfListener = false

    /// The test holds for every TLS ClientHello, or only for some.
    var isHello = false
    var impliesHello = false

    /// A test that can't be converted.
    init(unknown difference: String, isAboutClient: Bool = true) {
        (self.difference, self.isAboutClient) = (difference, isAboutClient)
    }

    init(_ exact: [Conditions]) { (above, below, near) = (exact, exact, exact) }

    /// A test with the same result for every request.
    init(_ holds: Bool, difference: String? = nil) {
        self.init(holds ? [Conditions()] : [])
        self.difference = difference
    }

    // MARK: reading

    /// - Parameter words: the words inside `{ … }`, or after the name of an `acl`.
    init(_ words: ArraySlice<String>, _ context: HAProxyScope) {
        guard let criterion = words.first else {
            self.init(unknown: "the condition is empty")
            return
        }
        var (fetch, context) = (HAProxyFetch(criterion), context)
        if fetch.name == "var", let expression = context.variables[fetch.arguments.first ?? ""] {
            fetch = HAProxyFetch(([expression] + fetch.converters).joined(separator: ","))
            (context.isResponse, context.readsLastValue) = (false, true)
        } else {
            context.changed.subtract(context.visible)
        }
        var lists: [AddressList] = []
        var (rest, ignoresCase, values) = (words.dropFirst(), false, [String]())
        var method = fetch.method ?? ""
        while let flag = rest.first, flag.hasPrefix("-"), flag.count == 2 {
            rest.removeFirst()
            switch flag {
            // `-i` doesn't apply to the files before it.
            case "-i" where ignoresCase || values.isEmpty || fetch.name == "src": ignoresCase = true
            case "-n": break
            case "-m": method = rest.popFirst() ?? ""
            case "-f":
                let file = rest.popFirst() ?? ""
                if fetch.name == "src", let list = Self.list(file, context.open(file) ?? "") {
                    lists.append(list)
                    continue
                }
                guard let text = context.open(file) else {
                    self.init(unknown: "\(file) can't be read, or is larger than \(HAProxyLines.Limit.size)")
                    return
                }
                let texts = HAProxyMap.texts(text).filter {
                    $0.last?.isWhitespace == false || fetch.findsSpaces(method)
                }
                values += fetch.name == "src" ? HAProxyMap.lines(text) : texts
                continue
            case "--": break
            default:
                self.init(unknown: "rules can't test \(criterion) \(flag)")
                return
            }
            if flag == "--" { break }
        }
        values += rest
        // A test of a text without patterns matches nothing.
        let comparesText = HAProxyFetch.texts.contains(fetch.name) && fetch.converters.isEmpty && method.isEmpty
        if values.isEmpty, lists.isEmpty, words.contains("-f") && method != "found" || comparesText {
            self.init(false)
            return
        }
        var texts = HAProxyTexts(method: method, values, ignoresCase: ignoresCase)
        if let known = Self.dropCaseConverter(&fetch, &texts) {
            self = known
            return
        }
        if fetch.name == "src", fetch.converters.isEmpty, !context.hasChanged(.source) {
            self = Self.source(values, lists) ?? Self(unknown: "rules can't test \(criterion) against a host name")
            return
        }
        self.init(fetch, texts, context, shown: criterion)
        if context.readsLastValue, context.bounds.contains(.below), fetch.argument != "host", !texts.isFound,
            ["hdr", "fhdr", "cook", "urlp", "url_param"].contains(fetch.name)
        {
            below = []
            difference = difference ?? "haproxy reads only one value of \(criterion) here, but rules test all of them"
        }
        asksForAbsence = fetch.name.hasSuffix("_cnt") && texts.compare(0) == true
        isOfListener = ["ssl_fc", "ssl_c_", "dst", "fc_dst"].contains { fetch.name.hasPrefix($0) }
    }

    /// Replaces `lower` or `upper` with `-i`.
    /// - Returns: the whole test, if the patterns are in the other case.
    private static func dropCaseConverter(_ fetch: inout HAProxyFetch, _ texts: inout HAProxyTexts) -> HAProxyTest? {
        // Converters that only select a part of the text keep its case.
        guard let last = fetch.converters.last(where: { !$0.hasPrefix("field(") && $0 != "host_only" }),
            last == "lower" || last == "upper"
        else { return nil }
        fetch.converters.removeAll { $0 == "lower" || $0 == "upper" }
        let fitting = texts.values.filter { value in
            let letters = texts.method == "reg" ? HAProxyRegex.withoutEscapes(value) : value
            return texts.hasFlag || letters == (last == "lower" ? letters.lowercased() : letters.uppercased())
        }
        if texts.method == "reg", fitting != texts.values {
            return Self(unknown: "rules can't apply \(last) before an expression with letters of the other case")
        }
        if fitting.isEmpty, !texts.values.isEmpty { return Self(false) }
        let method = fetch.name == "method" && texts.method.isEmpty ? "str" : texts.method
        texts = HAProxyTexts(method: method, fitting, ignoresCase: true)
        return nil
    }

    /// Why a test can't be converted, as precisely as is known.
    private static func unsupportedReason(_ fetch: HAProxyFetch, _ texts: HAProxyTexts, shown: String) -> String {
        if fetch.name == "src", fetch.converters.isEmpty {
            return "set-src or a PROXY header changes the client's address, and rules can't test this one"
        }
        let isOdd = { (value: String) in [" ", "%", ";", "//", "./"].contains { value.contains($0) } }
        if ["path", "url", "base"].contains(fetch.name), let value = texts.values.first(where: isOdd) {
            return "rules compare decoded and normalized paths, so they can't test the pattern \"\(value.printable)\""
        }
        guard HAProxyFetch.texts.contains(fetch.name), fetch.converters.isEmpty, fetch.arguments.count < 2 else {
            return "rules can't test \(shown)"
        }
        if texts.patterns == nil { return "rules can't test \(shown) with -m \(texts.method)" }
        return "rules can't test \(shown) against \(texts.values.count == 1 ? "this pattern" : "one of these patterns")"
    }

    private init(_ fetch: HAProxyFetch, _ texts: HAProxyTexts, _ context: HAProxyScope, shown: String) {
        if let passes = context.passesCheckpoint, let checkpoint = HAProxyCheckpoint(fetch, texts, context) {
            self.init(checkpoint.holds(ifPassing: passes))
            self.checkpoint = checkpoint
            return
        }
        if let known = Self.state(fetch, texts, context) {
            self = known
            return
        }
        let unknown = HAProxyTest(unknown: Self.unsupportedReason(fetch, texts, shown: shown))
        let isPlain = fetch.converters.isEmpty
        // `hdr(x-a,2)` selects one occurrence. That converts only for Host, which occurs once.
        if let which = fetch.arguments.dropFirst().first, fetch.argument != "host" || !["1", "-1"].contains(which) {
            self = unknown
            return
        }
        switch fetch.name {
        case "ssl_fc_sni" where !context.isTLS, "ssl_fc_alpn" where !context.isTLS: self = Self(false)
        case "ssl_alpn" where context.isTCP, "ssl_fc_alpn" where context.isTCP:
            let isExact = isPlain && ["", "str"].contains(texts.method) && !texts.isFound
            self = isExact ? Self(asking { $0.headers = [.init(name: Self.alpn, texts: texts.values)] }) : unknown
            impliesHello = fetch.name == "ssl_alpn"
        case "ssl_sni", "ssl_fc_sni":
            self = (isPlain ? Self.serverName(texts, context) : nil) ?? unknown
            impliesHello = fetch.name == "ssl_sni"
            if near != nil, !context.isTCP { slip = "HTTP rules match the Host header, not the TLS SNI" }
        case "src": self = unknown
        case _ where context.isTCP: self = HAProxyTest(unknown: "mode tcp can't test \(shown)")
        case _ where context.isResponse: self = HAProxyTest(unknown: "response rules can't test \(shown)")
        case "method" where isPlain && !context.hasChanged(.method): self = Self.method(texts) ?? unknown
        case "hdr" where fetch.argument == "host", "fhdr" where fetch.argument == "host":
            self = context.hasChanged(.host) ? Self(unknown: Self.changed) : Self.host(fetch, texts, context) ?? unknown
        case "hdr_cnt", "fhdr_cnt":
            guard isPlain, token(fetch.argument[...]) != nil, !context.hasChanged(.field(fetch.argument)),
                let isAbsence = texts.compare(0), (1...256).allSatisfy({ texts.compare($0) == !isAbsence })
            else { self = unknown; return }
            self = Self(asking { $0.headers = [.init(name: fetch.argument, texts: [])] })
            isInverted = isAbsence
            noteName(fetch.argument, isException: context.bounds.contains(isAbsence ? .above : .below), context)
        case "hdr", "fhdr", "cook":
            let name = fetch.name == "cook" ? "cookie" : fetch.argument
            if context.hasChanged(.field(name)) { self = Self(unknown: Self.changed); return }
            guard isPlain, token(name[...]) != nil else { self = unknown; return }
            let test =
                fetch.name == "cook"
                ? Self.cookie(fetch.arguments.first ?? "", texts)
                : Self.field(name, texts, isList: fetch.name == "hdr", context)
            self = test ?? unknown
        case "path", "url", "base":
            if context.hasChanged(.path) { self = Self(unknown: Self.changed, isAboutClient: false); return }
            let isDecoded = fetch.converters.allSatisfy { $0 == "url_dec" }
            self = (isDecoded ? Self.path(fetch.name, texts, context) : nil) ?? unknown
            isAboutClient = false
        case "urlp", "url_param":
            if context.hasChanged(.query) { self = Self(unknown: Self.changed); return }
            self = isPlain ? Self.parameter(fetch.arguments.first ?? "", texts, context) ?? unknown : unknown
        default: self = unknown
        }
    }

    /// The conditions of a TCP rule have its SNI as their hosts, and its ALPN protocols as a header of this name.
    static let alpn = "alpn"

    /// The closest test for "any ClientHello" that no client without TLS passes.
    static var webHello: HAProxyTest {
        var test = HAProxyTest(asking { $0.headers = [.init(name: alpn, texts: ["h2", "http/1.1"])] })
        test.above = [Conditions()]
        test.difference =
            "rules can't tell TLS from other protocols, so only clients that offer h2 or http/1.1 (ALPN) match; add rules for the sni or alpn of other TLS clients"
        return test
    }

    private static func source(_ values: [String], _ lists: [AddressList]) -> HAProxyTest? {
        guard let networks = networks(values), !networks.isEmpty || !lists.isEmpty else { return nil }
        return Self(
            (networks.isEmpty ? [] : asking { $0.from = networks })
                + (lists.isEmpty ? [] : asking { $0.fromFiles = lists }))
    }

    /// The address list in a file; nil if Triad would read that text differently, or not at all.
    private static func list(_ file: String, _ text: String) -> AddressList? {
        let isWide = { (line: String) in line.contains(":") && Network(line)?.coversIPv4 == true }
        if HAProxyMap.lines(text).contains(where: isWide) { return nil }
        do {
            var parser = try AddressListParser()
            try parser.read(Array(text.utf8))
            return AddressList(name: file, try parser.finish())
        } catch {
            return nil
        }
    }

    private static let changed =
        "an earlier rule modifies the tested value, but Triad's conditions see the request as the client sent it"

    /// Evaluates a test that doesn't depend on the request; nil for any other.
    private static func state(_ fetch: HAProxyFetch, _ texts: HAProxyTexts, _ context: HAProxyScope) -> HAProxyTest? {
        func compared(to number: Int, _ difference: String? = nil) -> HAProxyTest? {
            texts.compare(number).map { HAProxyTest($0, difference: difference) }
        }
        let name = fetch.name
        if context.acceptsProxy, ["dst", "dst_port", "fc_dst_port"].contains(name) {
            return HAProxyTest(unknown: "rules can't test the destination in a PROXY header", isAboutClient: false)
        }
        switch name {
        case "always_true", "wait_end": return HAProxyTest(true)
        case "always_false": return HAProxyTest(false)
        case "ssl_hello_type":
            var test = compared(to: 1, "rules can't tell TLS from other protocols")
            test?.isHello = texts.compare(1) == true
            test?.slip = "every connection is treated as TLS"
            test?.above = [Conditions()]
            test?.below = []
            return test
        case "proto_http": return context.isTCP ? nil : HAProxyTest(true)
        case "ssl_fc": return fetch.converters.isEmpty ? compared(to: context.isTLS ? 1 : 0) : nil
        // Triad refuses the handshake of a client whose certificate isn't valid.
        case "ssl_c_verify":
            return !fetch.converters.isEmpty ? nil : context.isTLS ? compared(to: 0) : HAProxyTest(false)
        case "ssl_c_used" where fetch.converters.isEmpty:
            if let isUsed = context.hasCertificate { return compared(to: isUsed ? 1 : 0) }
            guard context.writesCertificate, var test = compared(to: 1) else { return nil }
            test.slip = "the header is also removed from requests without a certificate"
            return test
        case "dst_port", "fc_dst_port": return fetch.converters.isEmpty ? compared(to: Int(context.port)) : nil
        case "dst":
            guard let address = context.address, fetch.converters.isEmpty, !texts.isFound else { return nil }
            return networks(texts.values).map { HAProxyTest($0.contains { $0.contains(address) }) }
        case "nbsrv":
            let count = fetch.arguments.first.flatMap { context.serverCounts[$0] } ?? 1
            return compared(to: count, "rules can't test server health; servers are assumed to be up")
        case "srv_is_up": return compared(to: 1, "rules can't test server health; servers are assumed to be up")
        default:
            let isCounter = ["sc_", "sc0_", "sc1_", "sc2_"].contains { name.hasPrefix($0) }
            let isRate = name.hasPrefix("src_") && name != "src_port"
            let loads = [
                "be_conn", "fe_conn", "be_sess_rate", "fe_sess_rate", "fe_req_rate", "queue", "avg_queue", "srv_conn",
            ]
            guard isCounter || isRate || loads.contains(name) else { return nil }
            return compared(
                to: 0,
                loads.contains(name)
                    ? "rules can't test the load; use frontends[].maxConnections and backends[].maxConnections"
                    : "rules can't test request counters; \(HAProxyKnown.limits)")
        }
    }

    /// nil if a value isn't a network.
    private static func networks(_ values: [String]) -> [Network]? {
        let networks = values.compactMap(network)
        guard networks.count == values.count else { return nil }
        return networks + (networks.contains(where: \.coversIPv4) ? [Network(.allOnes, prefix: 0)] : [])
    }

    static func network(_ text: String) -> Network? {
        // This also turns an IPv4-mapped network into IPv4, as Triad sees its clients.
        if let network = Network(text) { return network }
        let parts = text.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        guard let first = parts.first, parts.count < 3, let address = SocketAddress(address: first, port: 0) else {
            return nil
        }
        let longest = address.isIPv6 ? 128 : 32
        guard let last = parts.dropFirst().first else { return Network(address, prefix: longest) }
        // The prefix may also be a netmask: `10.0.0.0/255.0.0.0`.
        let mask = SocketAddress(address: last, port: 0).map { Network.first(of: $0, prefix: 32) }
        let ones = mask.flatMap { mask in
            (0...32).first { Network(SocketAddress.allOnes, prefix: $0).address.host == mask.host }
        }
        guard let prefix = ones ?? Int(last), 0...longest ~= prefix else { return nil }
        return Network(address, prefix: prefix)
    }
}

extension Network {
    /// haproxy compares an IPv4 client with IPv6 networks as `::ffff:a.b.c.d`, so `::/0` matches it.
    fileprivate var coversIPv4: Bool { contains(SocketAddress(high: 0, low: 0xffff_0000_0000, port: 0, isIPv6: true)) }
}

extension SocketAddress {
    fileprivate static let allOnes = SocketAddress(address: "255.255.255.255", port: 0) ?? .unspecified
}

/// A list with one `Conditions` value, set up by `change`.
func asking(_ change: (inout Configuration.Conditions) -> Void) -> [Configuration.Conditions] {
    var conditions = Configuration.Conditions()
    change(&conditions)
    return [conditions]
}

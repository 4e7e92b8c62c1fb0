// Routes: selects a backend (`frontends[].routes`) by host and path or, for TCP connections, by SNI.

package import Proxy

extension Configuration {
    /// Requests for this host and path go to this backend. A route with a list of hosts becomes one of these per host.
    package struct Route: Sendable, Equatable {
        /// In lower case; `*.example.com` matches all subdomains. nil matches any host.
        package var host: String?
        /// A prefix of whole segments. nil: any.
        package var path: String?
        /// The TLS server name, for TCP frontends. Has the same format as `host`.
        package var sni: String?
        /// Index into `backends`. It changes with the file's order.
        package var backend: Int
        package var backendName = ""
        /// Only labels have paths that aren't whole segments.
        package var fit = TextPattern.Fit.segments
        /// The index of its entry in the file's `routes`.
        package var entry = 0

        package static func == (left: Route, right: Route) -> Bool {
            (left.host, left.path, left.sni, left.backendName) == (right.host, right.path, right.sni, right.backendName)
                && left.fit == right.fit
        }

        var rule: RouteRule { RouteRule(host: sni ?? host, path: path, fit: fit, backend: backend) }

        var requests: RequestSet {
            RequestSet(host: sni ?? host, path: path.map { TextPattern($0, fit) } ?? RequestSet.anyPath)
        }

        /// Whether every request that matches `other` also matches this route.
        func covers(_ other: Route) -> Bool { requests.covers(other.requests) }

        /// Whether the text is a lower-case host name, optionally prefixed with `*.`.
        package static func isHost(_ text: String) -> Bool {
            let name = text.hasPrefix("*.") ? text.dropFirst(2) : text[...]
            let isName = name.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "0")...UInt8(ascii: "9"): true
                case UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."): true
                default: false
                }
            }
            return isName && !name.isEmpty && name.utf8.count <= 253 && !name.hasPrefix(".") && !name.hasSuffix(".")
        }

        static let pathBytesMax = 1_024

        /// Whether the text is a valid path prefix (RFC 3986, 3.3).
        package static func isPath(_ text: String) -> Bool {
            let isPath = text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && !"?#\"<>\\^`{|}".utf8.contains($0) }
            return text.hasPrefix("/") && isPath && text.utf8.count <= pathBytesMax
        }
    }
}

/// What a route matches. It finds the routes that cover another without comparing all with all.
private struct RouteKey: Hashable {
    let host: String?
    let path: String?

    /// The keys of all routes that may cover this one.
    var wider: [RouteKey] {
        var hosts = [nil, host]
        var paths = [nil, "/", path]
        if let host {
            for dot in host.utf8.indices where host.utf8[dot] == UInt8(ascii: ".") { hosts.append("*\(host[dot...])") }
        }
        if let path {
            for slash in path.utf8.indices where path.utf8[slash] == UInt8(ascii: "/") {
                paths += [String(path[..<slash]), String(path[...slash])]
            }
        }
        return hosts.flatMap { host in paths.map { RouteKey(host: host, path: $0) } }
    }
}

extension Configuration.Route {
    static let keyTable = KeyTable(
        "frontends[].routes[]",
        "A route sends matching traffic to a backend. It needs `host`, `path` or both. In mode `tcp`, it needs `sni`.",
        Configuration.Route(backend: 0)
    ) {
        Key(
            "host", optional: \.host, Form(.oneOrList("NAME"), digested: { .text($0) }),
            "Matches the requested host, or any host of a list. `*.example.com` matches all subdomains.",
            onChange: .sample)
        Key(
            "path", optional: \.path, Form("PATH", digested: { .text($0) }, read: { $1.routePath($0) }),
            "Matches a path prefix by whole segments: `/v1` matches `/v1` and `/v1/users`, but not `/v10`.",
            onChange: .sample)
        Key(
            "sni", optional: \.sni, Form(.oneOrList("NAME"), digested: { .text($0) }),
            "In mode `tcp`: matches the TLS server name (SNI), with TLS termination or passthrough.", onChange: .sample)
        Key(
            "backend", \.backendName, Form("NAME", digested: { .text($0) }), "The backend for matching traffic.",
            onChange: .sample,
            required: "the name of the route's backend: backend: \"api\"")
    }

    static func digested(_ routes: [Self]) -> DigestValue {
        .composed {
            $0.varint(routes.count)
            $0.digest(.objects(keyTable, routes))
        }
    }
}

extension ConfigurationReader {
    mutating func routes(
        _ setting: Setting?, _ backends: [FileBackend], isTCP: Bool
    ) -> [Configuration.Route] {
        guard let setting else { return [] }
        let example = "a list of routes: routes: [{ host: \"api.example.com\", path: \"/v1\", backend: \"api\" }]"
        guard let elements = setting.elements(example, &report) else { return [] }
        var routes: [Configuration.Route] = []
        var indices: [RouteKey: Int] = [:]
        for (entry, element) in elements.enumerated() {
            let expanded = routesPerHost(element, backends, isTCP: isTCP)
            for var route in expanded {
                route.entry = entry
                let key = RouteKey(host: route.sni ?? route.host, path: route.path)
                let earlier = key.wider.compactMap { indices[$0] }.filter { routes[$0].covers(route) }.min()
                // The hosts of one list may overlap, because they have the same backend.
                if let earlier, routes[earlier].entry != entry {
                    let part = expanded.count > 1 ? " for \(key.host ?? "")" : ""
                    report.add(
                        element,
                        "is unreachable\(part): \(elements[routes[earlier].entry].path) comes first and matches the same requests; "
                            + "put the more specific route first")
                }
                indices[key] = indices[key] ?? routes.count
                routes.append(route)
            }
        }
        if routes.count > Bound.routes {
            report.add(
                setting,
                "\(routes.count) routes, counting each host of a list; at most \(Bound.routes): use wildcards, or several frontends"
            )
            return []
        }
        return routes
    }

    private mutating func routesPerHost(_ element: Setting, _ backends: [FileBackend], isTCP: Bool) -> [Configuration
        .Route]
    {
        let form = Form<[String]>.oneOrMore("NAME") { $1.routeHost($0) }
        let hosts = element.member(isTCP ? "sni" : "host").map { form.read?($0, &self) ?? [] }
        guard let common = route(element, backends, isTCP: isTCP) else { return [] }
        guard let hosts else { return [common] }
        return hosts.map { host in
            var route = common
            if isTCP { route.sni = host } else { route.host = host }
            return route
        }
    }

    /// Reads everything but the hosts.
    private mutating func route(
        _ element: Setting, _ backends: [FileBackend], isTCP: Bool
    ) -> Configuration.Route? {
        let before = report.count
        guard let (found, fields) = object(element, Configuration.Route.keyTable) else { return nil }
        var route = found
        if isTCP {
            for origin in ["host", "path"].compactMap(fields.optional) {
                report.add(
                    origin,
                    "requires mode \"http\"; mode \"tcp\" routes by the TLS server name: "
                        + "sni: \"vpn.example.com\"")
            }
            if fields.optional("sni") == nil, report.count == before {
                report.add(element, "has no sni; add the TLS server name to match: sni: \"vpn.example.com\"")
            }
        } else if let origin = fields.optional("sni") {
            let hosts = KeyValue(origin.value).isList ? "[…]" : origin.shown
            report.add(origin, "requires mode \"tcp\"; mode \"http\" routes by host: host: \(hosts)")
        } else if fields.optional("host") == nil, fields.optional("path") == nil {
            report.add(
                element, "has neither host nor path; add one, or set the frontend's default `backend` instead")
        }
        guard let setting = fields.optional("backend"), let index = backend(setting, backends), report.count == before
        else {
            return nil
        }
        (route.backend, route.backendName) = (index, backends[index].backend.name)
        return route
    }

    mutating func routeHost(_ setting: Setting) -> String? {
        let expected = "a host name, such as \"api.example.com\" or \"*.example.com\""
        guard let text = setting.string(expected, &report) else { return nil }
        let lower = text.lowercased().withoutFinalDot
        if lower.utf8.contains(UInt8(ascii: ":")) {
            let bare = lower.filter { $0 != "[" && $0 != "]" }
            if SocketAddress(address: bare, port: 0) != nil { return "[\(bare)]" }
        }
        guard Configuration.Route.isHost(lower) else {
            let names = lower.split { $0 == "," || $0.isWhitespace }.map(String.init)
            if names.count > 1, names.allSatisfy(Configuration.Route.isHost) {
                let list = names.map { "\"\($0)\"" }.joined(separator: ", ")
                report.add(setting, "\(setting.shown) isn't one host name; write a list: [\(list)]")
                return nil
            }
            let remedy = lower.allSatisfy(\.isASCII) ? "without scheme and port" : "in Punycode (xn--…)"
            report.add(setting, "\(setting.shown) isn't \(expected); write it \(remedy)")
            return nil
        }
        return lower
    }

    mutating func routePath(_ setting: Setting) -> String? {
        guard let text = setting.string("a path prefix, such as \"/v1\"", &report) else { return nil }
        guard Configuration.Route.isPath(text) else {
            report.add(
                setting,
                "\(setting.shown) isn't a path prefix: it must start with \"/\", be URL-encoded, "
                    + "have no query and be at most \(Configuration.Route.pathBytesMax) bytes long")
            return nil
        }
        // Route paths have no wildcards, and real paths don't end a segment with `*`.
        if text.split(separator: "/").contains(where: { $0.last == "*" }) {
            let fixed = text.prefix { $0 != "*" }
            let advice =
                fixed == "/"
                ? "remove path, or write a prefix"
                : "write \"\(fixed.count > 1 && fixed.hasSuffix("/") ? fixed.dropLast() : fixed)\""
            report.add(
                setting,
                "\(setting.shown) matches no request: the path is a prefix, and \"*\" isn't a wildcard here; \(advice)"
            )
            return nil
        }
        return text
    }
}

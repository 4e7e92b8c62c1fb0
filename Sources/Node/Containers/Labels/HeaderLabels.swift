// HeaderLabels: the header changes that the labels of a `headers` middleware ask for. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

struct HeaderLabels {
    /// An empty value removes the header.
    typealias Changes = [(name: String, value: String)]

    /// Each header with the option that gives its value, and the flag that gives it a usual value.
    private static let security: [(header: String, option: String?, flag: (key: String, value: String)?)] = [
        ("X-Frame-Options", "customframeoptionsvalue", ("framedeny", "DENY")),
        ("X-Content-Type-Options", nil, ("contenttypenosniff", "nosniff")),
        ("X-XSS-Protection", "custombrowserxssvalue", ("browserxssfilter", "1; mode=block")),
        ("Content-Security-Policy", "contentsecuritypolicy", nil),
        ("Content-Security-Policy-Report-Only", "contentsecuritypolicyreportonly", nil),
        ("Referrer-Policy", "referrerpolicy", nil), ("Permissions-Policy", "permissionspolicy", nil),
        ("Feature-Policy", "featurepolicy", nil),
    ]

    private let request: Changes
    private var response: Changes
    /// Only for requests over HTTPS.
    private var secureResponse: Changes = []

    init(_ options: inout LabelOptions) throws(LabelError) {
        request = options.all(after: "headers.customrequestheaders.")
        response = options.all(after: "headers.customresponseheaders.")
        for (header, option, flag) in Self.security {
            var value = option.flatMap { options.text("headers.\($0)") }
            if let flag, try options.flag("headers.\(flag.key)") == true { value = value ?? flag.value }
            guard let value else { continue }
            response.removeAll { $0.name.lowercased() == header.lowercased() }
            response.append((header, value))
        }
        let seconds = try options.number("headers.stsseconds", in: 0...Int.max) ?? 0
        let subdomains = try options.flag("headers.stsincludesubdomains") == true ? "; includeSubDomains" : ""
        let preload = try options.flag("headers.stspreload") == true ? "; preload" : ""
        let isDevelopment = try options.flag("headers.isdevelopment") == true
        if seconds > 0, !isDevelopment {
            secureResponse = [("Strict-Transport-Security", "max-age=\(seconds)\(subdomains)\(preload)")]
        }
        if try options.flag("headers.forcestsheader") == true { response += exchange(&secureResponse, with: []) }
        for (name, value) in request + response
        where name.contains("*") || RuleText.Value.allCases.contains(where: { value.contains("{\($0.rawValue)}") }) {
            throw options.error("headers", "\(name) has a wildcard or placeholder of Triad's; set it in a policy")
        }
    }

    var fragments: [FragmentReader.Fragment] {
        let groups: [(changes: Changes, side: String, scheme: String?)] = [
            (request, "Request", nil), (response, "Response", nil),
            (secureResponse, "Response", "https"),
        ]
        return groups.filter { !$0.changes.isEmpty }.map { group in
            { writer in
                if let scheme = group.scheme { writer.field("scheme", scheme) }
                Self.write(group.changes, of: group.side, to: &writer)
            }
        }
    }

    /// The rules for CORS: one answers preflight requests, and the others add to responses.
    static func crossOrigin(_ options: inout LabelOptions) throws(LabelError) -> [FragmentReader.Fragment] {
        let key = "headers.accesscontrol"
        let origins = options.list("\(key)alloworiginlist")
        let maxAge = try options.number("\(key)maxage", in: -1...Int.max) ?? 0
        let varies = try options.flag("headers.addvaryheader") == true
        let preflight: Changes = [
            ("Access-Control-Allow-Headers", options.list("\(key)allowheaders").joined(separator: ",")),
            ("Access-Control-Allow-Methods", options.list("\(key)allowmethods").joined(separator: ",")),
        ].filter { !$0.1.isEmpty }
        let common: Changes = [
            ("Access-Control-Allow-Credentials", try options.flag("\(key)allowcredentials") == true ? "true" : ""),
            ("Access-Control-Expose-Headers", options.list("\(key)exposeheaders").joined(separator: ",")),
        ].filter { !$0.1.isEmpty }
        if origins.isEmpty, maxAge == 0, !varies, preflight.isEmpty, common.isEmpty { return [] }
        // The last matching rule sets the header, and in Traefik the first matching origin does.
        var fragments: [FragmentReader.Fragment] = origins.reversed().map { origin in
            { writer in
                if origin != "*" { writer.object("header") { $0.field("Origin", origin) } }
                write([("Access-Control-Allow-Origin", origin)], of: "Response", to: &writer)
            }
        }
        if !common.isEmpty { fragments.append { write(common, of: "Response", to: &$0) } }
        if varies { fragments.append { $0.object("addResponseHeaders") { $0.field("Vary", "Origin") } } }
        fragments.append { writer in
            writer.field("method", "OPTIONS")
            writer.object("header") {
                for name in ["Origin", "Access-Control-Request-Method"] { $0.field(name, true) }
            }
            writer.field("answer", 200)
            write(preflight + [("Access-Control-Max-Age", "\(maxAge)")], of: "Response", to: &writer)
        }
        return fragments
    }

    /// Writes the keys of a rule.
    /// - Parameter side: `Request` or `Response`.
    static func write(_ changes: Changes, of side: String, to writer: inout JSONWriter) {
        writer.object("set\(side)Headers") {
            for (name, value) in changes where !value.isEmpty { $0.field(name, value) }
        }
        writer.list("remove\(side)Headers", changes.filter(\.value.isEmpty).map(\.name))
    }
}

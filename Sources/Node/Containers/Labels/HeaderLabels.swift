// HeaderLabels: the header changes that the labels of a `headers` middleware ask for. Pure.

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

    let request: Changes
    private(set) var response: Changes
    /// Only for requests over HTTPS.
    private(set) var secureResponse: Changes = []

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
        if seconds > 0 { secureResponse = [("Strict-Transport-Security", "max-age=\(seconds)\(subdomains)\(preload)")] }
        if try options.flag("headers.forcestsheader") == true { response += exchange(&secureResponse, with: []) }
        for (name, value) in request + response
        where name.contains("*") || RuleText.Value.allCases.contains(where: { value.contains("{\($0.rawValue)}") }) {
            throw options.error("headers", "\(name) has a wildcard or placeholder of Triad's; set it in a policy")
        }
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

// URLLabels: the rules of the middlewares that redirect a request or change its path. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

enum URLLabels {
    typealias Fragment = FragmentReader.Fragment

    private static let prefixesMax = 32
    private static let redirectsMax = 128

    static func redirectScheme(_ options: inout LabelOptions) throws(LabelError) -> [Fragment] {
        guard options.text("redirectscheme.scheme") == "https" else {
            throw options.error("redirectscheme.scheme", "must be https")
        }
        let port = try options.number("redirectscheme.port", in: 1...65_535) ?? 443
        return redirects(isPermanent: try options.flag("redirectscheme.permanent") == true) {
            $0.field("scheme", "http")
            $0.field("redirect", port == 443 ? "https://{host}" : "https://{host}:\(port)")
        }
    }

    static func redirectRegex(_ options: inout LabelOptions, hosts: [String]) throws(LabelError) -> [Fragment] {
        let isPermanent = try options.flag("redirectregex.permanent") == true
        var substitution = try substitution("redirectregex", &options)
        var fragments: [Fragment] = []
        for (scheme, host) in hosts.flatMap({ [("http", $0), ("https", $0)] }) {
            let origin = "\(scheme)://\(host)"
            let remainders = try options.checked("redirectregex.regex") {
                try substitution.remainders(after: "\(origin)/")
            }
            // Traefik doesn't redirect a URL to itself.
            var arrivals: [Fragment] = []
            for remainder in remainders {
                if let (paths, parameter) = remainder.arrivals(at: origin) {
                    arrivals.append { writer in
                        writer.field("pathMatches", paths)
                        if !parameter.isEmpty { writer.object("query") { $0.field(parameter, true) } }
                    }
                }
                let target = RuleText(remainder.result).description
                let dropsQuery = substitution.dropsEnd && !target.contains("?")
                fragments += redirects(isPermanent: isPermanent) { [arrivals] writer in
                    writer.field("scheme", scheme)
                    writer.field("host", host)
                    writer.field("pathMatches", remainder.pattern)
                    writer.array("unless") { for keys in arrivals { $0.object(nil, keys) } }
                    writer.field("redirect", dropsQuery ? "\(target)?" : target)
                }
            }
        }
        guard fragments.count <= redirectsMax else {
            throw options.error(
                "redirectregex.regex", "needs more than \(redirectsMax) rules; give the router fewer hosts")
        }
        return fragments
    }

    static func replacePathRegex(_ options: inout LabelOptions) throws(LabelError) -> [Fragment] {
        var substitution = try substitution("replacepathregex", &options)
        return try options.checked("replacepathregex.regex") { try substitution.remainders(after: "/") }.map {
            remainder in
            { writer in
                writer.field("pathMatches", remainder.pattern)
                let path = RuleText(remainder.result).description.replacing("?", with: "%3F")
                writer.field("replacePath", "/\(path.trimmingPrefix("/"))")
                writer.object("setRequestHeaders") { $0.field("X-Replaced-Path", "{path}") }
            }
        }
    }

    static func addPrefix(_ options: inout LabelOptions) throws(LabelError) -> Fragment {
        guard let prefix = options.text("addprefix.prefix") else {
            throw options.error("addprefix.prefix", "is missing or empty")
        }
        return {
            $0.field("path", "/")
            $0.field("replacePath", "/\(prefix.trimmingPrefix("/"))")
        }
    }

    static func stripPrefix(_ options: inout LabelOptions) throws(LabelError) -> [Fragment] {
        let prefixes = try options.required("stripprefix.prefixes")
        guard prefixes.count <= prefixesMax, !prefixes.contains(where: { $0.contains("*") }) else {
            throw options.error("stripprefix.prefixes", "must be at most \(prefixesMax) paths without wildcards")
        }
        options.ignore(["stripprefix.forceslash"])
        let patterns = prefixes.map { $0.hasSuffix("/") ? $0 : "\($0)*" }
        return prefixes.enumerated().map { index, prefix in
            { writer in
                writer.field("path", patterns[index])
                if index > 0 { writer.object("unless") { $0.list("path", Array(patterns.prefix(index))) } }
                writer.field("replacePath", "/")
                writer.object("setRequestHeaders") { $0.field("X-Forwarded-Prefix", prefix) }
            }
        }
    }

    /// Only GET gets a status that lets the client change the method.
    private static func redirects(isPermanent: Bool, _ keys: @escaping Fragment) -> [Fragment] {
        (isPermanent ? [301, 308] : [302, 307]).map { status in
            { writer in
                keys(&writer)
                if status < 307 { writer.field("method", "GET") }
                writer.field("status", status)
            }
        }
    }

    private static func substitution(_ kind: String, _ options: inout LabelOptions) throws(LabelError) -> Substitution {
        let key = "\(kind).regex"
        guard let expression = options.text(key) else { throw options.error(key, "is missing or empty") }
        if ["\\?", "[?", "=", "&", "%"].contains(where: { expression.contains($0) }) {
            throw options.error(key, "can't match a query or a %-escape; use a policy with query or pathMatches")
        }
        let replacement = options.text("\(kind).replacement") ?? ""
        return try options.checked(key) { try Substitution(expression, replacement: replacement) }
    }
}

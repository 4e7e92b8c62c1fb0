// MiddlewareRules: translates the options of one middleware, from labels or from a policy, into rules. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

struct MiddlewareRules {
    typealias Rule = Configuration.RequestRule

    /// Where the middleware is used.
    struct Use {
        let hosts: [String]
        let servesPlainHTTP: Bool
    }

    /// The types that restrict nothing. So a new or misspelt one counts as a guard.
    static let harmlessKinds: Set = [
        "addprefix", "chain", "circuitbreaker", "compress", "contenttype", "errors", "headers", "redirectregex",
        "redirectscheme", "replacepathregex", "retry", "stripprefix",
    ]
    private static let kinds = harmlessKinds.union([
        "basicauth", "buffering", "forwardauth", "ipallowlist", "ratelimit",
    ])

    private let reader: FragmentReader
    private(set) var rules: [Rule] = []
    /// Of a chain.
    private(set) var members: [String] = []
    /// Writes the backend's `compress`.
    private(set) var compression: FragmentReader.Fragment?
    /// The options that have an effect only in Traefik.
    private(set) var omissions: [String] = []

    /// - Parameter login: finds the name of a login service's backend.
    init(_ options: LabelOptions, _ use: Use, _ reader: FragmentReader, login: (LoginAddress) throws -> String)
        throws(LabelError)
    {
        self.reader = reader
        var options = options
        let kinds = options.kinds.sorted()
        guard let kind = kinds.first, kinds.count == 1 else {
            throw LabelError("\(options.prefix): has the types \(kinds.listed); define one middleware for each")
        }
        var fragments: [FragmentReader.Fragment] = []
        switch kind {
        case "addprefix": fragments = [try URLLabels.addPrefix(&options)]
        case "basicauth": rules = try basicAuth(&options)
        case "buffering": try buffering(&options)
        case "chain": members = try options.required("chain.middlewares")
        case "circuitbreaker": omit(kind, &options, "a health check can take a failing container out of service")
        case "compress": try compress(&options)
        // Triad never guesses a content type, and always retries a failed connection.
        case "contenttype", "retry": _ = options.all(after: kind)
        case "errors": omit(kind, &options, "clients get the container's own error pages")
        case "forwardauth": fragments = [try Self.forwardAuth(&options, login)]
        case "headers": fragments = try headers(&options, use)
        case "ipallowlist", "ipwhitelist": fragments = [try Self.allowList(kind, &options)]
        case "ratelimit": fragments = try Self.rateLimit(&options)
        case "redirectregex": fragments = try URLLabels.redirectRegex(&options, hosts: use.hosts)
        case "redirectscheme": fragments = try URLLabels.redirectScheme(&options)
        case "replacepathregex": fragments = try URLLabels.replacePathRegex(&options)
        case "stripprefix": fragments = try URLLabels.stripPrefix(&options)
        default:
            let near = Nearest.match(kind, in: Self.kinds.sorted()).map { "did you mean \($0)?" }
            let remedy = near ?? "write its rules in docker.policies, and use them as NAME@file"
            throw options.error(kind, "Triad has no such middleware; \(remedy)")
        }
        rules += try options.checked(kind) { try fragments.map { try reader.rule($0) } }
        try options.finish()
    }

    private mutating func omit(_ key: String, _ options: inout LabelOptions, _ advice: String) {
        _ = options.all(after: key)
        omissions.append(options.error(key, "is ignored; \(advice)").text)
    }

    // MARK: Guards

    private func basicAuth(_ options: inout LabelOptions) throws(LabelError) -> [Rule] {
        if options.has("basicauth.usersfile") {
            throw options.error("basicauth.usersfile", "labels can't name files; use a policy with `users`")
        }
        let file = UserFile(try options.required("basicauth.users").joined(separator: "\n"))
        guard file.unusableLines.isEmpty, !file.users.isEmpty else {
            throw options.error(
                "basicauth.users",
                "entry \(file.unusableLines.first ?? 1) isn't NAME:HASH from htpasswd; in a compose file, write each $ as $$"
            )
        }
        let realm = options.text("basicauth.realm")
        let removes = try options.flag("basicauth.removeheader")
        return try options.checked("basicauth") {
            var rules = [try reader.rule(users: file.users, realm: realm ?? "traefik")]
            if removes == true { rules.append(try reader.rule { $0.list("removeRequestHeaders", ["Authorization"]) }) }
            return rules
        }
    }

    private static func allowList(_ kind: String, _ options: inout LabelOptions) throws(LabelError)
        -> FragmentReader.Fragment
    {
        let networks = try options.required("\(kind).sourcerange").map(Labels.network)
        let status = try options.number("\(kind).rejectstatuscode", in: 400...599)
        return {
            $0.list("notFrom", networks)
            $0.field("answer", status ?? 403)
        }
    }

    private static func forwardAuth(_ options: inout LabelOptions, _ login: (LoginAddress) throws -> String)
        throws(LabelError) -> FragmentReader.Fragment
    {
        let key = LoginAddress.key
        guard let address = LoginAddress(&options) else {
            throw options.error(key, "must be http://NAME:PORT/PATH, with the name of a container or a backend")
        }
        let backend = try options.checked(key) { try login(address) }
        // The frontend's `trustedProxies` decides whose forwarding headers count, and Triad buffers no response.
        options.ignore(["forwardauth.trustforwardheader", "forwardauth.maxresponsebodysize"])
        let headers = options.list("forwardauth.authresponseheaders")
        return { writer in
            writer.object("forwardAuth") {
                $0.field("backend", backend)
                $0.field("path", address.path)
                $0.list("copyHeaders", headers)
            }
        }
    }

    private static func rateLimit(_ options: inout LabelOptions) throws(LabelError) -> [FragmentReader.Fragment] {
        let average = try options.number("ratelimit.average", in: 0...1_000_000) ?? 0
        let burst = try options.number("ratelimit.burst", in: 0...1_000_000) ?? 1
        let period = try options.duration("ratelimit.period").flatMap { $0 > .zero ? $0 : nil } ?? .seconds(1)
        let header = options.text("ratelimit.sourcecriterion.requestheadername")
        if average == 0 { return [] }
        let perHour = Int(Duration.seconds(3_600 * average) / max(period, .milliseconds(1)))
        if perHour == 0 { throw options.error("ratelimit.average", "must allow at least one request an hour") }
        // In the shortest unit that rounds it down by less than 1%.
        let units = [(name: "s", count: 3_600), (name: "m", count: 60)]
        let unit = units.first { perHour % $0.count * 100 < perHour } ?? (name: "h", count: 1)
        let limit: FragmentReader.Fragment = {
            $0.field("rate", "\(perHour / unit.count)/\(unit.name)")
            $0.field("burst", max(burst, 1))
            if let header { $0.field("by", "header:\(header)") }
        }
        return [{ $0.object("rateLimit", limit) }]
    }

    /// Triad streams bodies, so only the limit of a request's size remains.
    private mutating func buffering(_ options: inout LabelOptions) throws(LabelError) {
        options.ignore(["memrequestbodybytes", "memresponsebodybytes", "retryexpression"].map { "buffering.\($0)" })
        if try options.number("buffering.maxresponsebodybytes", in: 0...Int.max) ?? 0 > 0 {
            omit("buffering.maxresponsebodybytes", &options, "responses may have any size")
        }
        let key = "buffering.maxrequestbodybytes"
        if let bytes = try options.number(key, in: 0...Int.max), bytes > 0, bytes < reader.requestBodyBytesMax {
            throw options.error(
                key,
                "labels can't limit uploads; set limits.requestBody to at most \"\(bytes)B\", or remove this option"
            )
        }
    }

    // MARK: Changes

    private mutating func headers(_ options: inout LabelOptions, _ use: Use) throws(LabelError) -> [FragmentReader
        .Fragment]
    {
        // Traefik 3 ignores these options too.
        for key in ["headers.sslredirect", "headers.ssltemporaryredirect"] {
            if try options.flag(key) == true, use.servesPlainHTTP { omit(key, &options, "use redirectscheme") }
        }
        options.ignore(["headers.sslhost", "headers.sslforcehost"])
        // The frontend's `trustedProxies` decides whose forwarding headers count.
        options.ignore(["headers.hostsproxyheaders"])
        _ = options.all(after: "headers.sslproxyheaders.")
        let allowed = options.list("headers.allowedhosts").map { $0.lowercased() }
        if !allowed.isEmpty, let host = use.hosts.first(where: { !allowed.contains($0) }) {
            throw options.error("headers.allowedhosts", "lacks \(host); add it, or remove it from the router's rule")
        }
        return try HeaderLabels(&options).fragments + HeaderLabels.crossOrigin(&options)
    }

    private mutating func compress(_ options: inout LabelOptions) throws(LabelError) {
        let lists = [
            ("encodings", options.list("compress.encodings")), ("types", options.list("compress.includedcontenttypes")),
        ]
        let bytes = try options.number("compress.minresponsebodybytes", in: 0...Int.max)
        options.ignore(["compress.defaultencoding"])
        let excluded = options.list("compress.excludedcontenttypes")
        if try options.flag("compress") == false { return }
        // Triad compresses neither media nor gRPC, and doesn't delay events.
        let unaffected = ["text/event-stream", "application/grpc", "image/", "audio/", "video/"]
        guard excluded.allSatisfy({ unaffected.contains(where: $0.hasPrefix) }) else {
            return omit("compress", &options, "use includedcontenttypes instead of excludedcontenttypes")
        }
        compression = { writer in
            writer.object("compress") { writer in
                for (key, values) in lists where !values.isEmpty { writer.list(key, values) }
                if let bytes { writer.field("minSize", "\(bytes)B") }
            }
        }
    }
}

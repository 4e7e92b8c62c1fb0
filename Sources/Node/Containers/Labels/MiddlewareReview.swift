// MiddlewareReview: what becomes of a middleware of Traefik's own configuration as a policy. Pure. It neither follows a
// chain nor looks for a login service, because those depend on the containers.

package import NodeConfiguration

package struct MiddlewareReview {
    /// Why routers that use it would answer 503.
    package private(set) var refusal: String?
    package private(set) var mayGuard = true
    package private(set) var omissions: [String] = []
    package private(set) var redirectsToHTTPS = false

    /// - Parameter values: as in labels, after the middleware's name.
    package init(name: String, options values: [String: String], file: Configuration) {
        let options = LabelOptions(prefix: name, values)
        mayGuard = options.mayGuard
        do {
            let use = MiddlewareRules.Use(hosts: [], servesPlainHTTP: false)
            omissions = try MiddlewareRules(options, use, FragmentReader(for: file)) { _ in "login" }.omissions
            redirectsToHTTPS = options.kinds == ["redirectscheme"]
        } catch { refusal = error.text }
    }
}

extension LabelOptions {
    /// Whether the middleware with these options may restrict access.
    var mayGuard: Bool { !kinds.isSubset(of: MiddlewareRules.harmlessKinds) || has("headers.allowedhosts") }
}

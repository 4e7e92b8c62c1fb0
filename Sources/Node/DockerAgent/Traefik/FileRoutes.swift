// FileRoutes: the routes that an operator has written in place of Traefik's routers. The policies of `docker` apply only
// to containers, so these routes need rules of their own.

import NodeSupport

struct FileRoutes {
    private static let guardKeys = ["answer", "users", "forwardAuth", "rateLimit"]

    let file: JSONValue
    let frontend: JSONValue

    /// Whether a request reaches a backend of the file without any guard. It doesn't compare guards with Traefik's.
    /// - Parameter host: nil for any.
    func isOpen(for host: String?) -> Bool {
        let rules = frontend["rules"].elements.filter { Self.applies($0, to: host) }
        if rules.contains(where: Self.isGuard) { return false }
        let routes = frontend["routes"].elements.filter { Self.applies($0, to: host) }
        let names = (rules + (routes.isEmpty ? [frontend] : routes)).compactMap { $0["backend"].text }
        return file["backends"].elements.contains { backend in
            let isGuarded = backend["rules"].elements.contains { Self.applies($0, to: host) && Self.isGuard($0) }
            return names.contains(backend["name"].text ?? "") && !isGuarded
        }
    }

    private static func isGuard(_ rule: JSONValue) -> Bool { guardKeys.contains { !rule[$0].isMissing } }

    private static func applies(_ entry: JSONValue, to host: String?) -> Bool {
        let patterns = ([entry["host"]] + entry["host"].elements).compactMap { $0.text?.lowercased() }
        guard let host, !patterns.isEmpty else { return true }
        return patterns.contains { $0.hasPrefix("*.") ? host.hasSuffix($0.dropFirst()) : $0 == host }
    }
}

// RequestSet: the requests for a host and a path. Two such sets are disjoint or nested in each of these parts, so routes
// and rules can be compared without trying requests. Pure.

package import Proxy

package struct RequestSet: Equatable, Sendable {
    package static let anyPath = TextPattern("/", .beginning)

    /// A name or `*.NAME`; nil for any.
    package var host: String?
    /// A whole path or a prefix.
    package var path: TextPattern

    package init(host: String? = nil, path: TextPattern = anyPath) {
        self.host = host
        self.path = path
    }

    package var hosts: TextPattern { TextPattern(host: host) }

    package func covers(_ other: RequestSet) -> Bool { hosts.covers(other.hosts) && path.covers(other.path) }

    package func overlaps(_ other: RequestSet) -> Bool { hosts.overlaps(other.hosts) && path.overlaps(other.path) }

    /// nil if no request is in both.
    package func intersection(_ other: RequestSet) -> RequestSet? {
        guard overlaps(other) else { return nil }
        return RequestSet(
            host: hosts.covers(other.hosts) ? other.host : host, path: path.covers(other.path) ? other.path : path)
    }
}

extension Configuration.Conditions {
    /// Beyond this many pairs of host and path, `possibleRequests` has one set for each host.
    private static let pairsMax = 1_024

    /// Sets that include all requests which meet the conditions.
    package var possibleRequests: [RequestSet] {
        let names: [String?] = hosts.isEmpty ? [nil] : hosts
        var patterns = plainPaths ?? [RequestSet.anyPath]
        if names.count > 1, names.count * patterns.count > Self.pairsMax { patterns = [RequestSet.anyPath] }
        return names.flatMap { host in patterns.map { RequestSet(host: host, path: $0) } }
    }

    /// Whether all these requests meet the conditions. Any condition besides host and path may fail.
    package func hold(for requests: RequestSet) -> Bool {
        var others = self
        others.hosts = []
        if let plainPaths {
            guard plainPaths.contains(where: { $0.covers(requests.path) }) else { return false }
            others.paths = []
            others.exactPaths = []
        }
        return others.isEmpty && (hosts.isEmpty || hosts.contains { TextPattern(host: $0).covers(requests.hosts) })
    }

    /// nil unless there is one condition on the path's beginning or whole text, which needs no decoding.
    private var plainPaths: [TextPattern]? {
        let arePlain = (paths + exactPaths).allSatisfy { $0.hasPrefix("/") && !$0.contains("%") }
        guard arePlain, paths.isEmpty != exactPaths.isEmpty else { return nil }
        return paths.map(Self.pathPattern) + exactPaths.map { TextPattern(RequestPath.normalized($0)) }
    }
}

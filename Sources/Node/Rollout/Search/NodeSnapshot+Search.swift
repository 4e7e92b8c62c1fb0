// NodeSnapshot+Search: searches the requests that this node's workers and its journal have kept. It copies and formats
// thousands of records, so the control thread must not call it.

package import NodeAdminAPI
import NodeConfiguration
import NodeStorage
import NodeSupport
import Proxy

extension NodeSnapshot {
    /// This node's own requests.
    package func result(of search: RequestSearch) throws(PeerRequestError) -> SearchResult {
        guard configuration.log.keepsRequests else { throw PeerRequestError(description: RequestSearch.turnedOff) }
        if let dimension = search.top, search.filter.isCounted {
            return counted(dimension, failedOnly: search.filter.isFailedOnly)
        }
        let cursor = search.cursors[id].flatMap { RequestCursor($0) }
        let recent = inspectors.dataPlane.recentRequests(after: cursor)
        var requests = recent.requests.map { ListedRequest($0, node: id) }
        var wanted = search
        if cursor != nil {
            wanted.filter.sinceMs = nil
        } else {
            let known = Set(recent.requests.map { FailureArchive.key(of: $0, on: id) })
            requests += archived { $0.origin == id && !known.contains($0.key) }
            requests += inspectors.dataPlane.waitingRequests().map { ListedRequest($0, node: id) }
        }
        var result = result(of: wanted, in: requests)
        result.lost = cursor == nil ? 0 : recent.lost
        result.cursor = recent.cursor.description
        result.uptimeMs = uptime.wholeMilliseconds
        return result
    }

    /// By node, this node's copies of the failed requests of all nodes but the given ones.
    func copies(for search: RequestSearch, except answered: Set<String>) -> [String: SearchResult] {
        let hasNoUse = !search.cursors.isEmpty || search.top != nil && search.filter.isCounted
        let origins = hasNoUse ? [] : Set(failedRequests.records.map(\.origin)).subtracting(answered)
        return Dictionary(
            uniqueKeysWithValues: origins.map { origin in
                (origin, result(of: search, in: archived { $0.origin == origin }))
            })
    }

    private func archived(where isWanted: (Journal.Record) -> Bool) -> [ListedRequest] {
        let archive = FailureArchive(configuration, node: id, keys: documentKeys)
        let expiryMs = wallMs - configuration.log.requestLifetimeMs
        return failedRequests.records.filter { $0.atMs >= expiryMs && isWanted($0) }.compactMap(archive.request)
    }

    private func counted(_ dimension: TopDimension, failedOnly: Bool) -> SearchResult {
        let busiest = inspectors.dataPlane.busiest(dimension)
        let entries =
            failedOnly ? busiest.entries.filter { $0.failed > 0 }.sorted { $0.failed > $1.failed } : busiest.entries
        return SearchResult(top: Array(entries.prefix(SearchResult.Limit.topEntries)), total: busiest.total)
    }

    private func result(of search: RequestSearch, in requests: [ListedRequest]) -> SearchResult {
        let matches = search.filter.matches(in: requests, nowMs: wallMs).sorted { $0.timeMs < $1.timeMs }
        if let dimension = search.top { return Self.ranked(matches, by: dimension) }
        var kept = [SearchResult.Request?](repeating: nil, count: matches.count)
        var bytes = 0
        for index in RequestSite.priorities(matches.map(\.site)).prefix(search.limit)
        where bytes < SearchResult.Limit.bytes {
            let request = matches[index]
            let json = request.json
            bytes += json.utf8.count
            kept[index] = SearchResult.Request(timeMs: Int(request.timeMs), site: request.site, json: json)
        }
        let listed = kept.compactMap(\.self)
        return SearchResult(requests: listed, omitted: matches.count - listed.count)
    }

    private static func ranked(_ requests: [ListedRequest], by dimension: TopDimension) -> SearchResult {
        let groups = Dictionary(grouping: requests) { request in
            switch dimension {
            case .client: request.client?.host ?? ""
            case .path: PathIDs.folded(request.host + request.path)
            case .host: request.host
            case .agent: request.agent
            }
        }
        let entries = groups.map { value, requests in
            var entry = TopEntry(value: value)
            entry.requests = requests.count
            entry.failed = requests.count(where: \.isFailed)
            entry.totalMs = requests.reduce(0) { $0 + $1.totalMs }
            entry.maxMs = requests.map(\.totalMs).max() ?? 0
            return entry
        }
        let busiest = entries.sorted { ($1.requests, $0.value) < ($0.requests, $1.value) }
        return SearchResult(top: Array(busiest.prefix(SearchResult.Limit.topEntries)), total: requests.count)
    }
}

extension RequestSearch.Filter {
    fileprivate func matches(in requests: [ListedRequest], nowMs: Int64) -> [ListedRequest] {
        let network = client.flatMap { Network($0) }
        let name = host?.hostName
        // An operator may paste a whole link, whose secret the records lack.
        let prefixes = path.map { [$0, PathSecrets.shortened($0)] }
        let statuses = statuses
        return requests.filter { request in
            if isFailedOnly, !request.isFailed { return false }
            if let slowMs, request.totalMs < slowMs { return false }
            if let sinceMs, request.endMs < nowMs - Int64(sinceMs) { return false }
            if let untilMs, request.timeMs > nowMs - Int64(untilMs) { return false }
            if let statuses, !statuses.contains(request.status) { return false }
            if let network, request.client.map(network.contains) != true { return false }
            if let backend, request.backend != backend { return false }
            if let name, request.host != name { return false }
            if let prefixes, !prefixes.contains(where: request.path.hasPrefix) { return false }
            if let id, request.id.lowercased() != id.lowercased() { return false }
            return true
        }
    }
}

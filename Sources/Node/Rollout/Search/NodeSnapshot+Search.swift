// NodeSnapshot+Search: searches the requests that this node's workers have kept. It copies and formats thousands of
// records, so the control thread must not call it.

package import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    package func result(of search: RequestSearch) throws(PeerRequestError) -> SearchResult {
        guard configuration.log.keepsRequests else { throw PeerRequestError(description: RequestSearch.turnedOff) }
        guard let dimension = search.top else { return list(search) }
        let busiest = inspectors.dataPlane.busiest(dimension)
        return SearchResult(top: Array(busiest.entries.prefix(SearchResult.Limit.topEntries)), total: busiest.total)
    }

    private func list(_ search: RequestSearch) -> SearchResult {
        let cursor = search.cursors[id].flatMap { RequestCursor($0) }
        let recent = inspectors.dataPlane.recentRequests(after: cursor)
        var filter = search.filter
        if cursor != nil { filter.sinceMs = nil }
        let matches = filter.matches(in: recent.requests, nowMs: wallMs)
        let sites = matches.map {
            RequestSite(backend: $0.backend ?? "", host: $0.host.hostName, isFailure: $0.isFailed)
        }

        var kept = [SearchResult.Request?](repeating: nil, count: matches.count)
        var bytes = 0
        for index in RequestSite.priorities(sites).prefix(search.limit) where bytes < SearchResult.Limit.bytes {
            let json = json(of: matches[index])
            bytes += json.utf8.count
            kept[index] = SearchResult.Request(timeMs: Int(matches[index].timeMs), site: sites[index], json: json)
        }
        let requests = kept.compactMap(\.self)
        return SearchResult(
            requests: requests, omitted: matches.count - requests.count, lost: cursor == nil ? 0 : recent.lost,
            cursor: recent.cursor.description, uptimeMs: uptime.wholeMilliseconds)
    }

    /// The record's own object, with two more fields.
    private func json(of request: RecordedRequest) -> String {
        var more = JSONWriter()
        more.field("node", id)
        more.field("causeText", request.cause?.explanation(server: request.server))
        return "\(request.json.dropLast()),\(String(decoding: more.bytes, as: UTF8.self))}"
    }
}

extension RequestSearch.Filter {
    fileprivate func matches(in requests: [RecordedRequest], nowMs: Int64) -> [RecordedRequest] {
        let network = client.flatMap { Network($0) }
        let name = host?.hostName
        return requests.filter { request in
            let endMs = request.timeMs + Int64(request.totalMs)
            if isFailedOnly, !request.isFailed { return false }
            if let slowMs, request.totalMs < slowMs { return false }
            if let sinceMs, endMs < nowMs - Int64(sinceMs) { return false }
            if let network, !network.contains(request.client) { return false }
            if let backend, request.backend != backend { return false }
            if let name, request.host.hostName != name { return false }
            if let path, !request.path.hasPrefix(path) { return false }
            if let id, request.id.lowercased() != id.lowercased() { return false }
            return true
        }
    }
}

extension String {
    /// The value of a Host header in lower case, without its port, brackets or final dot.
    fileprivate var hostName: String {
        let name = hasPrefix("[") ? dropFirst().prefix { $0 != "]" } : prefix { $0 != ":" }
        return (name.hasSuffix(".") ? name.dropLast() : name).lowercased()
    }
}

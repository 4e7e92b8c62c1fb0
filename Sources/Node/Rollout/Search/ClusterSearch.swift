// ClusterSearch: collects the nodes' results of one search, and merges them into the response to `POST /admin/requests`.
// Pure.

package import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy

package struct ClusterSearch: Sendable {
    /// A search without `since` mentions the nodes that have started within this time.
    private static let recentStartMs = 3_600_000

    private var search: RequestSearch
    private let nodes: [String]
    private var results: [String: SearchResult] = [:]
    /// By node, why it has no result.
    private var missing: [String: String] = [:]
    /// By node without a result, the asking node's copies of its failed requests.
    private var copies: [String: SearchResult] = [:]
    /// Why the filter can't match. That is no error, because scripts rely on an empty list.
    private var warning: String?

    package init(_ search: RequestSearch, nodes: [String]) {
        self.search = search
        self.nodes = nodes.sorted()
    }

    package var awaited: [String] { nodes.filter { results[$0] == nil && missing[$0] == nil } }

    package mutating func record(_ result: PeerResult, from node: String) {
        switch result {
        case .success(.found(let found)): results[node] = found
        case .success: missing[node] = "its response is malformed"
        case .failure(let error): missing[node] = error.description
        }
    }

    /// The response with the copies that the asking node has. The control thread must not call it.
    package func response(on node: NodeSnapshot) -> StatusResponse {
        var whole = self
        whole.copies = node.copies(for: search, except: Set(results.keys))
        let backends = node.configuration.backends.map(\.name)
        // A backend that was removed may still have requests.
        let hasMatches = [results, whole.copies].joined().contains { !$0.value.requests.isEmpty || $0.value.total > 0 }
        if let backend = search.filter.backend, !backends.contains(backend), !hasMatches, search.cursors.isEmpty {
            let known = backends.isEmpty ? "" : "; the backends are \(backends.listed(atMost: 10))"
            whole.warning = "there is no backend \(backend.printable)\(known)"
        }
        return whole.response()
    }

    /// May have megabytes.
    func response() -> StatusResponse {
        let reasons = missing.sorted { $0.key < $1.key }
        var found = nodes.compactMap { results[$0] }
        if found.isEmpty { return .admin(503, reasons.map { "\($0): \($1)" }.joined(separator: "; ")) }
        found.append(contentsOf: copies.sorted { $0.key < $1.key }.map(\.value))
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", true)
            if let warning { writer.field("warning", warning) }
            if search.top == nil { writeList(found, to: &writer) } else { writeTop(found, to: &writer) }
            writer.array("nodes") { writer in for node in results.keys.sorted() { writer.element(node) } }
            writer.array("missing") { writer in
                for (node, reason) in reasons {
                    writer.object { writer in
                        writer.field("node", node)
                        writer.field("text", reason)
                        writer.field("hasCopies", copies[node] != nil)
                    }
                }
            }
        }
        return StatusResponse(200, type: "application/json", body: writer.bytes + [10])
    }

    /// Gives the row of a connection the fields of a request, because scripts expect them in every row. It happens here,
    /// so that it also covers the rows of journals and of nodes with another version.
    private static func withAllFields(_ json: String) -> String {
        // Quotes within values are escaped, so these texts can only be names.
        func has(_ name: String) -> Bool { json.utf8.firstRange(of: "\"\(name)\":".utf8) != nil }
        guard !has("method"), has("ms") else { return json }
        let host = has("host") ? "" : #","host":null"#
        let timed = json.replacing(#""ms":{"#, with: #""ms":{"head":0,"response":null,"#, maxReplacements: 1)
        let line = #""method":"","target":"","version":"","requestId":"","status":0"#
        return #"\#(timed.dropLast()),\#(line)\#(host),"userAgent":null,"referer":null}"#
    }

    private func writeList(_ found: [SearchResult], to writer: inout JSONWriter) {
        let requests = found.flatMap(\.requests).sorted { $0.timeMs < $1.timeMs }
        let kept = RequestSite.priorities(requests.map(\.site)).prefix(search.limit).sorted()
        writer.array("requests") { writer in
            for index in kept { writer.element(json: Self.withAllFields(requests[index].json)) }
        }
        let omitted: Int = found.reduce(requests.count -| kept.count) { $0 +| $1.omitted }
        let lost: Int = found.reduce(0) { $0 +| $1.lost }
        writer.field("omitted", omitted)
        writer.field("lost", lost)
        writer.array("notes") { writer in
            let hasFoundID = search.filter.id != nil && !requests.isEmpty
            let starts: [String] = nodes.compactMap { node in
                guard let ms = results[node]?.uptimeMs, ms < search.filter.sinceMs ?? Self.recentStartMs else {
                    return nil
                }
                return "\(node) started \(StatusText.age(ms)) ago"
            }
            if hasFoundID || starts.isEmpty { return }
            let whose = starts.count == 1 ? "Its" : "Their"
            writer.element("\(starts.listed). \(whose) older requests are listed only if they failed.")
        }
        // A missing node keeps its cursor.
        var next = search
        for (node, result) in results { next.cursors[node] = result.cursor }
        next.writeCursors(to: &writer)
    }

    private func writeTop(_ found: [SearchResult], to writer: inout JSONWriter) {
        var sums: [String: TopEntry] = [:]
        for entry in found.flatMap(\.top) where entry.requests > 0 {
            var sum = sums[entry.value] ?? TopEntry(value: entry.value)
            sum.requests = sum.requests +| entry.requests
            sum.failed = sum.failed +| entry.failed
            sum.totalMs = sum.totalMs +| entry.totalMs
            sum.maxMs = max(sum.maxMs, entry.maxMs)
            sums[entry.value] = sum
        }
        let total: Int = found.reduce(0) { $0 +| $1.total }
        let count: (TopEntry) -> Int = search.filter.isFailedOnly ? \.failed : \.requests
        let busiest = sums.values.sorted { (count($1), $0.value) < (count($0), $1.value) }
        writer.array("top") { writer in
            for entry in busiest.prefix(search.limit) {
                writer.object { writer in
                    writer.field("value", entry.value)
                    writer.field("requests", entry.requests)
                    // An estimate can exceed the total.
                    writer.field("share", Double(entry.requests) / Double(max(total, entry.requests)), decimals: 4)
                    writer.field("failures", entry.failed)
                    writer.field("meanMs", entry.totalMs / entry.requests)
                    writer.field("maxMs", entry.maxMs)
                }
            }
        }
        writer.field("total", total)
        writer.field("seconds", search.filter.isCounted ? TopList.minutes *| 60 : nil)
        writer.array("notes") { writer in
            if search.filter.isCounted { return }
            writer.element("this ranks the \(StatusText.count(total, "kept request")) that match, not all traffic")
        }
    }
}

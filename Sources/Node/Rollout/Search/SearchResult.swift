// SearchResult: what one node has found for `triad requests`, and its encoding for the node that asked. Pure.

import Gossip
import NodeAdminAPI
import Proxy

package struct SearchResult: Sendable, Equatable {
    enum Limit {
        /// The JSON of all requests together.
        static let bytes = 4 << 20
        static let textBytes = 64 << 10
        static let topEntries = 1_024
    }

    struct Request: Sendable, Equatable {
        /// The start, in milliseconds since 1970.
        var timeMs: Int
        var site: RequestSite
        /// The object that the operator gets.
        var json: String
    }

    var requests: [Request] = []
    /// Matching requests beyond the limits.
    var omitted = 0
    /// Requests since the search's cursor that are no longer kept.
    var lost = 0
    var cursor = ""
    var top: [TopEntry] = []
    /// All requests in the period of `top`.
    var total = 0
    /// The node has no requests from before its start.
    var uptimeMs = Int.max
}

extension SearchResult {
    func write(to writer: inout ByteWriter) {
        writer.list(requests) { writer, request in
            writer.varint(request.timeMs)
            writer.string(request.site.backend)
            writer.string(request.site.host)
            writer.flag(request.site.isFailure)
            writer.string(request.json)
        }
        writer.varint(omitted)
        writer.varint(lost)
        writer.string(cursor)
        writer.list(top) { writer, entry in
            writer.string(entry.value)
            for number in [entry.requests, entry.failed, entry.totalMs, entry.maxMs] { writer.varint(number) }
        }
        writer.varint(total)
        writer.varint(uptimeMs)
    }

    init(from reader: inout ByteReader) {
        requests = reader.list(limit: RequestSearch.limitMax) { reader in
            let timeMs = Int(clamping: reader.varint())
            let backend = reader.string(limit: Limit.textBytes)
            let host = reader.string(limit: Limit.textBytes)
            let site = RequestSite(backend: backend, host: host, isFailure: reader.flag())
            return Request(timeMs: timeMs, site: site, json: reader.string(limit: Limit.textBytes))
        }
        omitted = Int(clamping: reader.varint())
        lost = Int(clamping: reader.varint())
        cursor = reader.string(limit: Limit.textBytes)
        top = reader.list(limit: Limit.topEntries) { reader in
            var entry = TopEntry(value: reader.string(limit: Limit.textBytes))
            entry.requests = Int(clamping: reader.varint())
            entry.failed = Int(clamping: reader.varint())
            entry.totalMs = Int(clamping: reader.varint())
            entry.maxMs = Int(clamping: reader.varint())
            return entry
        }
        total = Int(clamping: reader.varint())
        uptimeMs = Int(clamping: reader.varint())
    }
}

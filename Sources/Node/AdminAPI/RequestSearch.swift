// RequestSearch: the body of `POST /admin/requests`: which recent requests to list, or what to rank them by. Nodes pass it
// on to each other in the same JSON.

import NodeConfiguration
package import NodeSupport
package import Proxy

package struct RequestSearch: Sendable, Equatable {
    package static let verb = "requests"
    package static let limitMax = 5_000
    package static let turnedOff =
        "recent requests aren't kept, because log.requests is false; remove that key to keep them"
    private static let milliseconds = 0...(1 << 50)

    /// A request must meet all conditions.
    package struct Filter: Sendable, Equatable {
        package var isFailedOnly = false
        package var slowMs: Int?
        /// The longest time since the request ended. Each node measures it with its own clock.
        package var sinceMs: Int?
        /// The shortest time since the request began.
        package var untilMs: Int?
        /// A status such as `502`, or a class such as `5xx`.
        package var status: String?
        package var host: String?
        /// A prefix.
        package var path: String?
        /// An address or a network.
        package var client: String?
        package var backend: String?
        package var id: String?

        /// nil if `status` is missing or invalid.
        package var statuses: ClosedRange<Int>? {
            guard let text = status?.lowercased(), text.utf8.count == 3 else { return nil }
            let isClass = text.hasSuffix("xx")
            guard let first = Int(isClass ? "\(text.prefix(1))00" : text), 100...999 ~= first else { return nil }
            return first...(isClass ? first + 99 : first)
        }

        /// The workers count all requests and all failures. Other filters can only rank the kept requests.
        package var isCounted: Bool { self == Filter(isFailedOnly: isFailedOnly) }
    }

    package var filter = Filter()
    /// nil lists requests.
    package var top: TopDimension?
    package var limit: Int
    /// By node, where the previous response ended. A cursor replaces `sinceMs` on its node.
    package var cursors: [String: String] = [:]

    package init(top: TopDimension? = nil) {
        self.top = top
        limit = top == nil ? 100 : 20
    }

    init(_ fields: inout AdminFields) throws(AdminRequest.ParseError) {
        let dimension = try fields.text("top")
        self.init(top: dimension.flatMap(TopDimension.init(rawValue:)))
        if dimension != nil, top == nil {
            let known = TopDimension.allCases.map(\.rawValue).joined(separator: ", ")
            throw .init(text: "\"top\" must be one of \(known)")
        }
        limit = try fields.integer("limit", in: 1...Self.limitMax) ?? limit
        filter.isFailedOnly = try fields.flag("failed")
        filter.slowMs = try fields.integer("slowMs", in: Self.milliseconds)
        filter.sinceMs = try fields.integer("sinceMs", in: Self.milliseconds)
        filter.untilMs = try fields.integer("untilMs", in: Self.milliseconds)
        filter.status = try fields.textOrNumber("status")
        filter.host = try fields.text("host")
        filter.path = try fields.text("path")
        filter.client = try fields.text("client")
        filter.backend = try fields.text("backend")
        filter.id = try fields.text("id")
        for element in try fields.list("cursors") {
            guard let node = element["node"].text, let cursor = element["cursor"].text, RequestCursor(cursor) != nil
            else {
                throw .init(text: "\"cursors\" must be the list from an earlier response")
            }
            cursors[node] = cursor
        }
        try validate()
    }

    /// Refuses a condition that can never match or would be ignored, because the result would mislead.
    package func validate() throws(AdminRequest.ParseError) {
        if top != nil, !cursors.isEmpty { throw .init(text: "a top list can't continue; remove the cursors") }
        if filter.status != nil, filter.statuses == nil {
            throw .init(text: "the status must be a number such as 502, or a class such as 5xx")
        }
        if let host = filter.host, host.contains(where: { $0 == "/" || $0 == "*" }) {
            throw .init(text: "the host must be a whole name without a scheme or path, such as shop.example.com")
        }
        if let client = filter.client, Network(client) == nil {
            throw .init(text: "the client must be an address or a network, such as 192.0.2.7 or 2001:db8::/64")
        }
        if let path = filter.path, !path.hasPrefix("/") || path.contains("?") {
            throw .init(text: "the path must begin with / and have no query, such as /checkout")
        }
    }

    func write(to writer: inout JSONWriter) {
        writer.field("top", top?.rawValue)
        writer.field("limit", limit)
        writer.field("failed", filter.isFailedOnly)
        writer.field("slowMs", filter.slowMs)
        writer.field("sinceMs", filter.sinceMs)
        if let untilMs = filter.untilMs { writer.field("untilMs", untilMs) }
        if let status = filter.status { writer.field("status", status) }
        writer.field("host", filter.host)
        writer.field("path", filter.path)
        writer.field("client", filter.client)
        writer.field("backend", filter.backend)
        writer.field("id", filter.id)
        writeCursors(to: &writer)
    }

    package func writeCursors(to writer: inout JSONWriter) {
        writer.array("cursors") { writer in
            for node in cursors.keys.sorted() {
                writer.object { writer in
                    writer.field("node", node)
                    writer.field("cursor", cursors[node])
                }
            }
        }
    }
}

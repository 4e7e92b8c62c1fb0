// ListedRequest: a request as a search sees it, whether a worker still has it or only the journal of failed requests. Pure.

import Gossip
import NodeSupport
import Proxy

struct ListedRequest: Sendable {
    private enum Source: Sendable {
        /// Formatting is expensive, so it waits until the request is selected.
        case worker(RecordedRequest, node: String)
        case journal(json: String)
    }

    private static let textBytesMax = 32 << 10

    /// The start, in milliseconds since 1970.
    let timeMs: Int64
    let totalMs: Int
    /// 0: none.
    let status: Int
    let isFailed: Bool
    let client: SocketAddress?
    /// In lower case, without a port.
    let host: String
    let path: String
    let agent: String
    let backend: String
    let id: String
    private let source: Source

    init(_ request: RecordedRequest, node: String) {
        timeMs = request.timeMs
        totalMs = request.totalMs
        status = request.status ?? 0
        isFailed = request.isFailed
        client = request.client
        host = request.host.hostName
        path = request.path
        agent = request.agent
        backend = request.backend ?? ""
        id = request.id
        source = .worker(request, node: node)
    }

    var endMs: Int64 { timeMs +| Int64(clamping: totalMs) }
    var site: RequestSite { RequestSite(backend: backend, host: host, isFailure: isFailed) }

    /// The object that the operator gets: the access log's fields, and some more.
    var json: String {
        switch source {
        case .journal(let json): return json
        case .worker(let request, let node):
            var more = JSONWriter()
            more.field("node", node)
            more.field("causeText", request.causeText)
            if request.isConnection, !host.isEmpty { more.field("host", host) }
            if request.serial == nil { more.field("waiting", true) }
            return "\(request.json.dropLast()),\(String(decoding: more.bytes, as: UTF8.self))}"
        }
    }

    /// The stored form of a failed request. Later versions may append to it.
    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 1_024)
        writer.varint(totalMs)
        writer.varint(status)
        for text in [client?.host ?? "", host, path, agent, backend, id, json] { writer.string(text) }
        return writer.bytes
    }

    init?(_ bytes: [UInt8], timeMs: Int64) {
        var reader = ByteReader(bytes)
        self.timeMs = timeMs
        isFailed = true
        totalMs = reader.count(limit: Int(clamping: Int32.max))
        status = reader.count(limit: Int(clamping: UInt16.max))
        client = SocketAddress(address: reader.string(limit: Self.textBytesMax), port: 0)
        host = reader.string(limit: Self.textBytesMax)
        path = reader.string(limit: Self.textBytesMax)
        agent = reader.string(limit: Self.textBytesMax)
        backend = reader.string(limit: Self.textBytesMax)
        id = reader.string(limit: Self.textBytesMax)
        source = .journal(json: reader.string(limit: Self.textBytesMax))
        if reader.failed { return nil }
    }
}

extension String {
    /// The value of a Host header in lower case, without its port, brackets or final dot.
    var hostName: String {
        let name = hasPrefix("[") ? dropFirst().prefix { $0 != "]" } : prefix { $0 != ":" }
        return (name.hasSuffix(".") ? name.dropLast() : name).lowercased()
    }
}

// ClientRequest: builds the HTTP/1.1 requests that Triad itself sends, such as health checks and API calls. Pure.

/// Fields with a nil value are omitted, and nothing is escaped. The default method is POST with a body, and else GET.
public func clientRequest(
    method: String? = nil, _ target: String, host: String, _ fields: [(String, String?)] = [], body: [UInt8]? = nil,
    type: String? = nil, closes: Bool = true
) -> [UInt8] {
    let content = body.map { [("Content-Type", type), ("Content-Length", "\($0.count)")] } ?? []
    let all: [(String, String?)] = [("Host", host)] + fields + content + [("Connection", closes ? "close" : nil)]
    let lines = all.compactMap { name, value in value.map { "\(name): \($0)\r\n" } }.joined()
    return Array("\(method ?? (body == nil ? "GET" : "POST")) \(target) HTTP/1.1\r\n\(lines)\r\n".utf8) + (body ?? [])
}

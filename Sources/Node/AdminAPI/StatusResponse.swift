// StatusResponse: a response of the status port, and the ticket of a request that waits for one.

package import NodeConfiguration
import NodeSupport

/// Names an admin request that waits for its answer.
package struct AdminTicket: Hashable, Sendable {
    package let slot: Int
    package let generation: UInt32
    /// The limits of the request's token; nil for the admin token.
    package let scope: TokenScope?
    /// Empty if it is unknown.
    package let author: String

    package init(slot: Int, generation: UInt32, scope: TokenScope? = nil, author: String = "") {
        self.slot = slot
        self.generation = generation
        self.scope = scope
        self.author = author
    }
}

package struct StatusResponse: Sendable, Equatable {
    package var status: Int
    var type = "text/plain; charset=utf-8"
    var fields: [String] = []
    package var body: [UInt8]

    package init(_ status: Int, _ text: String, fields: [String] = []) {
        self.status = status
        self.fields = fields
        body = Array("\(text)\n".utf8)
    }

    package init(_ status: Int, type: String, body: [UInt8], fields: [String] = []) {
        self.status = status
        self.type = type
        self.fields = fields
        self.body = body
    }

    /// The response to an admin request: `{"ok": …, "text": …}`.
    package static func admin(_ status: Int, _ text: String, fields: [String] = []) -> StatusResponse {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", status < 300)
            writer.field("text", text)
        }
        return StatusResponse(status, type: "application/json", body: writer.bytes + [10], fields: fields)
    }

    /// The bytes before the body.
    /// - Parameter length: false leaves Content-Length out: the body goes on until the connection closes.
    package func head(keepsAlive: Bool, length: Bool = true, isSealed: Bool = false) -> [UInt8] {
        var head = "HTTP/1.1 \(status) \(Self.phrase(status))\r\n"
        head += "Content-Type: \(isSealed ? BodySeal.mediaType : type)\r\n"
        if length { head += "Content-Length: \(isSealed ? BodySeal.sealedLength(of: body.count) : body.count)\r\n" }
        if isSealed { head += BodySeal.fieldLine + "\r\n" }
        head += "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"
        for field in fields { head += field + "\r\n" }
        head += keepsAlive ? "\r\n" : "Connection: close\r\n\r\n"
        return Array(head.utf8)
    }

    private static func phrase(_ status: Int) -> String {
        switch status {
        case 200: "OK"
        case 202: "Accepted"
        case 400: "Bad Request"
        case 401: "Unauthorized"
        case 403: "Forbidden"
        case 404: "Not Found"
        case 405: "Method Not Allowed"
        case 409: "Conflict"
        case 411: "Length Required"
        case 408: "Request Timeout"
        case 413: "Content Too Large"
        case 417: "Expectation Failed"
        case 421: "Misdirected Request"
        case 424: "Failed Dependency"
        case 431: "Request Header Fields Too Large"
        case 501: "Not Implemented"
        case 503: "Service Unavailable"
        case 504: "Gateway Timeout"
        case 505: "HTTP Version Not Supported"
        default: status < 400 ? "OK" : "Error"
        }
    }
}

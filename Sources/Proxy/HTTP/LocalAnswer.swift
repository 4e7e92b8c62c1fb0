// LocalAnswer: the responses that the proxy generates itself: for invalid requests, server failures and rules.
// The body is a little JSON, or HTML for browsers, and reveals nothing about servers. A frontend's error pages replace
// both. A worker writes the texts into pooled buffers once, when it gets its settings, and copies them from there.

enum LocalAnswer: Int, CaseIterable {
    case badRequest, requestTimeout, contentTooLarge, targetTooLong, misdirected, tooManyRequests, fieldsTooLarge
    case notImplemented, badGateway, noServer, gatewayTimeout, versionNotSupported
    /// Has no body. Also the response to OPTIONS with Max-Forwards: 0.
    case ok
    // Only rules generate these.
    case noContent, movedPermanently, found, seeOther, temporaryRedirect, permanentRedirect
    case unauthorized, forbidden, notFound, methodNotAllowed, gone, legalReasons, serverError

    /// The response with this status; nil if there is none.
    init?(status: Int) {
        guard let answer = Self.allCases.first(where: { $0.status == status }) else { return nil }
        self = answer
    }

    init(_ refusal: Refusal) {
        switch refusal.status {
        case 413: self = .contentTooLarge
        case 414: self = .targetTooLong
        case 421: self = .misdirected
        case 431: self = .fieldsTooLarge
        case 500: self = .serverError
        case 501: self = .notImplemented
        case 505: self = .versionNotSupported
        default: self = .badRequest
        }
    }

    var status: Int {
        switch self {
        case .badRequest: 400
        case .requestTimeout: 408
        case .contentTooLarge: 413
        case .targetTooLong: 414
        case .misdirected: 421
        case .tooManyRequests: 429
        case .fieldsTooLarge: 431
        case .notImplemented: 501
        case .badGateway: 502
        case .noServer: 503
        case .gatewayTimeout: 504
        case .versionNotSupported: 505
        case .ok: 200
        case .noContent: 204
        case .movedPermanently: 301
        case .found: 302
        case .seeOther: 303
        case .temporaryRedirect: 307
        case .permanentRedirect: 308
        case .unauthorized: 401
        case .forbidden: 403
        case .notFound: 404
        case .methodNotAllowed: 405
        case .gone: 410
        case .legalReasons: 451
        case .serverError: 500
        }
    }

    private var reason: String {
        switch self {
        case .badRequest: "Bad Request"
        case .requestTimeout: "Request Timeout"
        case .contentTooLarge: "Content Too Large"
        case .targetTooLong: "URI Too Long"
        case .misdirected: "Misdirected Request"
        case .tooManyRequests: "Too Many Requests"
        case .fieldsTooLarge: "Request Header Fields Too Large"
        case .notImplemented: "Not Implemented"
        case .badGateway: "Bad Gateway"
        case .noServer: "Service Unavailable"
        case .gatewayTimeout: "Gateway Timeout"
        case .versionNotSupported: "HTTP Version Not Supported"
        case .ok: "OK"
        case .noContent: "No Content"
        case .movedPermanently: "Moved Permanently"
        case .found: "Found"
        case .seeOther: "See Other"
        case .temporaryRedirect: "Temporary Redirect"
        case .permanentRedirect: "Permanent Redirect"
        case .unauthorized: "Unauthorized"
        case .forbidden: "Forbidden"
        case .notFound: "Not Found"
        case .methodNotAllowed: "Method Not Allowed"
        case .gone: "Gone"
        case .legalReasons: "Unavailable For Legal Reasons"
        case .serverError: "Internal Server Error"
        }
    }

    private var explanation: String {
        switch self {
        case .badRequest: "The request is malformed."
        case .requestTimeout: "The request took too long to arrive."
        case .contentTooLarge: "The request's body is too large."
        case .targetTooLong: "The request's target is too long."
        case .misdirected: "An HTTPS resource was requested over a connection without TLS."
        case .tooManyRequests: "Too many requests came from your address. Try again in a moment."
        case .fieldsTooLarge: "The request has too many or too long header fields."
        case .notImplemented: "The request's method or transfer coding is not supported."
        case .badGateway: "No server gave a valid response. Try again."
        case .noServer: "No server is available now. Try again in a moment."
        case .gatewayTimeout: "No server responded in time. Try again."
        case .versionNotSupported: "The request's HTTP version is not supported."
        case .ok, .noContent: ""
        case .movedPermanently, .found, .seeOther, .temporaryRedirect, .permanentRedirect:
            "The requested resource is at another URL."
        case .unauthorized: "A user name and password are required."
        case .forbidden: "Access to this resource is denied."
        case .notFound: "The requested resource was not found."
        case .methodNotAllowed: "This method isn't allowed here."
        case .gone: "The requested resource is no longer available."
        case .legalReasons: "This resource is unavailable for legal reasons."
        case .serverError: "Something went wrong."
        }
    }

    private var json: String { #"{"status":\#(status),"error":"\#(reason)","message":"\#(explanation)"# + Self.jsonEnd }

    // The request ID is inserted before these ends.
    private static let jsonEnd = "\"}\n"
    private static let htmlEnd = "</small></p>\n</html>\n"

    private var html: String {
        """
        <!doctype html>
        <html lang="en">
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width">
        <title>\(status) \(reason)</title>
        <style>body { font: 1.1em sans-serif; max-width: 32em; margin: 15vh auto; padding: 0 1em }</style>
        <h1>\(reason)</h1>
        <p>\(explanation)</p>
        <p><small>\(status)\(Self.htmlEnd)
        """
    }

    /// The response has Retry-After. Browsers and crawlers retry by themselves if they are told when.
    var invitesRetry: Bool { self == .noServer || self == .tooManyRequests }

    /// The index of this response in a frontend's texts.
    @inline(__always) func textIndex(html: Bool) -> Int { 2 * rawValue + (html ? 1 : 0) }

    private var statusLine: String { "HTTP/1.1 \(status) \(reason)\r\n" }

    /// The place of the request ID in the built-in `texts`; nil unless this is an error.
    func idPlace(html isHTML: Bool, bodyBytes: Int) -> AnswerText.IDPlace? {
        guard status >= 400 else { return nil }
        let lengthStart = "\(statusLine)Content-Length: ".utf8.count
        return AnswerText.IDPlace(
            lengthStart: lengthStart, lengthEnd: lengthStart + String(bodyBytes).utf8.count,
            bodyOffset: bodyBytes - (isHTML ? Self.htmlEnd : Self.jsonEnd).utf8.count, isHTML: isHTML)
    }

    /// Returns the head, up to where `Date` and `Connection` follow, and the body.
    func texts(html isHTML: Bool, _ page: ErrorPage?) -> (head: ContiguousArray<UInt8>, body: [UInt8]) {
        let isEmpty = self == .ok && page == nil || self == .noContent
        let own = isEmpty ? "" : isHTML ? html : json
        let body = page?.body ?? Array(own.utf8)
        let type = page?.contentType ?? (isHTML ? "text/html; charset=utf-8" : "application/json")
        var head = statusLine
        // RFC 9110, 8.6.
        if self != .noContent { head += "Content-Length: \(body.count)\r\n" }
        if !isEmpty { head += "Content-Type: \(type)\r\n" }
        if status >= 400 { head += "Cache-Control: no-store\r\n" }
        return (ContiguousArray(head.utf8), body)
    }
}

/// A local response and its cause. An error response can't be made without one.
struct LocalResponse {
    let answer: LocalAnswer
    let cause: ErrorCause?

    private init(_ answer: LocalAnswer, _ cause: ErrorCause?) {
        self.answer = answer
        self.cause = cause
    }

    static var ok: Self { Self(.ok, nil) }

    static func error(_ answer: LocalAnswer, _ cause: ErrorCause) -> Self { Self(answer, cause) }

    /// The response of a published site that has no file for a request. Like a server's 404, it is no error of Triad.
    static func ofSite(_ answer: LocalAnswer) -> Self { Self(answer, nil) }

    /// The response or redirect that a rule specifies.
    static func ruled(_ answer: LocalAnswer) -> Self { Self(answer, answer.status >= 400 ? .denied : nil) }
}

/// A custom body for a response that the proxy generates: a frontend's error page, or a rule's body.
public struct ErrorPage: Sendable, Equatable {
    public var status: Int
    /// The value of Content-Type.
    public var contentType: String
    /// At most `ProxyLimits.pageBytesMax`.
    public var body: [UInt8]

    public init(status: Int, contentType: String, body: [UInt8]) {
        self.status = status
        self.contentType = contentType
        self.body = body
    }

    /// The statuses that the data plane responds with, and that a page can replace.
    public static var statuses: [Int] { LocalAnswer.allCases.map(\.status).filter { $0 >= 400 }.sorted() }
}

/// The buffer ranges of a generated response.
struct AnswerText: BitwiseCopyable {
    var head = BufferRange()
    var body = BufferRange()
    /// nil unless this is a built-in error page.
    var idPlace: IDPlace?
    /// Replaces `body` if that is too large for a buffer: an index into `TextStore.pages`, and the page's length.
    var page: (number: Int32, count: Int32)?

    /// - Parameter texts: the result of `LocalAnswer.texts`.
    init(_ texts: (head: ContiguousArray<UInt8>, body: [UInt8]), _ store: inout TextStore, _ pool: borrowing BufferPool)
    {
        head = store.store(texts.head, pool)
        if texts.body.count <= pool.smallBytes - ProxyLimits.errorPageRoom {
            body = store.store(ContiguousArray(texts.body), pool)
        } else {
            page = (store.store(page: texts.body), Int32(texts.body.count))
        }
    }

    init(head: BufferRange, body: BufferRange) {
        self.head = head
        self.body = body
    }

    /// Where a page shows the request ID, which has no byte that could end a JSON string or begin an HTML tag.
    struct IDPlace: BitwiseCopyable {
        /// The offsets of Content-Length's value in the head, and of the ID's label in the body.
        let lengthStart, lengthEnd, bodyOffset: Int
        let isHTML: Bool

        var label: StaticString { isHTML ? "<br>Request ID: " : "\",\"requestId\":\"" }
    }

    func bodyBytes(id: RequestID) -> Int {
        guard let idPlace, id.count > 0 else { return body.count }
        return body.count + idPlace.label.utf8CodeUnitCount + id.count
    }

    func writeHead(id: RequestID, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        guard let idPlace else { return writer.append(pool, head) }
        writer.append(pool, head, 0..<idPlace.lengthStart)
        writer.append(pool, number: bodyBytes(id: id))
        writer.append(pool, head, idPlace.lengthEnd..<head.count)
    }

    func writeBody(id: RequestID, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        guard let idPlace, id.count > 0 else { return writer.append(pool, body) }
        writer.append(pool, body, 0..<idPlace.bodyOffset)
        writer.append(pool, idPlace.label)
        // Writing whole words would need spare room in the buffer.
        for position in 0..<id.count { writer.append(pool, byte: id[position]) }
        writer.append(pool, body, idPlace.bodyOffset..<body.count)
    }
}

/// Builds the generated responses of all frontends.
struct AnswerWriter {
    private(set) var texts: ContiguousArray<AnswerText> = []
    private var written: [(pages: [ErrorPage], first: Int)] = []

    /// Adds the responses for a set of error pages, and returns the index of the first in `texts`.
    mutating func add(_ pages: [ErrorPage], _ store: inout TextStore, _ pool: borrowing BufferPool) -> Int {
        if let known = written.first(where: { $0.pages == pages }) { return known.first }
        let first = texts.count
        for answer in LocalAnswer.allCases {
            let page = pages.first { $0.status == answer.status }
            for html in [false, true] {
                // A custom page replaces both the JSON and the HTML body.
                if html, page != nil, let last = texts.last {
                    texts.append(last)
                    continue
                }
                let text = answer.texts(html: html, page)
                var stored = AnswerText(text, &store, pool)
                if page == nil { stored.idPlace = answer.idPlace(html: html, bodyBytes: text.body.count) }
                texts.append(stored)
            }
        }
        written.append((pages, first))
        return first
    }
}

// Refusal: why an HTTP message isn't forwarded, with one case for each rule that it can violate. Pure.
//
// An invalid request gets the rule's status, and an invalid response is replaced by 502. Clients aren't told which rule
// was violated. The node's log and status name it, because the operator has to find the sender.

enum Refusal: UInt8, Error, CaseIterable {
    // Lines, in requests and responses.
    case bareLineFeed, fieldLine, headEnd, fieldCount, headSize
    // The request line.
    case method, methodLength, connect, target, targetForm, targetLength, authority, version, versionNumber
    // The status line.
    case statusLine
    // Fields.
    case hostCount, hostValue, connectionOptions, maxForwards, secureTarget
    // Rules.
    case pathReadings, credentialsCount, ruleHeaders
    // Framing.
    case lengthValue, lengthSize, lengthCount, lengthAndCoding, codingCount, codingVersion, codingLayers, codingName
    case traceBody, bodySize
    case chunkSize, chunkLine, chunkExtension, chunkEnd, trailerLine, trailerSize, trailerName
    // Exchanges.
    case interimCount, protocolSwitch, webSocketAccept

    /// The HTTP status that the client gets.
    var status: Int {
        switch self {
        case .lengthSize, .bodySize: 413
        case .targetLength: 414
        case .secureTarget: 421
        case .fieldCount, .headSize: 431
        case .ruleHeaders: 500
        case .methodLength, .connect, .codingLayers: 501
        case .versionNumber: 505
        default: 400
        }
    }

    /// The cause of a request that violates the rule.
    var cause: ErrorCause {
        switch self {
        case .lengthSize, .bodySize, .targetLength, .fieldCount, .headSize: .requestTooLarge
        case .ruleHeaders: .ruleLimit
        default: .invalidRequest
        }
    }

    /// The log text, with the RFC section where there is one.
    var text: String {
        switch self {
        case .bareLineFeed:
            "line endings are mixed, with a bare LF before Content-Length, Transfer-Encoding or the empty line (RFC 9112, 2.2)"
        case .fieldLine:
            "a header line is malformed: no name, a space before the colon, a folded line or a control character (RFC 9112, 5)"
        case .headEnd: "the headers don't end with an empty line (RFC 9112, 2.1)"
        case .fieldCount: "more header lines than limits.headers allows"
        case .headSize: "the headers are larger than limits.requestHead allows"
        case .method: "the first line doesn't begin with a method and a space (RFC 9112, 3)"
        case .methodLength: "the method is longer than \(RequestHead.methodBytesMax) bytes"
        case .connect: "CONNECT is only for forward proxies"
        case .target:
            "the request target contains an invalid character, such as a space or a control character (RFC 9112, 3.2)"
        case .targetForm: "the request target is neither a path nor an http:// URL (RFC 9112, 3.2)"
        case .targetLength: "the first line is longer than limits.requestHead allows"
        case .authority: "the host in the target is malformed (RFC 9110, 4.2)"
        case .version: "the first line doesn't end with HTTP/1.0 or HTTP/1.1 (RFC 9112, 2.3)"
        case .versionNumber: "the HTTP version isn't 1.x"
        case .statusLine: "the first line isn't an HTTP/1 status line (RFC 9112, 4)"
        case .hostCount: "there is no Host header, or more than one (RFC 9112, 3.2)"
        case .hostValue: "the Host header is neither a host name nor an address (RFC 9112, 3.2)"
        case .connectionOptions: "Connection has more than \(FieldTable.nominationsMax) options"
        case .maxForwards: "Max-Forwards isn't a number, or appears twice (RFC 9110, 7.6.2)"
        case .secureTarget: "the target begins with https://, but the connection has no TLS (RFC 9110, 7.4)"
        case .pathReadings:
            "the path is ambiguous and could bypass a route or rule that matches paths (cluster/docs/paths.md)"
        case .credentialsCount: "there is more than one Authorization header, and a rule requires a password"
        case .ruleHeaders: "the response headers of the matching rules take more than three quarters of limits.buffer"
        case .lengthValue: "Content-Length isn't a number (RFC 9110, 8.6)"
        case .lengthSize: "Content-Length doesn't fit into 63 bits"
        case .lengthCount: "there is more than one Content-Length (RFC 9112, 6.3)"
        case .lengthAndCoding: "there are both Content-Length and Transfer-Encoding (RFC 9112, 6.1)"
        case .codingCount: "there is more than one Transfer-Encoding (RFC 9112, 6.1)"
        case .codingVersion: "Transfer-Encoding in HTTP/1.0 (RFC 9112, 6.1)"
        case .codingLayers: "Transfer-Encoding lists other codings besides chunked"
        case .codingName: "Transfer-Encoding doesn't end with chunked (RFC 9112, 6.3)"
        case .traceBody: "TRACE with a body (RFC 9110, 9.3.8)"
        case .bodySize: "the body is larger than limits.requestBody allows"
        case .chunkSize: "a chunk's size isn't a hexadecimal number, or is too large (RFC 9112, 7.1)"
        case .chunkLine: "a chunk's first line doesn't end with CR LF (RFC 9112, 7.1)"
        case .chunkExtension: "a chunk's extension is malformed, or there are too many (RFC 9112, 7.1.1)"
        case .chunkEnd: "no CR LF follows a chunk's data: its size is wrong (RFC 9112, 7.1)"
        case .trailerLine: "a trailer line is malformed (RFC 9112, 7.1.2)"
        case .trailerSize: "the trailers are longer than limits.requestHead allows"
        case .trailerName:
            "a trailer has a field that is only allowed as a header, such as Content-Length or Host (RFC 9110, 6.5.1)"
        case .interimCount: "more than \(ProxyLimits.interimsMax) interim responses (1xx)"
        case .protocolSwitch: "the server switched to a protocol that the client didn't ask for"
        case .webSocketAccept:
            "the WebSocket response lacks Upgrade, Connection or the right Sec-WebSocket-Accept (RFC 6455, 4.1)"
        }
    }
}

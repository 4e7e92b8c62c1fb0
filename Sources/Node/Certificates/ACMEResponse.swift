// ACMEResponse: parses the responses of an ACME CA (RFC 8555). Pure, except that it reads the wall clock.
//
// Responses are untrusted input: an invalid number or date is treated as absent.

import NodeHTTPClient
import NodeSupport
import Proxy

/// An error returned by the CA, or a failure to reach it.
struct ACMEError: Error, Equatable, CustomStringConvertible {
    var description: String
    /// The last component of the problem type (RFC 8555, 6.7), such as `rateLimited`.
    var kind = ""
    /// The minimum delay before a retry, from Retry-After.
    var retryAfter: Duration?
    /// The error is transient: the order stays valid and can be resumed.
    var isPassing = false

    /// Another node has become the leader and continues the order, or this one continues it with new settings.
    static let overtaken = ACMEError(
        description: "another node continues the order", kind: "overtaken", isPassing: true)
}

struct ACMEResponse {
    /// The Location header: the URL of the resource that was created or found.
    let url: String?
    let body: [UInt8]
    let json: JSONValue
    let retryAfter: Duration?
    /// The URL of the next page of a list.
    let next: String?

    init(_ answer: HTTPAnswer) {
        (url, body) = (answer.field("location"), answer.body)
        json = JSONValue(JSON5.parse(answer.body).value)
        retryAfter = Self.parseRetryAfter(answer)
        // <https://…>;rel="index", <https://…>; rel="next"
        next = answer.field("link")?.split(separator: "<").first { $0.contains("rel=\"next\"") }.map {
            String($0.prefix { $0 != ">" })
        }
    }

    /// Parses Retry-After, which is seconds or a date (RFC 9110, 10.2.3). Capped at 30 days.
    static func parseRetryAfter(_ answer: HTTPAnswer) -> Duration? {
        guard let text = answer.field("retry-after") else { return nil }
        let asked = UInt32(text).map { Duration.seconds($0) }
        let date = WallTime.ms(http: text).map { Duration.milliseconds(max(0, $0 -| System.wallMilliseconds())) }
        return (asked ?? date).map { min($0, .seconds(30 * 86_400)) }
    }

    /// Parses an error response (RFC 7807).
    static func problem(_ answer: HTTPAnswer, at url: String) -> ACMEError {
        let json = JSONValue(JSON5.parse(answer.body).value)
        let kind = json["type"].text?.split(separator: ":").last.map(String.init) ?? ""
        return ACMEError(
            description: text(json) ?? "\(url) returned status \(answer.status)", kind: kind,
            retryAfter: parseRetryAfter(answer),
            isPassing: answer.status >= 500)
    }

    private static let detailBytesMax = 300

    /// The type and details of a problem document; nil if it has neither.
    static func text(_ problem: JSONValue) -> String? {
        let details = [[problem], problem["subproblems"].elements].joined().compactMap { $0["detail"].text }
        let text = details.joined(separator: "; ")
        let kind = problem["type"].text.map { "\($0.split(separator: ":").last ?? ""): " } ?? ""
        return text.isEmpty && kind.isEmpty ? nil : String("\(kind)\(text)".printable.cut(toBytes: detailBytesMax))
    }

    /// The CA's suggested renewal window (RFC 9773, 4.2), in Unix milliseconds; nil if it is absent or invalid.
    var window: ClosedRange<Int64>? {
        func time(_ name: String) -> Int64? { json["suggestedWindow"][name].text.flatMap { WallTime.ms($0) } }
        guard let start = time("start"), let end = time("end"), start <= end else { return nil }
        return start...end
    }
}

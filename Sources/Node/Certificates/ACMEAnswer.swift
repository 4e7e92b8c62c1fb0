// ACMEAnswer: what an authority says (RFC 8555), read. Pure but for the time of day.
//
// Authorities are trusted with certificates, not with this process: a number or date that makes no sense counts as not said.

import Proxy
import NodeBase

/// What an authority refuses, or why it can't be asked.
struct ACMEProblem: Error, Equatable, CustomStringConvertible {
    var description: String
    /// The last word of the problem's type (RFC 8555, 6.7): `rateLimited`.
    var kind = ""
    /// Asking again sooner is in vain.
    var retryAfter: Duration?
    /// It says nothing against the order, which can go on later.
    var isPassing = false

    /// Another node leads, and does the rest.
    static let overtaken = ACMEProblem(
        description: "another node continues the order", kind: "overtaken", isPassing: true)
}

struct ACMEAnswer {
    /// Of what was made, or where it is now.
    let url: String?
    let body: [UInt8]
    let json: JSONValue
    let retryAfter: Duration?
    /// Where a long list goes on.
    let next: String?

    init(_ answer: HTTPAnswer) {
        (url, body) = (answer.field("location"), answer.body)
        json = JSONValue(JSON5.parse(answer.body).value)
        retryAfter = Self.patience(answer)
        // <https://…>;rel="index", <https://…>; rel="next"
        next = answer.field("link")?.split(separator: "<").first { $0.contains("rel=\"next\"") }.map {
            String($0.prefix { $0 != ">" })
        }
    }

    /// Seconds, or a date (RFC 9110, 10.2.3); at most 30 days.
    private static func patience(_ answer: HTTPAnswer) -> Duration? {
        guard let text = answer.field("retry-after") else { return nil }
        let asked = UInt32(text).map { Duration.seconds($0) }
        let date = WallTime.ms(http: text).map { Duration.milliseconds(max(0, $0 -| System.wallMilliseconds())) }
        return (asked ?? date).map { min($0, .seconds(30 * 86_400)) }
    }

    /// What the authority says is wrong, in its own words (RFC 7807).
    static func problem(_ answer: HTTPAnswer, at url: String) -> ACMEProblem {
        let json = JSONValue(JSON5.parse(answer.body).value)
        let kind = json["type"].text?.split(separator: ":").last.map(String.init) ?? ""
        return ACMEProblem(
            description: text(json) ?? "\(url) returned status \(answer.status)", kind: kind,
            retryAfter: patience(answer),
            isPassing: answer.status >= 500)
    }

    private static let detailBytesMax = 300

    /// The words of a problem; nil when there is none.
    static func text(_ problem: JSONValue) -> String? {
        let details = [[problem], problem["subproblems"].elements].joined().compactMap { $0["detail"].text }
        let text = details.joined(separator: "; ")
        let kind = problem["type"].text.map { "\($0.split(separator: ":").last ?? ""): " } ?? ""
        return text.isEmpty && kind.isEmpty ? nil : String("\(kind)\(text)".printable.cut(toBytes: detailBytesMax))
    }

    /// When the authority suggests to renew (RFC 9773, 4.2), in milliseconds since 1970; nil: it doesn't say, or nothing that can be.
    var window: ClosedRange<Int64>? {
        func time(_ name: String) -> Int64? { json["suggestedWindow"][name].text.flatMap { WallTime.ms($0) } }
        guard let start = time("start"), let end = time("end"), start <= end else { return nil }
        return start...end
    }
}

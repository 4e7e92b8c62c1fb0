// AuthorityFuzz: CA responses: directories, orders, problems, renewal windows and dates. Parsed values must be in range
// and printable.
//
// The input is parsed as an HTTP/1.1 response, as a body and as a date.

@testable import NodeCertificates
@testable import NodeConfiguration
@testable import NodeHTTPClient
@testable import NodeSupport
@testable import Proxy

enum AuthorityFuzz {
    static func run(_ input: [UInt8]) throws {
        try dates(String(decoding: input, as: UTF8.self))
        for bytes in [input, Array("HTTP/1.1 200 OK\r\n\r\n".utf8) + input] {
            var reader = ResponseReader(readsBodyOf: StatusRanges([200...599]))
            var outcome = reader.read(bytes)
            if outcome == .needMore { outcome = reader.end() }
            guard case .status(let status) = outcome else { continue }
            let response = HTTPAnswer(status: status, body: reader.body, response: reader)
            try answer(response)
            let error = CloudflareResponse(response).error(of: "TOKEN", .readZones, DNSCredentials())
            try require(error?.description.utf8.contains(0x0a) != true, "an error of Cloudflare has several lines")
        }
    }

    private static func dates(_ text: String) throws {
        for ms in [WallTime.ms(text), WallTime.ms(http: text)].compactMap(\.self) {
            try require(0...WallTime.msMax ~= ms, "\(ms) ms since 1970")
            let written = WallTime.text(ms: ms)
            try require(WallTime.ms(written) == ms, "\(ms) ms are written as \(written)")
        }
    }

    private static func answer(_ http: HTTPAnswer) throws {
        let (answer, problem) = (ACMEResponse(http), ACMEResponse.problem(http, at: "https://ca.example"))
        for patience in [answer.retryAfter, problem.retryAfter].compactMap(\.self) {
            try require(.zero...Duration.seconds(30 * 86_400) ~= patience, "Retry-After out of range: \(patience)")
        }
        try require(problem.description.utf8.count <= 1_024, "a problem of \(problem.description.utf8.count) bytes")
        if let window = answer.window {
            try require((0...WallTime.msMax).contains(window.upperBound), "renewal window out of range: \(window)")
        }
        for place in [answer.url, answer.next, answer.json["newOrder"].text].compactMap(\.self) {
            guard let address = WebAddress(place) else { continue }
            let head = address.host + address.path
            try require(head.utf8.allSatisfy { 33...126 ~= $0 }, "\(head.debugDescription) is unsafe in a request")
        }
    }
}

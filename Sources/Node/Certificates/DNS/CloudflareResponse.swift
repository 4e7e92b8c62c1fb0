// CloudflareResponse: parses a response of Cloudflare's API, and explains its errors.

import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

struct CloudflareResponse {
    enum Permission: String {
        case readZones = "Zone:Read"
        case editRecords = "DNS:Edit"
    }

    private enum Code {
        /// The record to create exists, or the one to delete doesn't.
        static let nothingToDo: Set = [81_044, 81_057, 81_058]
        static let badCredentials: Set = [1_000, 6_003, 6_111, 9_103, 9_106]
    }

    /// How long Cloudflare blocks a user who has exceeded the rate limit.
    private static let lockout = Duration.seconds(300)

    let json: JSONValue
    private let answer: HTTPAnswer

    init(_ answer: HTTPAnswer) { (self.answer, json) = (answer, JSONValue(JSON5.parse(answer.body).value)) }

    /// The ID of a zone or record; nil unless it is safe in a path.
    static func id(of object: JSONValue) -> String? { object["id"].text.flatMap { DNSName.isValid($0) ? $0 : nil } }

    /// Whether a result of a search for `name` has that name. The API finds a label by its `xn--` form, but shows it in Unicode.
    static func hasName(_ object: JSONValue, _ name: String) -> Bool {
        let labels = (object["name"].text ?? "").split(separator: ".")
        return labels.elementsEqual(name.split(separator: ".")) { shown, wanted in
            shown.allSatisfy(\.isASCII) ? shown == wanted : wanted.hasPrefix("xn--")
        }
    }

    /// nil if the request has had its effect.
    /// - Parameter variable: the name of the credential that the request used.
    func error(of variable: String, _ permission: Permission, _ credentials: DNSCredentials) -> DNSError? {
        let errors = json["errors"].elements.flatMap { [[$0], $0["error_chain"].elements].joined() }
        let codes = errors.map { $0["code"].integer }
        if json["success"].flag && answer.status < 300 || !Code.nothingToDo.isDisjoint(with: codes) { return nil }
        let messages = errors.map { "\($0["code"].integer): \($0["message"].text ?? "")" }.joined(separator: "; ")
        let said =
            errors.isEmpty
            ? "status \(answer.status)" : credentials.redacting(String(messages.cut(toBytes: 200))).printable
        if answer.status == 429 {
            return DNSError(
                description: "Cloudflare's rate limit is exceeded (\(said))",
                retryAfter: ACMEResponse.parseRetryAfter(answer) ?? Self.lockout)
        }
        // Code 9109 stands for an invalid token and for a missing permission.
        if !Code.badCredentials.isDisjoint(with: codes) || messages.contains("access token") || answer.status == 401 {
            return DNSError(
                description:
                    "Cloudflare rejects \(variable) (\(said)); the token is wrong, expired or limited to other addresses"
            )
        }
        if answer.status == 403, !errors.isEmpty {
            return DNSError(
                description:
                    "Cloudflare denies access (\(said)); give \(variable) the permission \(permission.rawValue) for the zone"
            )
        }
        return DNSError(
            description: errors.isEmpty
                ? "the response isn't from Cloudflare's API (\(said))" : "Cloudflare responds \(said)",
            isInDoubt: !(400..<500).contains(answer.status))
    }
}

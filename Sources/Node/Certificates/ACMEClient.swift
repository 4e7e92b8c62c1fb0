// ACMEClient: signed requests to an authority (RFC 8555, 6), one after the other. It blocks, so it belongs to a thread that may wait.
//
// An authority refuses a request whose nonce it doesn't like, and says so with a new one: then it is sent again.

import Gossip
import Proxy
import NodeBase
import NodeConfiguration

struct ACMEClient {
    private enum Limit {
        static let timeoutMs = 15_000
        static let nonceAttempts = 12
        /// Of an answer; a chain of certificates has a hundredth.
        static let bodyBytes = 1 << 20
    }

    let directoryURL: String
    let key: SigningKey
    private let authorities: CABundle?
    private var directory = JSONValue(nil)
    private var account: String?
    /// Where the account's orders are listed, if the authority does that.
    private(set) var orders: String?
    private var nonce: String?
    /// By host, so that sessions are resumed.
    private var connections: [String: TLSClient] = [:]

    /// Asks what the authority can do.
    init(directory url: String, authorities: CABundle?, key: SigningKey) throws(ACMEProblem) {
        (directoryURL, self.authorities, self.key) = (url, authorities, key)
        let answer = try request(url, nil)
        guard answer.status == 200 else { throw ACMEAnswer.problem(answer, at: url) }
        directory = JSONValue(JSON5.parse(answer.body).value)
        guard directory["newOrder"].text != nil else {
            throw ACMEProblem(description: "\(url) isn't an ACME directory")
        }
    }

    /// Where the authority does that; nil: it can't.
    func resource(_ name: String) -> String? { directory[name].text }

    // MARK: the account

    /// Finds the key's account, or makes one. Using an authority means accepting its terms.
    /// - Parameter emails: where it may write to.
    mutating func signIn(emails: [String], external: Configuration.ExternalAccount?) throws(ACMEProblem) {
        let url = directory["newAccount"].text ?? ""
        var answer: ACMEAnswer
        do {
            var writer = JSONWriter()
            writer.object { $0.field("onlyReturnExisting", true) }
            answer = try post(url, writer.bytes)
        } catch {
            // Some want with this question, too, what makes an account: a contact (ZeroSSL) or the binding (HARICA).
            if error.isPassing || error.kind == "rateLimited" { throw error }
            answer = try register(url, emails, external)
        }
        guard let found = answer.url else { throw ACMEProblem(description: "\(url) returned no account URL") }
        account = found
        orders = answer.json["orders"].text
        let known = answer.json["contact"]
        if !known.isMissing, Set(known.elements.compactMap(\.text)) != Set(Self.contacts(emails)) {
            var writer = JSONWriter()
            writer.object { Self.write(emails, to: &$0) }
            _ = try post(found, writer.bytes)
        }
    }

    private static func contacts(_ emails: [String]) -> [String] { emails.map { "mailto:\($0)" } }

    private static func write(_ emails: [String], to writer: inout JSONWriter) {
        writer.array("contact") { writer in for contact in contacts(emails) { writer.element(contact) } }
    }

    /// Makes the account, or finds it where the authority answers no other question. Others refuse the binding for one that they know.
    private mutating func register(
        _ url: String, _ emails: [String], _ external: Configuration.ExternalAccount?
    ) throws(ACMEProblem) -> ACMEAnswer {
        if external == nil, directory["meta"]["externalAccountRequired"].flag {
            throw ACMEProblem(
                description:
                    "\(directoryURL) requires external account binding (EAB): add acme: { account: { id, keyFile } }")
        }
        let binding = external.map { self.binding($0, url) }
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("termsOfServiceAgreed", true)
            if !emails.isEmpty { Self.write(emails, to: &writer) }
            if let binding { writer.object("externalAccountBinding") { binding.write(to: &$0) } }
        }
        return try post(url, writer.bytes)
    }

    /// Says with the authority's own key that the account is that one's (RFC 8555, 7.3.4).
    private func binding(_ external: Configuration.ExternalAccount, _ url: String) -> SignedText {
        var head = JSONWriter()
        head.object { writer in
            writer.field("alg", "HS256")
            writer.field("kid", external.id)
            writer.field("url", url)
        }
        return SignedText(head.bytes, keyObject) { HMAC(key: external.key).tag($0) }
    }

    /// The public key (RFC 7517), its members in the order in which its thumbprint has them (RFC 7638).
    private var keyObject: [UInt8] {
        var writer = JSONWriter()
        writer.object(nil, writeKey)
        return writer.bytes
    }

    private func writeKey(to writer: inout JSONWriter) {
        let (x, y) = key.coordinates
        writer.field("crv", "P-256")
        writer.field("kty", "EC")
        writer.field("x", Base64.urlText(x))
        writer.field("y", Base64.urlText(y))
    }

    /// The answer to a question: the token, and what names this account's key (RFC 8555, 8.1).
    func authorization(of token: String) -> String { "\(token).\(Base64.urlText(SHA256.digest(keyObject)))" }

    // MARK: requests

    /// Reads what only the account may read.
    mutating func get(_ url: String) throws(ACMEProblem) -> ACMEAnswer { try post(url, nil) }

    /// - Parameter payload: JSON; nil: the resource is only read.
    mutating func post(_ url: String, _ payload: [UInt8]?) throws(ACMEProblem) -> ACMEAnswer {
        var last = ACMEProblem(description: "\(url) rejected every nonce")
        for _ in 0..<Limit.nonceAttempts {
            let answer = try request(url, try signed(url, payload))
            if (200..<300).contains(answer.status) { return ACMEAnswer(answer) }
            last = ACMEAnswer.problem(answer, at: url)
            if last.kind != "badNonce" { throw last }
        }
        throw last
    }

    /// Asks without an account.
    func read(_ url: String) throws(ACMEProblem) -> ACMEAnswer {
        var copy = self
        let answer = try copy.request(url, nil)
        guard answer.status == 200 else { throw ACMEAnswer.problem(answer, at: url) }
        return ACMEAnswer(answer)
    }

    private mutating func signed(_ url: String, _ payload: [UInt8]?) throws(ACMEProblem) -> [UInt8] {
        if nonce == nil {
            _ = try request(directory["newNonce"].text ?? "", nil)
        }
        guard let nonce = nonce.take() else {
            throw ACMEProblem(description: "\(directoryURL) returned no nonce")
        }
        var head = JSONWriter()
        head.object { writer in
            writer.field("alg", "ES256")
            if let account {
                writer.field("kid", account)
            } else {
                writer.object("jwk", writeKey)
            }
            writer.field("nonce", nonce)
            writer.field("url", url)
        }
        do throws(TLSError) {
            let text = try SignedText(head.bytes, payload ?? []) { bytes throws(TLSError) in
                try key.signature(of: bytes)
            }
            var writer = JSONWriter()
            writer.object { text.write(to: &$0) }
            return writer.bytes
        } catch {
            throw ACMEProblem(description: error.description)
        }
    }

    /// Any nonce that comes back is for the next request.
    private mutating func request(_ text: String, _ body: [UInt8]?) throws(ACMEProblem) -> HTTPAnswer {
        guard let url = WebAddress(text) else {
            throw ACMEProblem(
                description: "\(directoryURL) returned a URL that isn't a valid https URL: \(text.printable)")
        }
        var head = "\(body == nil ? "GET" : "POST") \(url.path) HTTP/1.1\r\nHost: \(url.authority)\r\n"
        head += "User-Agent: triad/\(Version.text)\r\nAccept: application/json, application/pem-certificate-chain\r\n"
        if let body { head += "Content-Type: application/jose+json\r\nContent-Length: \(body.count)\r\n" }
        head += "Connection: close\r\n\r\n"
        var last = "its name has no IP address"
        do throws(LookupProblem) {
            let client = try connection(to: url.host)
            for address in try NameLookup.servers(of: HostName(name: url.host, port: url.port)) {
                do throws(HTTPProblem) {
                    // One address may be dead.
                    let deadline = HTTPCall.deadline(afterMs: Limit.timeoutMs)
                    let answer = try HTTPCall(timeoutMs: Limit.timeoutMs, bodyBytesMax: Limit.bodyBytes).send(
                        head, body, to: address, over: client, deadline: deadline)
                    if let fresh = answer.field("replay-nonce") { nonce = fresh }
                    return answer
                } catch {
                    last = error.isTrust ? "\(error); to trust a private CA, set acme.caFile" : error.description
                }
            }
        } catch { last = error.description }
        throw ACMEProblem(description: "request to \(url.authority) failed: \(last)", isPassing: true)
    }

    private mutating func connection(to host: String) throws(LookupProblem) -> TLSClient {
        if let known = connections[host] { return known }
        var settings = TLSClientSettings(name: host)
        if let authorities { settings.trust = .authorities(authorities) }
        do {
            let client = try TLSClient(settings)
            connections[host] = client
            return client
        } catch {
            throw LookupProblem(description: error.description)
        }
    }
}

/// A text with its signature (RFC 7515, 7.2.2).
private struct SignedText {
    private let head: String
    private let payload: String
    private let signature: String

    init<Problem: Error>(
        _ head: [UInt8], _ payload: [UInt8], by sign: ([UInt8]) throws(Problem) -> [UInt8]
    ) throws(Problem) {
        (self.head, self.payload) = (Base64.urlText(head), Base64.urlText(payload))
        signature = Base64.urlText(try sign(Array("\(self.head).\(self.payload)".utf8)))
    }

    func write(to writer: inout JSONWriter) {
        writer.field("protected", head)
        writer.field("payload", payload)
        writer.field("signature", signature)
    }
}

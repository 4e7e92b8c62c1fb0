// ACMEClient: sends signed requests to an ACME CA (RFC 8555, 6), one at a time. Blocks, so use it on a background
// thread.
//
// When the CA rejects a nonce, the request is retried with the new nonce from that response.

import Gossip
import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

struct ACMEClient {
    private enum Limit {
        static let timeoutMs = 15_000
        static let nonceAttempts = 12
        /// Maximum size of a response body. A certificate chain needs about 1% of it.
        static let bodyBytes = 1 << 20
    }

    let directoryURL: String
    let key: SigningKey
    private let caBundle: CABundle?
    private var directory = JSONValue(nil)
    private var account: String?
    /// The URL of the account's order list, if the CA provides one.
    private(set) var orders: String?
    private var nonce: String?
    /// TLS clients by host, kept so that sessions are resumed.
    private var connections: [String: TLSClient] = [:]

    /// Fetches the CA's directory.
    init(directory url: String, caBundle: CABundle?, key: SigningKey) throws(ACMEError) {
        (directoryURL, self.caBundle, self.key) = (url, caBundle, key)
        let answer = try request(url, nil)
        guard answer.status == 200 else { throw ACMEResponse.problem(answer, at: url) }
        directory = JSONValue(JSON5.parse(answer.body).value)
        guard directory["newOrder"].text != nil else {
            throw ACMEError(description: "\(url) isn't an ACME directory")
        }
    }

    /// The URL of a resource in the CA's directory; nil if the CA doesn't offer it.
    func resource(_ name: String) -> String? { directory[name].text }

    // MARK: the account

    /// Finds or creates the account for the key. Configuring a CA implies accepting its terms of service.
    /// - Parameter emails: the account's contact addresses.
    mutating func signIn(emails: [String], external: Configuration.ExternalAccount?) throws(ACMEError) {
        let url = directory["newAccount"].text ?? ""
        var answer: ACMEResponse
        do {
            var writer = JSONWriter()
            writer.object { $0.field("onlyReturnExisting", true) }
            answer = try post(url, writer.bytes)
        } catch {
            // Some CAs require the registration fields even for a lookup: a contact (ZeroSSL) or the binding (HARICA).
            if error.isPassing || error.kind == "rateLimited" { throw error }
            answer = try register(url, emails, external)
        }
        guard let found = answer.url else { throw ACMEError(description: "\(url) returned no account URL") }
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

    /// Creates the account, or finds it at CAs that reject a plain lookup. The lookup comes first because other CAs
    /// reject a binding for an existing account.
    private mutating func register(
        _ url: String, _ emails: [String], _ external: Configuration.ExternalAccount?
    ) throws(ACMEError) -> ACMEResponse {
        if external == nil, directory["meta"]["externalAccountRequired"].flag {
            throw ACMEError(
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

    /// Builds the external account binding: the account's public key, signed with the CA's MAC key (RFC 8555, 7.3.4).
    private func binding(_ external: Configuration.ExternalAccount, _ url: String) -> SignedText {
        var head = JSONWriter()
        head.object { writer in
            writer.field("alg", "HS256")
            writer.field("kid", external.id)
            writer.field("url", url)
        }
        return SignedText(head.bytes, keyObject) { HMAC(key: external.key).tag($0) }
    }

    /// The public key as a JWK (RFC 7517), with its members in thumbprint order (RFC 7638).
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

    /// The key authorization for a challenge: the token and the account key's thumbprint (RFC 8555, 8.1).
    func authorization(of token: String) -> String { "\(token).\(Base64.urlText(SHA256.digest(keyObject)))" }

    // MARK: requests

    /// Fetches a resource with POST-as-GET.
    mutating func get(_ url: String) throws(ACMEError) -> ACMEResponse { try post(url, nil) }

    /// - Parameter payload: JSON; nil for POST-as-GET.
    mutating func post(_ url: String, _ payload: [UInt8]?) throws(ACMEError) -> ACMEResponse {
        var last = ACMEError(description: "\(url) rejected every nonce")
        for _ in 0..<Limit.nonceAttempts {
            let answer = try request(url, try signed(url, payload))
            if (200..<300).contains(answer.status) { return ACMEResponse(answer) }
            last = ACMEResponse.problem(answer, at: url)
            if last.kind != "badNonce" { throw last }
        }
        throw last
    }

    /// Fetches a resource with an unauthenticated GET.
    func read(_ url: String) throws(ACMEError) -> ACMEResponse {
        var copy = self
        let answer = try copy.request(url, nil)
        guard answer.status == 200 else { throw ACMEResponse.problem(answer, at: url) }
        return ACMEResponse(answer)
    }

    private mutating func signed(_ url: String, _ payload: [UInt8]?) throws(ACMEError) -> [UInt8] {
        if nonce == nil {
            _ = try request(directory["newNonce"].text ?? "", nil)
        }
        guard let nonce = nonce.take() else {
            throw ACMEError(description: "\(directoryURL) returned no nonce")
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
            throw ACMEError(description: error.description)
        }
    }

    /// Sends one HTTP request, and keeps the response's nonce for the next one.
    private mutating func request(_ text: String, _ body: [UInt8]?) throws(ACMEError) -> HTTPAnswer {
        guard let url = WebAddress(text) else {
            throw ACMEError(
                description: "\(directoryURL) returned a URL that isn't a valid https URL: \(text.printable)")
        }
        let accepted = "application/json, application/pem-certificate-chain"
        let fields = [("User-Agent", "triad/\(Version.text)"), ("Accept", accepted)]
        let request = clientRequest(url.path, host: url.authority, fields, body: body, type: "application/jose+json")
        do throws(HTTPError) {
            let answer = try HTTPCall(timeoutMs: Limit.timeoutMs, bodyBytesMax: Limit.bodyBytes).send(
                request, to: HostName(name: url.host, port: url.port), over: try connection(to: url.host))
            if let fresh = answer.field("replay-nonce") { nonce = fresh }
            return answer
        } catch {
            let remedy = error.isTrust ? "; to trust a private CA, set acme.caFile" : ""
            throw ACMEError(description: "request to \(url.authority) failed: \(error)\(remedy)", isPassing: true)
        }
    }

    private mutating func connection(to host: String) throws(HTTPError) -> TLSClient {
        if let known = connections[host] { return known }
        var settings = TLSClientSettings(name: host)
        if let caBundle { settings.trust = .bundle(caBundle) }
        do {
            let client = try TLSClient(settings)
            connections[host] = client
            return client
        } catch {
            throw HTTPError(description: error.description)
        }
    }
}

/// A JWS in the flattened JSON serialization (RFC 7515, 7.2.2).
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

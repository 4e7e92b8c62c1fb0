// ACMEOrder: obtains one certificate from an ACME CA (RFC 8555, 7.4). An order survives a change of leader.
//
//   replicate the new key ─▶ place the order ─▶ replicate the challenge responses ─▶ the CA validates
//     ─▶ finalize ─▶ replicate the certificate
//
// Each step starts only when the previous one is replicated, so a new leader can resume the order and its key is never
// lost. If the new leader can't tell whether the order was placed, it queries the CA.

import Glibc
import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

struct ACMEOrder {
    private enum Limit {
        static let pollMicroseconds: ClosedRange<UInt32> = 250_000...5_000_000
        /// Timeout for the CA to validate or issue.
        static let timeoutNanoseconds: UInt64 = 300_000_000_000
        static let askedMicrosecondsMax: UInt32 = 60_000_000
        /// Time for the nodes to start serving the challenge responses that they have received.
        static let proofMicroseconds: UInt32 = 200_000
        /// Time for the CA to finish a request from a leader that has died.
        static let doubtMicroseconds: UInt32 = 1_000_000
        /// Validation retries for a name that the CA couldn't reach, `doubtMicroseconds` apart.
        static let retries = 5
        /// Limits for searching an account's orders: pages listed, and orders fetched.
        static let pages = 50
        static let searchedOrders = 40
        /// Maximum authorizations per order. More wouldn't fit in the order's document.
        static let proofs = 100
    }

    let store: CertificateStore
    let records: ChallengeRecords
    let plan: SitePlan
    let acme: Configuration.ACMESection
    /// The account's contact addresses.
    let emails: [String]
    /// The challenge types that the frontends can serve, in order of preference.
    let challengeTypes: [ACMEProof.ChallengeType]
    /// Returns whether this node is still the leader.
    let mayGoOn: () -> Bool

    private(set) var order: AgreedOrder
    /// The revision of the order's document. A write based on an older revision, such as a deposed leader's, is
    /// rejected.
    private var revision: UInt64

    init(
        _ plan: SitePlan, _ acme: Configuration.ACMESection, emails: [String],
        challengeTypes: [ACMEProof.ChallengeType],
        _ store: CertificateStore, _ records: ChallengeRecords, mayGoOn: @escaping () -> Bool
    ) {
        self.plan = plan
        self.acme = acme
        self.emails = emails
        self.challengeTypes = challengeTypes
        (self.store, self.records, self.mayGoOn) = (store, records, mayGoOn)
        order = plan.order?.order ?? AgreedOrder(names: plan.site.names, directory: plan.directory)
        revision = plan.orderRevision
    }

    /// Starts the order, or resumes one that an earlier leader started.
    /// - Returns: the certificate, once all live nodes have it.
    mutating func run() throws(ACMEError) -> TLSCertificate {
        let isNew = order.key.isEmpty
        if isNew {
            order.key = try Self.own { () throws(TLSError) -> [UInt8] in try SigningKey().bytes }
            try save()
            // After that write, this node has seen all earlier commits. Abort if one of them changed the certificate.
            guard store.state.certificate(plan.id)?.revision == plan.certificate?.revision else {
                revision = try Self.write(store, AgreedOrder.name(of: plan.id), nil, replacing: revision)
                throw ACMEError.overtaken
            }
        }
        var client = try client()
        if order.url == nil {
            let found = isNew ? nil : try find(by: &client)
            order.url = if let found { found } else { try place(by: &client) }
            try save()
        }
        return try finish(order.url ?? "", by: &client)
    }

    private mutating func finish(_ url: String, by client: inout ACMEClient) throws(ACMEError) -> TLSCertificate {
        var answer = try client.get(url)
        if answer.json["status"].text == "pending" {
            try prove(answer.json["authorizations"].elements.compactMap(\.text), by: &client)
            answer = try wait(url, by: &client) { $0["status"].text != "pending" }
        }
        if answer.json["status"].text == "ready" { try finalize(answer.json["finalize"].text ?? "", by: &client) }
        answer = try wait(url, by: &client) { !["ready", "processing"].contains($0["status"].text) }
        guard answer.json["status"].text == "valid", let location = answer.json["certificate"].text else {
            throw ACMEError(description: ACMEResponse.text(answer.json["error"]) ?? "the CA rejected the order")
        }
        return try install(try client.get(location).body)
    }

    /// Records the failure and the time of the next attempt.
    /// - Returns: the backoff until that attempt.
    mutating func recordFailure(_ problem: ACMEError) throws(ACMEError) -> Duration {
        if problem.isPassing {
            order.silences += 1
        } else {
            (order.refusals, order.silences) = (order.refusals + 1, 0)
            (order.key, order.url, order.proofs) = ([], nil, [])
        }
        let now = Int(clamping: System.wallMilliseconds() / 1_000)
        let lifeLeft = plan.certificate.map { Duration.seconds($0.certificate.validUntil -| now) }
        let pause = OrderBackoff.after(problem, refusals: order.refusals, silences: order.silences, lifeLeft: lifeLeft)
        order.notBeforeMs = System.wallMilliseconds() +| pause.nanoseconds / 1_000_000
        order.problem = problem.description
        try save()
        return pause
    }

    // MARK: the order

    /// Signs in at the CA. A new account key is replicated before the CA sees it.
    private func client() throws(ACMEError) -> ACMEClient {
        let id = DocumentID.make([plan.directory, acme.account?.id ?? ""])
        let key: SigningKey
        if let known = store.state.accounts[id] {
            key = known
        } else {
            key = try Self.own { () throws(TLSError) in try SigningKey() }
            _ = try Self.write(store, AgreedAccount.name(of: id), AgreedAccount.bytes(key))
        }
        var client = try ACMEClient(directory: plan.directory, caBundle: acme.caBundle, key: key)
        try client.signIn(emails: emails, external: acme.account)
        return client
    }

    /// Places the order.
    /// - Returns: the order's URL.
    private func place(by client: inout ACMEClient) throws(ACMEError) -> String {
        try goOn()
        let replaced = client.resource("renewalInfo") == nil ? nil : plan.certificate?.certificate.renewalID
        do {
            return try place(replacing: replaced, by: &client)
        } catch {
            // The certificate was already replaced, or belongs to another account. Retry without `replaces`.
            if replaced == nil || error.isPassing || error.kind == "rateLimited" { throw error }
            return try place(replacing: nil, by: &client)
        }
    }

    private func place(replacing replaced: String?, by client: inout ACMEClient) throws(ACMEError) -> String {
        var writer = JSONWriter()
        writer.object { writer in
            writer.array("identifiers") { writer in
                for name in order.names {
                    writer.object { writer in
                        writer.field("type", SocketAddress(address: name, port: 0) == nil ? "dns" : "ip")
                        writer.field("value", name)
                    }
                }
            }
            if let replaced { writer.field("replaces", replaced) }
            if let profile = acme.profile { writer.field("profile", profile) }
        }
        let url = client.resource("newOrder") ?? ""
        guard let location = try client.post(url, writer.bytes).url else {
            throw ACMEError(description: "\(url) returned no order URL")
        }
        return location
    }

    /// Searches the account's orders for one that the previous leader placed. A CA without an order list (Let's
    /// Encrypt) returns the existing order when the same names are ordered again.
    private func find(by client: inout ACMEClient) throws(ACMEError) -> String? {
        usleep(Limit.doubtMicroseconds)
        guard var page = client.orders else { return nil }
        var urls: [String] = []
        for _ in 0..<Limit.pages {
            let answer = try client.get(page)
            // step-ca returns a bare array.
            urls += [answer.json["orders"], answer.json].flatMap(\.elements).compactMap(\.text)
            guard let next = answer.next, next != page else { break }
            page = next
        }
        for url in urls.suffix(Limit.searchedOrders).reversed() {
            let found = try client.get(url).json
            let names = found["identifiers"].elements.compactMap { $0["value"].text }
            if names.sorted() == order.names.sorted(), ["pending", "ready"].contains(found["status"].text) {
                return url
            }
        }
        return nil
    }

    // MARK: the challenges

    private mutating func prove(_ authorizations: [String], by client: inout ACMEClient) throws(ACMEError) {
        guard authorizations.count <= Limit.proofs else {
            throw ACMEError(
                description:
                    "the CA requires \(authorizations.count) authorizations; the limit per order is \(Limit.proofs)")
        }
        var open: [String] = []
        var proofs: [ACMEProof] = []
        for url in authorizations {
            let answer = try client.get(url).json
            if answer["status"].text == "valid" { continue }
            let (proof, challenge) = try choose(answer, client)
            proofs.append(proof)
            if challenge["status"].text == "pending", let location = challenge["url"].text { open.append(location) }
        }
        if proofs != order.proofs {
            order.proofs = proofs
            try save()
        }
        // With this order's settings, which a reload may have replaced by now.
        defer { records.cleanUp(plan.id, acme.dns) }
        var doubt: String?
        if let dns = acme.dns, order.hasRecords {
            doubt = try records.publish(proofs.filter { $0.type == .dns }, of: plan, dns, refusals: order.refusals)
        }
        usleep(Limit.proofMicroseconds)
        for challenge in open {
            try goOn()
            _ = try client.post(challenge, Array("{}".utf8))
        }
        for url in authorizations {
            let answer = try verdict(on: url, open, by: &client)
            guard answer.json["status"].text == "valid" else {
                throw ACMEError(
                    description: "validation of \(answer.json["identifier"]["value"].text ?? "the name") failed: "
                        + (Self.error(of: answer.json) ?? "the CA gave no reason") + (doubt.map { "; \($0)" } ?? ""))
            }
        }
    }

    /// Waits for the result of an authorization. A CA that couldn't connect may leave it pending, and retries when the
    /// challenge is posted again (RFC 8555, 8.2).
    /// - Parameter asked: the URLs of the challenges that were posted.
    private func verdict(
        on url: String, _ asked: [String], by client: inout ACMEClient
    ) throws(ACMEError) -> ACMEResponse {
        var retries = 0
        while true {
            let answer = try wait(url, by: &client) { $0["status"].text != "pending" || Self.error(of: $0) != nil }
            guard answer.json["status"].text == "pending", retries < Limit.retries else { return answer }
            retries += 1
            for challenge in answer.json["challenges"].elements.compactMap({ $0["url"].text })
            where asked.contains(challenge) {
                // Ignore a failure here: the validation error is more informative.
                _ = try? client.post(challenge, Array("{}".utf8))
            }
            usleep(Limit.doubtMicroseconds)
            try goOn()
        }
    }

    /// The error of a challenge that the CA has stopped retrying. Errors of challenges in `processing` are provisional
    /// (RFC 8555, 8.2). Some CAs leave the authorization pending after such an error.
    private static func error(of authorization: JSONValue) -> String? {
        authorization["challenges"].elements.lazy.filter { $0["status"].text != "processing" }
            .compactMap { ACMEResponse.text($0["error"]) }.first
    }

    /// Chooses a challenge. The type rotates after each rejection, because some networks allow only port 80 or only
    /// 443.
    private func choose(
        _ authorization: JSONValue, _ client: ACMEClient
    ) throws(ACMEError) -> (ACMEProof, JSONValue) {
        let name = authorization["identifier"]["value"].text ?? ""
        let offered = authorization["challenges"].elements
        let challengeTypes = challengeTypes(for: name)
        let first = challengeTypes.isEmpty ? 0 : order.refusals % challengeTypes.count
        for type in [challengeTypes.dropFirst(first), challengeTypes.prefix(first)].joined() {
            guard let challenge = offered.first(where: { $0["type"].text == type.rawValue }),
                let token = challenge["token"].text, Self.isToken(token)
            else { continue }
            return (
                ACMEProof(type: type, name: name, token: token, authorization: client.authorization(of: token)),
                challenge
            )
        }
        let types = offered.compactMap { $0["type"].text }.joined(separator: ", ")
        throw ACMEError(
            description: "no usable ACME challenge for \(name): the CA offers \(types.printable); "
                + (challengeTypes.isEmpty
                    ? "add a frontend with TLS for the challenge tls, or one on port 80 for http"
                    : "set the certificate's acme.challenge to one of these; dns needs acme.dns"))
    }

    private func challengeTypes(for name: String) -> [ACMEProof.ChallengeType] {
        // An IP address can't be validated through DNS. The CA must not get a record for a name that wasn't ordered.
        let isOrdered = order.names.contains { $0.trimmingPrefix("*.") == name }
        if acme.usesDNS(plan.site), isOrdered, SocketAddress(address: name, port: 0) == nil { return [.dns] }
        return switch plan.site.challenge {
        case .http: challengeTypes.filter { $0 == .http }
        case .tls: challengeTypes.filter { $0 == .tls }
        case .dns, nil: challengeTypes
        }
    }

    /// Validates a token as base64url (RFC 8555, 8.1), because it is used in a path, a response body and a certificate.
    private static func isToken(_ text: String) -> Bool {
        1...256 ~= text.utf8.count
            && text.unicodeScalars.allSatisfy {
                $0.isASCII && ($0.properties.isAlphabetic || "0"..."9" ~= $0 || $0 == "-" || $0 == "_")
            }
    }

    // MARK: the certificate

    private func key() throws(ACMEError) -> SigningKey {
        guard let key = SigningKey(order.key) else {
            throw ACMEError(description: "the order's private key is corrupt")
        }
        return key
    }

    private func finalize(_ url: String, by client: inout ACMEClient) throws(ACMEError) {
        try goOn()
        let (key, names) = (try key(), order.names)
        let request = try Self.own { () throws(TLSError) in try key.request(for: names) }
        var writer = JSONWriter()
        writer.object { $0.field("csr", Base64.urlText(request)) }
        _ = try client.post(url, writer.bytes)
    }

    private mutating func install(_ chain: [UInt8]) throws(ACMEError) -> TLSCertificate {
        let pem = String(decoding: chain, as: UTF8.self).trimmed + "\n" + (try key().pem)
        let certificate = try Self.own { () throws(TLSError) in
            try TLSCertificate("the CA's response", pem: Array(pem.utf8))
        }
        // The CA's clock may be slightly ahead.
        let now = max(Int(clamping: System.wallMilliseconds() / 1_000), certificate.validFrom)
        if let former = plan.certificate?.certificate, let flaw = certificate.regression(from: former, now: now) {
            throw ACMEError(description: "the CA issued a certificate that can't replace the one in use: \(flaw)")
        }
        // The previous leader may have stored the certificate and died before it deleted the order.
        if store.state.certificate(plan.id)?.certificate != certificate {
            let agreed = AgreedCertificate(names: order.names, directory: order.directory, pem: pem)
            _ = try Self.write(store, AgreedCertificate.name(of: plan.id), agreed.bytes)
        }
        revision = try Self.write(store, AgreedOrder.name(of: plan.id), nil, replacing: revision)
        return certificate
    }

    // MARK: -

    /// Polls the URL until `isOver` returns true.
    private func wait(
        _ url: String, by client: inout ACMEClient, until isOver: (JSONValue) -> Bool
    ) throws(ACMEError) -> ACMEResponse {
        let deadline = System.bootNanoseconds() +| Limit.timeoutNanoseconds
        var pause = Limit.pollMicroseconds.lowerBound
        while true {
            let answer = try client.get(url)
            if isOver(answer.json) { return answer }
            guard System.bootNanoseconds() < deadline else {
                throw ACMEError(
                    description:
                        "the CA did not finish within \(Quantity.text(.nanoseconds(Limit.timeoutNanoseconds)))",
                    isPassing: true)
            }
            let asked = UInt32(clamping: (answer.retryAfter ?? .zero).nanoseconds / 1_000)
            usleep(max(min(asked, Limit.askedMicrosecondsMax), pause))
            pause = min(pause +| pause / 2, Limit.pollMicroseconds.upperBound)
            try goOn()
        }
    }

    private func goOn() throws(ACMEError) {
        if !mayGoOn() { throw ACMEError.overtaken }
    }

    private mutating func save() throws(ACMEError) {
        revision = try Self.write(store, AgreedOrder.name(of: plan.id), order.bytes, replacing: revision)
    }

    static func write(
        _ store: CertificateStore, _ name: String, _ bytes: [UInt8]?, replacing revision: UInt64? = nil
    ) throws(ACMEError) -> UInt64 {
        do throws(DocumentError) {
            return try store.write(name, bytes, replacing: revision).revision
        } catch {
            throw error.isOvertaken
                ? ACMEError.overtaken : ACMEError(description: error.description, isPassing: true)
        }
    }

    private static func own<Value>(_ make: () throws(TLSError) -> Value) throws(ACMEError) -> Value {
        do throws(TLSError) { return try make() } catch { throw ACMEError(description: error.description) }
    }
}

// HTTPClient: one request to one status port. Commands use it through `ClusterClient`.

import CLinux
import Glibc
import Gossip
import NodeConfiguration
package import NodeHTTPClient
import NodeSupport
import Proxy
import Synchronization

package struct HTTPClient {
    package var url: StatusURL
    package var timeoutMs: Int
    /// The admin token. It replaces the URL's user and password.
    package var token: String?
    /// The author of a change, for the timeline. It is a header because nodes refuse unknown keys in a body.
    var user: String?
    /// Called once when there is no answer yet after so many milliseconds.
    package var onSilence: (afterMs: Int, notify: () -> Void)?
    /// Called with the socket once the request has been sent.
    package var onSent: ((Int32) -> Void)?

    /// The nodes that this process has warned of, because they can't seal.
    private static let unsealedNodes = Mutex<Set<String>>([])

    package init(url: StatusURL, timeoutMs: Int = 5000, token: String? = nil) {
        (self.url, self.timeoutMs, self.token) = (url, timeoutMs, token)
    }

    /// Without TLS, the request carries a proof of the token (`TokenProof`), never the token itself. Except on loopback, both
    /// bodies are then encrypted (`BodySeal`).
    /// - Parameter body: nil sends a GET, else a POST of this JSON.
    package func send(_ path: String, body: [UInt8]? = nil) throws(HTTPError) -> HTTPAnswer {
        guard let token else { return try send(path, body, authorization: url.authorization) }
        if url.isSecure { return try send(path, body, authorization: "Bearer \(token)") }
        let response: HTTPAnswer
        do {
            response = try HTTPClient(url: url, timeoutMs: min(timeoutMs, 20_000)).send(TokenProof.challengePath)
        } catch {
            var problem = error
            problem.wasSent = false
            throw problem
        }
        guard response.status == 200 else { return response }
        let challenge = StatusText.firstLine(response.text)
        let isSealed = try seals(after: response)
        var content = body
        if isSealed, let body {
            content = BodySeal(token: token, challenge: challenge).seal(request: body)
            if content == nil { throw HTTPError(description: "OpenSSL failed to encrypt the request") }
        }
        let proof = TokenProof(
            token: token, challenge: challenge, method: body == nil ? "GET" : "POST",
            path: String(path.prefix { $0 != "?" }), bodyDigest: SHA256.digest(content ?? []).hexadecimal(),
            isSealed: isSealed)
        let answer = try send(path, content, authorization: proof.authorization)
        guard let seal = proof.seal(token: token) else { return answer }
        return try open(answer, with: seal, isChange: body != nil)
    }

    /// Whether to seal the request that follows this challenge.
    private func seals(after challenge: HTTPAnswer) throws(HTTPError) -> Bool {
        if url.isPrivate { return false }
        guard challenge.hasSealField else {
            if Self.unsealedNodes.withLock({ $0.insert(url.text).inserted }) {
                Console.error(
                    "warning: \(url.text) runs an earlier version of Triad, so requests and responses cross the network "
                        + "unencrypted; upgrade that node")
            }
            return false
        }
        guard let problem = TLSLibrary.problem else { return true }
        // With `status.address`, a node's own commands use that address instead of loopback.
        if url.addresses.allSatisfy(Self.isOwn) { return false }
        throw HTTPError(description: "requests to \(url.text) are encrypted, which needs OpenSSL here: \(problem)")
    }

    /// The kernel reaches an address of this machine from that same address. No packet is sent.
    private static func isOwn(_ address: SocketAddress) -> Bool {
        guard let socket = try? System.socket(address.family, SOCK_DGRAM.rawValue) else { return false }
        defer { System.close(socket) }
        return System.connect(socket, address) == 0 && System.localAddress(socket)?.hasSameHost(as: address) == true
    }

    /// A node that doesn't accept the proof has no key. It then refuses a change, and shows what anybody may read.
    private func open(_ answer: HTTPAnswer, with seal: BodySeal, isChange: Bool) throws(HTTPError) -> HTTPAnswer {
        if !answer.hasSealField, !isChange || answer.status >= 400 { return answer }
        guard let body = seal.open(response: answer.body, status: answer.status) else {
            var failure = HTTPError(description: "the response from \(url.text) was altered on its way")
            failure.wasSent = true
            throw failure
        }
        var opened = answer
        opened.body = body
        return opened
    }

    private func send(_ path: String, _ body: [UInt8]?, authorization: String?) throws(HTTPError) -> HTTPAnswer {
        let deadline = System.deadline(afterMs: max(1, timeoutMs))
        var problem = HTTPError(description: "no address")
        let ways: [NodeTrust?] = url.isSecure ? try NodeTrust.known(for: url) : [nil]
        var call = HTTPCall(timeoutMs: timeoutMs, bodyBytesMax: HTTPAnswer.statusBytesMax, onSilence: onSilence)
        call.onSent = onSent
        let target = "\(url.prefix)\(path)"
        let fields = [("User-Agent", "triad"), ("Authorization", authorization), ("From", user?.printable)]
        let type = TokenProof(authorization: authorization)?.isSealed == true ? BodySeal.mediaType : "application/json"
        let request = clientRequest(target, host: url.authority, fields, body: body, type: type)
        for (address, trust) in url.addresses.flatMap({ address in ways.map { (address, $0) } }) {
            do throws(HTTPError) {
                let tls = try trust.map(Self.client)
                return try call.send(request, to: address, over: tls, deadline: deadline) { peer in
                    trust?.accepts(peer) == false ? "its certificate isn't one of this machine's configuration" : nil
                }
            } catch {
                problem = error
                // A change must not be sent twice.
                if body != nil, error.wasSent { break }
            }
        }
        if problem.isRefused {
            problem.description +=
                " (does a node run there? `journalctl -u triad -n 20` says why not; --url names another)"
        }
        // With a token, the node has just sent its challenge in plain HTTP.
        let maySpeakTLS = problem.isClosedWithoutResponse && !url.isSecure && token == nil
        if maySpeakTLS {
            problem.description += "; if the node has status.tls, use https://\(url.authority) in --url or TRIAD_URL"
        }
        if problem.isTrust { problem.description += "; \(NodeTrust.remedy)" }
        var failure = HTTPError(description: "no answer from \(url.text): \(problem)")
        failure.wasSent = problem.wasSent
        throw failure
    }

    private static func client(_ trust: NodeTrust) throws(HTTPError) -> TLSClient {
        do { return try TLSClient(trust.settings) } catch { throw HTTPError(description: error.description) }
    }
}

extension HTTPAnswer {
    fileprivate var hasSealField: Bool { field(BodySeal.field.name.lowercased()) == BodySeal.field.value }

    /// The node runs an earlier version that lacks the route.
    package var isUnknownAdminRoute: Bool { status == 404 && WireText.reportsUnknownRoute(text) }
}

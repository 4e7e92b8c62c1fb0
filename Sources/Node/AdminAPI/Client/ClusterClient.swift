// ClusterClient: sends the requests of a command or the Docker agent to one of the cluster's nodes. Its calls block.
//
// If it knows several nodes, it first asks for `/ready`. So a node that is off, frozen or without a quorum is passed over
// before it gets a change. A request that was sent goes to another node only if repeating it is safe.

import NodeConfiguration
package import NodeHTTPClient
package import NodeSupport
package import Proxy
import Synchronization

package final class ClusterClient: Sendable {
    /// When a request for reading carries the admin token.
    package enum TokenUse {
        case always, never
        /// Only to this machine and its cluster, or if `--token-file` or TRIAD_TOKEN names the token. A URL's password goes first.
        case ifLocalOrNamed
    }

    /// What `/ready` says about a node, from the best to the worst.
    private enum Readiness: Comparable {
        case ready, unready, noQuorum
    }

    private struct State {
        var given: [StatusURL]
        /// The given and the learned nodes, in the order in which they are tried. Never empty.
        var urls: [StatusURL]
        /// This node is used even if it isn't ready, as long as it has a quorum.
        var preferred: StatusURL?
        var token: String?
    }

    private let tokenFile: String?
    private let probeMs: Int
    private let state: Mutex<State>

    /// - Parameters:
    ///   - list: as in `--url`; nil for the local node.
    ///   - probeMs: how long each of several nodes may take to respond to `/ready`.
    package convenience init(_ list: String?, tokenFile: String? = nil, probeMs: Int = 2_000) throws(UsageError) {
        self.init(urls: try StatusURL.list(list ?? LocalNode.url), tokenFile: tokenFile, probeMs: probeMs)
    }

    /// - Parameter firstOnly: for a command that addresses one node, and so must never reach another.
    package convenience init(_ arguments: Arguments, firstOnly: Bool = false) throws(UsageError) {
        let list = arguments["url"] ?? LocalNode.url
        try self.init(firstOnly ? StatusURL.entries(of: list).first ?? list : list, tokenFile: arguments["token-file"])
    }

    /// Checks only the syntax of the list. The client reaches no node until `resolve` has found one.
    package convenience init(unresolved list: String, tokenFile: String?, probeMs: Int) throws(UsageError) {
        var urls = try StatusURL.list(list, lookUp: { _ in "0.0.0.0" })
        for index in urls.indices { urls[index].addresses = [] }
        self.init(urls: urls, tokenFile: tokenFile, probeMs: probeMs)
    }

    private init(urls: [StatusURL], tokenFile: String?, probeMs: Int) {
        self.tokenFile = tokenFile
        self.probeMs = probeMs
        state = Mutex(State(given: urls, urls: urls))
    }

    // MARK: Nodes

    var urls: [StatusURL] { state.withLock { $0.urls } }

    /// The node that is tried first. After a response, it is the one that sent it.
    package var current: StatusURL { urls[0] }

    /// Whichever node gets a request, it can't be read on the network.
    package var isPrivate: Bool { urls.allSatisfy(\.isPrivate) }

    package var isResolved: Bool { !current.addresses.isEmpty }

    /// Replaces the given nodes with those of the list that resolve now, if any do. The learned nodes stay.
    package func resolve(_ list: String, lookUp: (String) -> String? = { NameLookup.address(of: $0) }) {
        let found = StatusURL.entries(of: list).compactMap { try? StatusURL($0, lookUp: lookUp) }
        guard !found.isEmpty else { return }
        state.withLock { state in
            let outdated = state.given.filter { !found.contains($0) }
            state.urls.removeAll { outdated.contains($0) }
            for url in found where !state.urls.contains(url) { state.urls.append(url) }
            state.given = found
        }
    }

    /// Forgets all nodes but the current one.
    package func pin() { state.withLock { $0.urls = [$0.urls[0]] } }

    /// Tries the current node last from now on.
    package func moveOn() { demote(current) }

    /// Tries the node with this address first, if it is known.
    package func prefer(_ address: SocketAddress) {
        let isSecure = current.isSecure
        if let url = urls.first(where: { $0.addresses == [address] && $0.isSecure == isSecure }) { promote(url) }
    }

    /// Replaces the learned nodes with those that the current one has named. TLS is never given up for them.
    package func learn(_ named: [StatusURL]) {
        guard !named.isEmpty else { return }
        let source = current
        let given = state.withLock { $0.given }
        let nodes = named.compactMap(source.peer).filter { node in !given.contains { $0.isSamePort(as: node) } }
        state.withLock { state in
            let kept = state.urls.filter { $0 == source || given.contains($0) || nodes.contains($0) }
            state.urls = kept + nodes.filter { !kept.contains($0) }
        }
    }

    /// The same for addresses, whose ports speak the current node's protocol.
    package func learn(addresses: [SocketAddress]) {
        let scheme = current.isSecure ? "https" : "http"
        learn(addresses.compactMap { try? StatusURL("\(scheme)://\($0)") })
    }

    private func promote(_ url: StatusURL) {
        state.withLock { state in
            state.urls = [url] + state.urls.filter { $0 != url }
            state.preferred = url
        }
    }

    private func demote(_ url: StatusURL) {
        state.withLock { state in
            state.urls = state.urls.filter { $0 != url } + [url]
            if state.preferred == url { state.preferred = nil }
        }
    }

    // MARK: The token

    /// Reads the token, or reads it again. Otherwise the first request that needs it does so.
    @discardableResult package func loadToken() throws(HTTPError) -> String? {
        let token = try AdminToken.read(tokenFile, for: urls)
        state.withLock { $0.token = token }
        return token
    }

    private func token() throws(HTTPError) -> String? {
        if let token = state.withLock({ $0.token }) { return token }
        return try loadToken()
    }

    private func isTokenMeant(for url: StatusURL) -> Bool {
        guard url.authorization == nil else { return false }
        let isNamed = tokenFile != nil || Environment.variable("TRIAD_TOKEN")?.isEmpty == false
        return isNamed || url.addresses.allSatisfy { $0.isLoopback || LocalNode.isInCluster($0) }
    }

    // MARK: Requests

    /// - Parameter timeoutMs: for each node.
    package func get(_ path: String, timeoutMs: Int, token use: TokenUse) throws(HTTPError) -> HTTPAnswer {
        let required = use == .always ? try token() : nil
        return try firstResponse(isRepeatable: true) { (url) throws(HTTPError) in
            let offersToken = use == .ifLocalOrNamed && isTokenMeant(for: url)
            return try HTTPClient(url: url, timeoutMs: timeoutMs, token: offersToken ? try? token() : required).send(
                path)
        }
    }

    /// - Parameter configure: adjusts the call to each node.
    package func send(
        _ request: AdminRequest, timeoutMs: Int, configure: (inout HTTPClient) -> Void = { _ in }
    ) throws(HTTPError) -> HTTPAnswer {
        let token = try token()
        return try firstResponse(isRepeatable: request.isRepeatable) { (url) throws(HTTPError) in
            var client = HTTPClient(url: url, timeoutMs: timeoutMs, token: token)
            client.user = Environment.user
            configure(&client)
            return try client.send(request.path, body: request.body)
        }
    }

    /// The message for the user in a response to `send`.
    package func message(of response: HTTPAnswer) -> String {
        if response.status == 401, state.withLock({ $0.token }) == nil { return AdminToken.missing }
        if response.isUnknownAdminRoute {
            return "the node runs an earlier version of Triad without this command. "
                + "Upgrade it, or name another node with --url"
        }
        let json = JSONValue(JSON5.parse(response.body, bytesMax: HTTPAnswer.statusBytesMax).value)
        return json["text"].text ?? StatusText.firstLine(response.text)
    }

    /// Calls each node at most once. If all fail, the result is the first server error, or else the failures of all.
    private func firstResponse(
        isRepeatable: Bool, _ call: (StatusURL) throws(HTTPError) -> HTTPAnswer
    ) throws(HTTPError) -> HTTPAnswer {
        guard urls.count > 1 else { return try call(current) }
        var search = Search(unprobed: urls[...])
        var serverError: (url: StatusURL, response: HTTPAnswer)?
        while let url = nextNode(&search) {
            do throws(HTTPError) {
                let response = try call(url)
                if response.status < 500 || !isRepeatable {
                    promote(url)
                    return response
                }
                serverError = serverError ?? (url, response)
            } catch {
                demote(url)
                var failure = error
                if failure.wasSent, !isRepeatable {
                    failure.description += "; it may have carried out the request, so no other node was asked"
                    throw failure
                }
                search.failures.append(failure)
            }
        }
        if let serverError {
            promote(serverError.url)
            return serverError.response
        }
        var failure = HTTPError(description: search.failures.map(\.description).sorted().joined(separator: "; "))
        failure.wasSent = search.failures.contains(where: \.wasSent)
        throw failure
    }

    /// The progress of one request through the nodes.
    private struct Search {
        var unprobed: ArraySlice<StatusURL>
        /// Nodes that respond, and are used if there is no better one.
        var reserves: [(url: StatusURL, readiness: Readiness)] = []
        var failures: [HTTPError] = []
    }

    private func nextNode(_ search: inout Search) -> StatusURL? {
        while let url = search.unprobed.popFirst() {
            do throws(HTTPError) {
                let readiness = try probe(url)
                let isPreferred = state.withLock { $0.preferred == url }
                if readiness <= (isPreferred ? .unready : .ready) { return url }
                search.reserves.append((url, readiness))
            } catch {
                demote(url)
                // Only the probe was sent, not the request.
                search.failures.append(HTTPError(description: error.description))
            }
        }
        search.reserves.sort { $0.readiness < $1.readiness }
        return search.reserves.isEmpty ? nil : search.reserves.removeFirst().url
    }

    private func probe(_ url: StatusURL) throws(HTTPError) -> Readiness {
        let response = try HTTPClient(url: url, timeoutMs: probeMs).send("/ready")
        if response.status == 200 { return .ready }
        return WireText.reportsNoQuorum(response.text) ? .noQuorum : .unready
    }
}

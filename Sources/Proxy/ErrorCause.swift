// ErrorCause: why a request or connection failed. The access log, the metrics, the node's log and the manual's table all
// come from this enum. A worker can't send an error response or end a response early without a case of it.

public enum ErrorCause: Int, CaseIterable, Sendable, BitwiseCopyable {
    // The client.
    case invalidRequest, requestTooLarge, http2Error, requestTimeout, clientTimeout, clientClosed, clientHandshake
    // The configuration.
    case noRoute, denied, unauthorized, passwordsBusy, rateLimited, connectionLimited
    case banned, ruleLimit, authDenied, authFailed
    // The backend.
    case noServer, queueFull, queueTimeout, connectFailed, connectTimeout, serverHandshake
    case serverClosed, serverTimeout, serverAborted, serverDown, invalidResponse, serverError
    // The node.
    case tunnelTimeout, outOfResources, compressionFailed, nodeStopped, bodyMemoryFull
    // Published sites.
    case notPublished, fileUnreadable

    public init?(name: String) {
        guard let cause = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = cause
    }

    /// The explanation, with the server's name if the server is its subject.
    public func explanation(server: String?) -> String {
        guard let server else { return explanation }
        return explanation(subject: server)
    }

    public var explanation: String { explanation(subject: "the server") }

    /// The name in logs and metrics. Users script against it.
    public var name: String {
        switch self {
        case .invalidRequest: "invalid-request"
        case .requestTooLarge: "request-too-large"
        case .http2Error: "http2-error"
        case .requestTimeout: "request-timeout"
        case .clientTimeout: "client-timeout"
        case .clientClosed: "client-closed"
        case .clientHandshake: "client-handshake"
        case .noRoute: "no-route"
        case .denied: "denied"
        case .unauthorized: "unauthorized"
        case .passwordsBusy: "passwords-busy"
        case .rateLimited: "rate-limited"
        case .connectionLimited: "connection-limited"
        case .banned: "banned"
        case .ruleLimit: "rule-limit"
        case .authDenied: "auth-denied"
        case .authFailed: "auth-failed"
        case .noServer: "no-server"
        case .queueFull: "queue-full"
        case .queueTimeout: "queue-timeout"
        case .connectFailed: "connect-failed"
        case .connectTimeout: "connect-timeout"
        case .serverHandshake: "server-handshake"
        case .serverClosed: "server-closed"
        case .serverTimeout: "server-timeout"
        case .serverAborted: "server-aborted"
        case .serverDown: "server-down"
        case .invalidResponse: "invalid-response"
        case .serverError: "server-error"
        case .tunnelTimeout: "tunnel-timeout"
        case .outOfResources: "out-of-resources"
        case .compressionFailed: "compression-failed"
        case .nodeStopped: "node-stopped"
        case .bodyMemoryFull: "body-memory-full"
        case .notPublished: "not-published"
        case .fileUnreadable: "file-unreadable"
        }
    }

    /// What the client gets, for the manual.
    public var status: String {
        switch self {
        case .invalidRequest: "400, 421, 501, 505"
        case .requestTooLarge: "413, 414, 431"
        case .http2Error: "400, or reset"
        case .tunnelTimeout: "reset"
        case .requestTimeout: "408"
        case .clientTimeout: "408, or truncated"
        case .clientClosed, .nodeStopped: "none, or truncated"
        case .noRoute: "404"
        case .denied: "403, or the rule's"
        case .unauthorized: "401"
        case .passwordsBusy, .rateLimited: "429"
        case .clientHandshake, .connectionLimited: "closed"
        case .banned: "403, or reset"
        case .ruleLimit: "400, 500"
        case .authDenied: "the service's"
        case .authFailed, .noServer, .queueFull, .queueTimeout, .bodyMemoryFull, .notPublished: "503"
        case .fileUnreadable: "503, or truncated"
        case .connectFailed, .serverHandshake: "502, 503"
        case .connectTimeout: "504, 503"
        case .serverClosed: "502"
        case .serverTimeout: "504, or truncated"
        case .serverAborted, .compressionFailed: "truncated"
        case .serverDown, .invalidResponse: "502, or truncated"
        case .serverError: "the server's 5xx"
        case .outOfResources: "502, or closed"
        }
    }

    private func explanation(subject server: String) -> String {
        switch self {
        case .invalidRequest: "the request is malformed or unsupported"
        case .requestTooLarge: "the request exceeds a size limit"
        case .http2Error: "the client violated HTTP/2 or one of its limits"
        case .requestTimeout: "the request's headers didn't arrive in time"
        case .clientTimeout: "the client sent or read too slowly"
        case .clientClosed: "the client closed the connection before the response was complete"
        case .clientHandshake: "the TLS handshake with the client failed"
        case .noRoute: "no route matches the host and path"
        case .denied: "a rule denied the request"
        case .unauthorized: "the password is missing or wrong"
        case .passwordsBusy: "too many password checks are waiting"
        case .rateLimited: "the client exceeded a request rate limit"
        case .connectionLimited: "the client exceeded a connection limit"
        case .banned: "the client is banned"
        case .ruleLimit: "a rule needs too much time or memory for this request"
        case .authDenied: "the forwardAuth service denied the request"
        case .authFailed: "the forwardAuth service gave no valid response"
        case .noServer: "no server of the backend is available"
        case .queueFull: "all servers are busy and the queue is full"
        case .queueTimeout: "no server became free in time"
        case .connectFailed: "\(server) refused the connection or is unreachable"
        case .connectTimeout: "\(server) didn't accept the connection in time"
        case .serverHandshake: "\(server) failed the TLS handshake"
        case .serverClosed: "\(server) closed the connection before it responded"
        case .serverTimeout: "\(server) didn't respond in time"
        case .serverAborted: "\(server) closed the connection during its response"
        case .serverDown: "\(server) was taken out of service during the request"
        case .invalidResponse: "\(server) sent an invalid response, or headers larger than limits.requestHead"
        case .serverError: "\(server) responded with an error"
        case .tunnelTimeout: "the tunnel was idle for too long, or its client vanished"
        case .outOfResources: "the node ran out of ports, file descriptors or memory"
        case .compressionFailed: "the response couldn't be compressed"
        case .nodeStopped: "the node stopped or gave up the address"
        case .bodyMemoryFull: "too many uploads are being collected, and this one was slow or waited too long"
        case .notPublished: "this node has no release of the backend's site"
        case .fileUnreadable: "a published file is damaged on this node, or its disk failed or didn't respond in time"
        }
    }

    public var remedy: String {
        switch self {
        case .invalidRequest: "fix the client; the node's log names the violated rule"
        case .requestTooLarge: "raise limits.requestBody, limits.requestHead or limits.headers"
        case .http2Error: "fix the client; the node's log names the violation"
        case .requestTimeout: "raise timeouts.request if clients are that slow"
        case .clientTimeout: "raise timeouts.client, or lower minimumRate"
        case .clientClosed: "if this is frequent, look for slow responses"
        case .clientHandshake: "check the name in triad certificates, and the client's TLS version and trusted CAs"
        case .noRoute: "if that site is yours, add a route for it"
        case .denied: "change the rule if the request should be allowed"
        case .unauthorized: "check the users of the rule"
        case .passwordsBusy: "look for a client that guesses passwords"
        case .rateLimited, .connectionLimited: "raise the limit if the traffic is legitimate"
        case .banned: "run triad unban if the ban is a mistake"
        case .ruleLimit: "simplify its regular expression or its headers"
        case .authDenied: "see the log of that service"
        case .authFailed: "check the servers of that service's backend"
        case .noServer: "run triad status to see why the servers are down"
        case .queueFull: "add servers, or raise their connection limit"
        case .queueTimeout: "add servers, or raise timeouts.queue"
        case .connectFailed: "check that it runs and listens on the configured address"
        case .connectTimeout: "check its load and the firewall, or raise timeouts.connect"
        case .serverHandshake: "check its certificate; the node's log has the details"
        case .serverClosed:
            "look for a crash or restart in the server's log; if it closes every connection, it may expect HTTPS (`tls` on the backend)"
        case .serverAborted: "look for a crash or restart in the server's log"
        case .serverTimeout: "find out why it is slow, or raise timeouts.server"
        case .serverDown: "run triad status to see why"
        case .invalidResponse:
            "the node's log has the reason; for large headers, raise limits.requestHead and limits.buffer and run "
                + "triad restart; otherwise fix the server"
        case .serverError: "search the server's log for the request ID"
        case .tunnelTimeout: "raise timeouts.tunnel if connections may be idle for longer"
        case .outOfResources: "raise LimitNOFILE, widen net.ipv4.ip_local_port_range, or free memory"
        case .compressionFailed: "check the node's free memory, or turn compression off"
        case .nodeStopped: "retry the request; the node's log says why"
        case .bodyMemoryFull: "lower bufferBody, or limit each client with perSource"
        case .notPublished: "run triad publish, or see in triad status why this node lacks the release"
        case .fileUnreadable: "check the node's disk and the kernel's log"
        }
    }

    /// The first letter of the termination state; `none` if the client gets a server's own response.
    var termination: LogCause {
        switch self {
        case .invalidRequest, .requestTooLarge, .http2Error, .noRoute, .denied, .unauthorized, .passwordsBusy,
            .rateLimited, .connectionLimited, .ruleLimit, .invalidResponse, .compressionFailed, .clientHandshake:
            .proxy
        case .requestTimeout, .clientTimeout, .tunnelTimeout: .clientTimeout
        case .clientClosed: .client
        case .banned: .banned
        case .authDenied, .serverError: .none
        case .authFailed, .noServer, .connectFailed, .serverHandshake, .serverClosed, .serverAborted, .serverDown:
            .server
        case .queueFull, .outOfResources, .bodyMemoryFull, .notPublished, .fileUnreadable: .resource
        case .queueTimeout, .connectTimeout, .serverTimeout: .serverTimeout
        case .nodeStopped: .killed
        }
    }

    /// The second letter of the termination state; nil if it depends on how far the request got.
    var phase: LogPhase? {
        switch self {
        case .invalidRequest, .requestTooLarge, .http2Error, .requestTimeout, .clientTimeout, .clientClosed, .banned,
            .ruleLimit, .authDenied, .authFailed, .serverTimeout, .serverAborted, .serverDown, .invalidResponse,
            .serverError, .tunnelTimeout, .compressionFailed, .nodeStopped, .bodyMemoryFull, .fileUnreadable:
            nil
        case .noRoute, .denied, .unauthorized, .passwordsBusy, .rateLimited, .connectionLimited, .clientHandshake:
            .request
        case .noServer, .connectFailed, .connectTimeout, .serverHandshake, .outOfResources, .notPublished: .connect
        case .queueFull, .queueTimeout: .queue
        case .serverClosed: .head
        }
    }

    /// How the node's log reports the cause; nil if a more detailed `NoticeCause` does, or if the error isn't Triad's.
    var noticeKind: ProxyNotice.Kind? {
        switch self {
        case .invalidRequest, .requestTooLarge, .http2Error, .clientTimeout, .clientClosed, .ruleLimit, .authDenied,
            .authFailed, .serverHandshake, .serverTimeout, .invalidResponse, .serverError, .clientHandshake:
            nil
        case .requestTimeout, .noRoute, .denied, .unauthorized, .passwordsBusy, .rateLimited, .connectionLimited,
            .banned, .tunnelTimeout, .nodeStopped:
            .requestDenied
        case .noServer, .queueFull, .queueTimeout, .connectFailed, .connectTimeout, .serverClosed, .serverAborted,
            .serverDown, .outOfResources, .compressionFailed, .bodyMemoryFull, .notPublished, .fileUnreadable:
            .requestFailed
        }
    }
}

// HTTPCheck: builds the request of an HTTP health check and evaluates the response. Pure.

/// A request header of a check. Its value may be a secret, so it is sent to the server but never displayed.
public struct CheckField: Sendable, Equatable, CustomStringConvertible {
    public let name: String
    /// Visible ASCII, spaces and tabs.
    public let value: String

    public init(name: String, value: String) { (self.name, self.value) = (name, value) }

    public var description: String { "\(name): …" }
}

/// An HTTP/1.1 request and the response that it expects.
public struct HTTPCheck: Sendable, Equatable {
    public var method: String
    public var path: String
    /// The Host field; nil sends the server's name or address, and its port.
    public var host: String?
    public var expect: StatusRanges
    /// Text that the body must contain; nil: any body passes.
    public var expectBody: String?
    /// The body must equal the one that a majority of the backend's servers return.
    public var sameContent: Bool
    /// Extra request headers. They may replace `User-Agent` and `Accept`.
    public var headers: [CheckField]

    /// Headers that can't be configured, because they determine the request's framing and host.
    public static let ownFields = [
        "host", "connection", "content-length", "transfer-encoding", "expect", "upgrade", "te", "trailer",
    ]

    public init(
        method: String = "GET", path: String, host: String? = nil, expect: StatusRanges = StatusRanges(200),
        expectBody: String? = nil, sameContent: Bool = false, headers: [CheckField] = []
    ) {
        self.method = method
        self.path = path
        self.host = host
        self.expect = expect
        self.expectBody = expectBody
        self.sameContent = sameContent
        self.headers = headers
    }

    /// The statuses for which the body is read.
    var readsBodyOf: StatusRanges? {
        expectBody != nil || sameContent ? expect : method == "GET" && isPatroni ? StatusRanges(503) : nil
    }

    /// The path asks Patroni's REST API whether its PostgreSQL has a certain role.
    private var isPatroni: Bool {
        ["/primary", "/master", "/leader", "/read-write", "/standby-leader", "/replica", "/sync", "/async"].contains(
            path)
    }

    private var isVault: Bool { path.hasPrefix("/v1/sys/health") }

    /// A server that fails the check may work, but have another role or other content than clients must get.
    public var selectsServers: Bool { isPatroni || isVault || sameContent }

    /// Whether an unexpected status means that the server works, but has another role.
    private func isStandby(_ response: ResponseReader, status: Int) -> Bool {
        if isVault { return [429, 472, 473].contains(status) }
        // Patroni also responds with 503 when PostgreSQL is stopped. Only the body tells the two apart.
        let has = { (text: String) in response.body.holds(Array(text.utf8)) }
        return isPatroni && status == 503 && (!has("\"state\"") || has("\"running\""))
    }

    /// - Parameters:
    ///   - address: the destination of the request.
    ///   - name: the server's host name, if it has one.
    func request(to address: SocketAddress, name: String? = nil, isSecure: Bool = false) -> [UInt8] {
        // Omit the default port, as other clients do.
        let called = name.map { address.port == (isSecure ? 443 : 80) ? $0 : "\($0):\(address.port)" }
        var fields = [("User-Agent", "triad-check"), ("Accept", "*/*")]
            .filter { own in !headers.contains { $0.name.lowercased() == own.0.lowercased() } }
        fields.append(contentsOf: headers.map { ($0.name, $0.value) })
        return clientRequest(method: method, path, host: host ?? called ?? address.description, fields)
    }

    /// Why a complete response fails the check, apart from `sameContent`; nil if it passes.
    func fault(_ response: ResponseReader, status: Int) -> (reason: String, cause: FailureCause)? {
        guard expect.contains(status) else {
            return isStandby(response, status: status)
                ? ("standby: HTTP \(status)", .standby)
                : ("HTTP \(status), expected \(expect)", FailureCause(status: status))
        }
        guard let expectBody, !response.body.holds(Array(expectBody.utf8)) else { return nil }
        let within = response.isCut ? " in its first \(ResponseReader.checkBodyBytesMax >> 10) KiB" : ""
        return ("HTTP \(status), body lacks \"\(expectBody)\"\(within)", FailureCause(status: status))
    }
}

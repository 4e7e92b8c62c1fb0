// RuleActions: the settings of the rule actions that a request must pass: a rate limit and forward authentication.

/// Requests beyond the rate get 429.
public struct RateLimit: Sendable, Equatable {
    public var rate: SourceRate
    /// Requests are counted by this header's value. nil, or a request without the header: by the client's address.
    public var header: String?

    public init(_ rate: SourceRate, header: String? = nil) { (self.rate, self.header) = (rate, header) }
}

/// A login service decides whether a request may continue.
public struct ForwardAuth: Sendable, Equatable {
    /// An index into `ProxySettings.backends`.
    public var backend: Int
    /// The target of the request to the service.
    public var path: String
    /// The headers that are copied from the service's 2xx response to the request.
    public var copiedHeaders: [String]
    /// These headers are also removed from the frontend's other requests.
    public var reservesHeaders = true

    public init(backend: Int, path: String, copiedHeaders: [String] = []) {
        (self.backend, self.path, self.copiedHeaders) = (backend, path, copiedHeaders)
    }
}

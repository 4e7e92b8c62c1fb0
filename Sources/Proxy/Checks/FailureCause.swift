// FailureCause: why a health check failed, as far as that decides where requests go.

public enum FailureCause: String, Sendable {
    /// The server accepted the connection, and then didn't respond in time.
    case unanswered
    /// The server says that it can't serve, by status 404 or 503, or by gRPC's NOT_SERVING or UNAVAILABLE.
    case unavailable
    /// The server works, but has another role than the check asks for.
    case standby
    /// Any other failure, or none.
    case other

    init(status: Int) { self = status == 404 || status == 503 ? .unavailable : .other }

    /// The cause of an agreed verdict. Gossip and the log carry only its reason, so these beginnings are a wire format.
    public init(agreedReason reason: String) {
        self = Self.beginnings.first { reason.utf8.starts(with: $0.text.utf8) }?.cause ?? .other
    }

    private static let beginnings: [(text: String, cause: FailureCause)] = [
        ("no response", .unanswered), ("HTTP 404", .unavailable), ("HTTP 503", .unavailable),
        ("gRPC: not serving", .unavailable), ("gRPC: status 14", .unavailable),
        ("standby: ", .standby), ("Redis is a replica", .standby), ("Redis is a master", .standby),
    ]
}

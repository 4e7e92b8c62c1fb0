// FailureCause: why a health check failed, as far as that decides where requests go.
// Other nodes derive it from the words of the reason: see `WireText` before you change them.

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
}

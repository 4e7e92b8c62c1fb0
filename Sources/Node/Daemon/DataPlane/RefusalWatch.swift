// RefusalWatch: examples of failed requests, rejected messages, failed TLS handshakes, timeouts, and local shortages.
//
// The data plane gives one example of each cause per second. Each cause is logged once a minute per frontend or server,
// so that a misbehaving crawler can't fill the log. The status shows the latest examples.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

/// Keeps the latest refusals and limits how often they are logged. Pure.
struct RefusalWatch {
    /// The minimum interval between two events for the same cause.
    static let silence = Duration.seconds(60)
    /// The number of refusals in the status.
    static let latestMax = 16

    struct Refusal: Sendable, Equatable {
        var atMs: Int64
        var notice: ProxyNotice
    }

    private struct Cause: Hashable {
        let kind: ProxyNotice.Kind
        let reason: String
        /// The frontend of a request, the server of a response.
        let origin: String
    }

    /// Newest first, one for each cause.
    private(set) var latest: [Refusal] = []
    private var reportedAt: [Cause: Instant] = [:]

    /// Records notices, and returns those to log.
    /// - Parameter atMs: the time of day, for people.
    mutating func record(_ notices: [ProxyNotice], now: Instant, atMs: Int64) -> [ProxyNotice] {
        reportedAt = reportedAt.filter { $0.value.advanced(by: Self.silence) > now }
        return notices.filter { notice in
            let cause = Self.cause(notice)
            if notice.isEvent {
                latest.removeAll { Self.cause($0.notice) == cause }
                latest.insert(Refusal(atMs: atMs, notice: notice), at: 0)
                if latest.count > Self.latestMax { latest.removeLast() }
            }
            guard reportedAt[cause] == nil else { return false }
            reportedAt[cause] = now
            return true
        }
    }

    private static func cause(_ notice: ProxyNotice) -> Cause {
        Cause(
            kind: notice.kind, reason: notice.reason,
            origin: notice.isAboutClients ? notice.frontend : notice.destination)
    }
}

extension ProxyNotice {
    var event: EventKind { kind == .shortage ? .shortage : .refusal }

    /// Failed and denied requests are routine. They are only log lines, which stay out of the status and start no script.
    /// A `SchemeFact` has its own event, as a problem.
    var isEvent: Bool { ![.requestFailed, .requestDenied, .serverExpectsTLS, .redirectLoop].contains(kind) }

    /// The server, or how far the request got without one.
    fileprivate var destination: String {
        if !server.isEmpty { return "server \(server)" }
        return backend.isEmpty ? "frontend \(frontend)" : "backend \(backend)"
    }

    /// Whether a frontend's client caused the notice, rather than a server.
    var isAboutClients: Bool { [.requestRefused, .requestDenied, .clientHandshake, .clientTimeout].contains(kind) }

    /// In one line: where, what, and why.
    var text: MarkedText {
        let request = request.isEmpty ? "a request" : request
        let sent = "\(request) from \(client.host)"
        switch kind {
        case .requestRefused: return "frontend \(frontend) refused \(private: sent): \(reason)"
        case .responseRefused: return "server \(server): its response to \(private: request) was refused: \(reason)"
        case .clientHandshake:
            let peer = "with \(client.host)"
            if self.request.isEmpty { return "frontend \(frontend): no TLS connection \(private: peer): \(reason)" }
            return "frontend \(frontend): no TLS connection for \(private: "\(request) \(peer)"): \(reason)"
        case .serverHandshake: return "server \(server): no TLS connection for \(private: request): \(reason)"
        case .clientTimeout: return "frontend \(frontend) ended \(private: sent): \(reason)"
        case .serverTimeout: return "server \(server): its response to \(private: request) timed out: \(reason)"
        case .requestFailed, .serverExpectsTLS, .redirectLoop:
            return "\(destination): \(private: sent) failed: \(reason)"
        case .requestDenied: return "frontend \(frontend) didn't serve \(private: sent): \(reason)"
        case .shortage: return "server \(server) got no connection for \(private: request): \(reason)"
        }
    }
}

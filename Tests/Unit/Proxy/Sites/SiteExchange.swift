// SiteExchange: a simulated request, and what became of it.

@testable import Proxy

final class SiteExchange {
    struct Attempt {
        enum End {
            case notConnected
            /// The server has closed the connection. An idle one is `stale`.
            case closed, stale
            /// The proxy has taken the request away.
            case silence, failedCheck, errorResponse
            case other
        }

        let server: Int
        /// The connection has carried an earlier request.
        let isReused: Bool
        /// The connection is the client's own, so the server's limit doesn't apply.
        let isBound: Bool
        /// nil while it connects.
        var sentAt: Double?
        /// The server has read the request, as far as a proxy can tell.
        var mayBeExecuted = false
        var isWaiting = true
        var isReported = false
        /// The time for which it keeps the server busy.
        var work = 0.0
        var end: End?
    }

    let request: SiteRequest
    /// nil if the client has left first.
    var status: Int?
    var took = 0.0
    var attempts: [Attempt] = []
    /// The server of the client's cookie, if that was in service.
    var cookie: Int?
    /// Another server has responded.
    var hasLostSession = false
    var queuedAt: Double?
    /// Missing before its arrival and after its end.
    var slot = RequestSlot.missing
    /// Incremented when an attempt or a wait ends. An event that was scheduled with an earlier value is ignored.
    var step = 0
    /// Incremented when the timer is set. An expiry that was scheduled with an earlier value is ignored.
    var timer = 0

    init(_ request: SiteRequest) { self.request = request }

    /// The latest attempt.
    var attempt: Attempt {
        get { attempts[attempts.count - 1] }
        set { attempts[attempts.count - 1] = newValue }
    }

    var isOnServer: Bool { attempts.last.map { $0.end == nil } ?? false }
    var leavesAt: Double { request.time + request.patience }
}

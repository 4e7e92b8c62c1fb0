// ServerTraffic: how a group of servers is used, and how its requests end. Each attempt counts, so a retry on another
// server hides no failure. A TCP connection counts as one request, which succeeds when the server accepts it.

public struct ServerTraffic: Sendable, Equatable {
    /// The best result that the servers have had. The raw values are a wire format.
    public enum History: Int, Sendable {
        case unused, onlyErrors, succeeded
    }

    /// Requests, tunnels and kernel flows that are open now.
    public var sessions = 0
    /// Requests that wait for the head of their response now.
    public var waiting = 0
    public var requests = 0
    /// Requests with a status from 500, a broken response, or none.
    public var failures = 0
    public var responses = 0
    /// Responses with a status below 400.
    public var goodResponses = 0
    /// For servers of the new cohort: the 4xx that the old servers may have sent too (`ServedRequests`).
    public var strayResponses = 0
    /// Set by `since`, and also covers the time before `before`.
    public var history = History.unused
    /// The sum of the response times.
    public var latencyUs = 0
    /// For servers of the new cohort: one bit for each client, by a hash of its address.
    public var clients: UInt32 = 0
    public var failedClients: UInt32 = 0

    public init() {}

    private static var numbers: [WritableKeyPath<Self, Int>] { [\.sessions, \.waiting] + counters }
    private static var counters: [WritableKeyPath<Self, Int>] {
        [\.requests, \.failures, \.responses, \.latencyUs, \.goodResponses, \.strayResponses]
    }

    /// The best result among the counted requests.
    public var bestResult: History {
        let hasConnected = responses == 0 && requests > failures +| waiting
        // A response can break off after a good status.
        let haveAllFailed = failures > 0 && failures >= requests
        if hasConnected || goodResponses > 0 && !haveAllFailed { return .succeeded }
        return responses > 0 || failures > 0 ? .onlyErrors : .unused
    }

    public func adding(_ other: Self) -> Self {
        var sum = self
        for number in Self.numbers { sum[keyPath: number] = self[keyPath: number] +| other[keyPath: number] }
        (sum.clients, sum.failedClients) = (clients | other.clients, failedClients | other.failedClients)
        if other.history.rawValue > history.rawValue { sum.history = other.history }
        return sum
    }

    /// The growth of the counters, with the present gauges.
    public func since(_ before: Self) -> Self {
        var grown = self
        grown.history = bestResult
        for counter in Self.counters {
            grown[keyPath: counter] = max(0, self[keyPath: counter] -| before[keyPath: counter])
        }
        return grown
    }
}

/// The counters of a server that only `ServerTraffic` needs.
enum AttemptCounter: Int, CaseIterable {
    case waiting, unanswered, strayResponses
    /// `clients` in the low half, and `failedClients` in the high half.
    case clients
}

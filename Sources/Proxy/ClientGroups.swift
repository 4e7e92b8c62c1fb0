// ClientGroups: events counted by groups of client addresses, so that the status and a canary can tell one client's
// failures from everybody's. The number of groups is fixed, so a worker needs no table of clients.

/// The events that are counted by group.
public enum ClientEvent: Int, CaseIterable, Sendable {
    /// A request was served. A frontend also counts completed TLS handshakes.
    case served
    /// A backend's request failed. A frontend counts the requests that a login service failed.
    case failed
    /// See `BackendMetric.gaveUp`.
    case gaveUp
    /// A TLS handshake failed, other than by a peer that disconnected or didn't speak TLS.
    case rejected
    /// A frontend's 3xx and 4xx responses, from servers and to invalid requests.
    case redirected, refused
    /// A request from a private address named another client in a header, which the frontend removed.
    case untrustedForwarding

    /// Only frontends count the other events.
    static let ofBackends: [ClientEvent] = [.served, .failed, .gaveUp]
}

/// A snapshot of the counters of one backend or frontend.
public struct ClientGroups: Sendable, Equatable {
    public static var count: Int { 64 }
    /// The number of counters. Those of one event are adjacent, so a healthy site touches few cache lines.
    static var words: Int { count &* (ClientEvent.untrustedForwarding.rawValue &+ 1) }

    /// Empty until something is counted.
    private var values: [Int] = []

    public init() {}

    public subscript(event: ClientEvent, group group: Int) -> Int {
        get { values.isEmpty ? 0 : values[Self.offset(of: event, group: group)] }
        set {
            if values.isEmpty, newValue == 0 { return }
            if values.isEmpty { values = Array(repeating: 0, count: Self.words) }
            values[Self.offset(of: event, group: group)] = newValue
        }
    }

    /// The counts of all groups.
    public subscript(event: ClientEvent) -> [Int] { (0..<Self.count).map { self[event, group: $0] } }

    @inline(__always) static func offset(of event: ClientEvent, client: SocketAddress) -> Int {
        offset(of: event, group: group(of: client))
    }

    @inline(__always) static func offset(of event: ClientEvent, group: Int) -> Int {
        event.rawValue &* count &+ group
    }

    /// Fibonacci hashing, which puts neighbouring addresses into different groups.
    @inline(__always) static func group(of client: SocketAddress) -> Int {
        let folded = (client.high >> 32 | client.high << 32) ^ client.low
        return Int(truncatingIfNeeded: (folded &* 0x9e37_79b9_7f4a_7c15) >> 58)
    }
}

// MetricRows: what the numbers of a bulletin's row mean. The order of the cases is the format: add at the end, never change
// what a place means.

package import Proxy

/// A place in a row, by name.
package protocol RowPlace: RawRepresentable<Int>, Sendable {
    /// Of the places that this version knows.
    static var count: Int { get }
    /// What another node's figure at a place counts as at most.
    static func limit(_ place: Int) -> UInt64
}

private enum MetricLimit {
    /// 35,000 years of milliseconds, or a million requests a second for 35 years.
    static let count: UInt64 = 1 << 50
    /// Of bytes, and where each bit means something: all that a row has room for.
    static let wide: UInt64 = 1 << 62
}

/// What a node says about itself as a whole.
package enum NodePlace: Int, RowPlace, CaseIterable {
    case uptimeMs
    /// How long it has led and owned the VIP, 0 when it doesn't.
    case leadsMs, ownsMs
    /// The least that was left of its lease in the last second, 0 without one.
    case leaseLowMs
    /// Of its data plane: see `MetricTables.traffic`.
    case connections, inFlight, accepted, requests, responses1, responses2, responses3, responses4, responses5
    case retries, errors, refused, aborted, bytesIn, bytesOut
    case stateIndex
    /// In halves: a number of a row has 62 bits.
    case stateDigestHigh, stateDigestLow
    /// Datagrams it had sent to whom it told this, for that one to see how many are lost.
    case datagramsSent
    /// Of the binary it runs, see `Version.number`; 0 from one that doesn't tell.
    case version
    /// What it speaks, see `WireVersion`; 0 from one that doesn't tell.
    case wireVersion
    /// What keeps clients from it, and whom it doesn't hear: see `Runtime.linkFaults` and `Runtime.deafTo`.
    case linkFaults, deafTo
    /// 1 from a node that takes `Bulletin.tickets`.
    case sharesTickets
    /// 1 + the place of a frontend that most clients can't connect to; 0: none.
    case shutOut
    /// Processors that its process may use, and the part of the machine's time that its host took, in thousandths; how often the
    /// kernel made it stand still at that limit; 1 while requests wait for it: see `ProcessorFact`.
    case cpuLimit, cpuStandstills, cpuStolen, cpuShort
    /// The revision that it took and then replaced with a different file; 0 if there is none.
    case driftedFrom
    /// The node's part in canaries: see `CanaryFlags`.
    case canary

    package static let count = allCases.count

    package static func limit(_ place: Int) -> UInt64 {
        switch NodePlace(rawValue: place) {
        case .bytesIn, .bytesOut, .version, .linkFaults, .deafTo: MetricLimit.wide
        default: MetricLimit.count
        }
    }
}

/// What a node says about its work with a server.
package enum ServerPlace: Int, RowPlace {
    case sessions, connections, requests, retries, errors
    /// How long the answers took: the sum, and the first of the buckets.
    case latencySumUs, latency
    case errorsInRow = 23
    /// Answers with status 500 and above.
    case responses5

    package static let count = responses5.rawValue + 1

    package static func limit(_ place: Int) -> UInt64 { MetricLimit.count }
}

/// A row whose numbers have names. What an earlier version didn't tell is 0.
package struct Row<Place: RowPlace>: Sendable, Equatable {
    var values = [UInt64](repeating: 0, count: Place.count)

    init() {}

    package init(_ row: MetricRow) { values = (0..<Place.count).map { row[$0] } }

    /// What `subject` has of the metrics that others are told.
    init<Subject>(_ metrics: [Metric<Subject>], of subject: Subject) {
        for figure in metrics {
            guard let place = figure.place, case .count(let count) = figure.value(subject) else { continue }
            values[place] = UInt64(clamping: count)
        }
    }

    package subscript(place: Place) -> UInt64 {
        get { values[place.rawValue] }
        set { values[place.rawValue] = newValue }
    }

    /// Those of `metrics` that rows have.
    /// - Parameter name: in JSON; those without one are left out.
    static func metrics<Subject>(
        _ metrics: [Metric<Subject>], named name: (Metric<Subject>) -> String?
    ) -> [Metric<Row>] {
        metrics.compactMap { figure in
            guard let place = figure.place, let json = name(figure) else { return nil }
            return Metric<Row>.counter(json) { $0.values[place] }
        }
    }

    /// Adds what another node told: what it counted, and what is now only if it said so lately.
    mutating func add(_ other: Row, _ sums: SummedPlaces, isFresh: Bool) {
        for place in sums.counters { values[place] &+= other.values[place] }
        guard isFresh else { return }
        for place in sums.gauges { values[place] &+= other.values[place] }
    }
}

/// The places of those metrics that are added up over all nodes.
struct SummedPlaces: Sendable {
    static let traffic = SummedPlaces(MetricTables.traffic)
    static let server = SummedPlaces(MetricTables.server)

    let counters: [Int]
    let gauges: [Int]

    private init<Subject>(_ metrics: [Metric<Subject>]) {
        let summed = metrics.filter { $0.total != nil }
        counters = summed.filter { $0.kind == .counter }.compactMap(\.place)
        gauges = summed.filter { $0.kind == .gauge }.compactMap(\.place)
    }
}

package typealias NodeRow = Row<NodePlace>
typealias ServerRow = Row<ServerPlace>

extension NodeRow {
    /// - Parameter totals: of the data plane.
    package init(_ totals: Tally<WorkerMetric>) { self.init(MetricTables.traffic, of: totals) }

    package var stateDigest: UInt64 {
        get { (self[.stateDigestHigh] & 0xffff_ffff) << 32 | self[.stateDigestLow] & 0xffff_ffff }
        set { (self[.stateDigestHigh], self[.stateDigestLow]) = (newValue >> 32, newValue & 0xffff_ffff) }
    }

    package var row: MetricRow { MetricRow(name: "", values: values) }
}

extension ServerRow {
    private static var buckets: Range<Int> { ServerPlace.latency.rawValue..<ServerPlace.errorsInRow.rawValue }

    init(_ metrics: ServerMetrics) {
        self.init(MetricTables.server, of: metrics)
        self[.latencySumUs] = metrics.latency.sumUs
        values.replaceSubrange(Self.buckets, with: metrics.latency.counts)
        self[.errorsInRow] = UInt64(clamping: metrics.errorsInRow)
    }

    var latency: LatencyMetrics {
        var latency = LatencyMetrics()
        latency.sumUs = self[.latencySumUs]
        latency.counts = Array(values[Self.buckets])
        return latency
    }

    func row(of server: String) -> MetricRow { MetricRow(name: server, values: values) }
}

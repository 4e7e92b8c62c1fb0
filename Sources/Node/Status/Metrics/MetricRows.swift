// MetricRows: the meaning of the numbers in a bulletin's row. The order of the cases is the wire format: only append,
// and never change the meaning of an index.

package import Proxy

/// A named index into a row.
package protocol RowField: RawRepresentable<Int>, Sendable {
    /// The number of indices that this version knows.
    static var count: Int { get }
    /// The maximum to which another node's value at this index is clamped.
    static func limit(_ rowIndex: Int) -> UInt64
}

private enum MetricLimit {
    /// 35,000 years of milliseconds, or a million requests a second for 35 years.
    static let count: UInt64 = 1 << 50
    /// For byte counts and bit sets: the largest value that a row can hold.
    static let wide: UInt64 = 1 << 62
}

/// The fields of the row that a node sends about itself. The reserved ones keep the others at their indices.
package enum NodeField: Int, RowField, CaseIterable {
    case uptimeMs
    /// How long the node has been the leader and has owned the VIP; 0 if it isn't or doesn't.
    case leadsMs, ownsMs
    /// The minimum remaining lease time in the last second; 0 without a lease.
    case leaseLowMs
    /// The data plane's metrics: see `MetricTables.traffic`.
    case connections, inFlight, accepted, requests, responses1, responses2, responses3, responses4, responses5
    case retries, errors, refused, aborted, bytesIn, bytesOut
    case stateIndex
    /// The state digest, split in halves because a value in a row has only 62 bits.
    case stateDigestHigh, stateDigestLow
    /// The datagrams sent to the recipient so far, from which the recipient computes the packet loss.
    case datagramsSent
    /// The binary's version (see `Version.number`).
    case version
    /// The node's `WireVersion`.
    case wireVersion
    /// The node's link faults, and the peers from which it gets no gossip: see `Links`, `PeerDiagnosis`.
    case linkFaults, notReceivingFrom
    case reserved1
    /// 1 + the index of a frontend that most clients can't connect to; 0: none.
    case shutOut
    /// The CPU limit in thousandths of a CPU, the throttle count, the steal time in thousandths, and 1 while requests
    /// wait for CPU time: see `ProcessorFact`.
    case cpuLimit, cpuStandstills, cpuStolen, cpuShort
    /// The revision that the node applied and then replaced with a different file; 0 if there is none.
    case driftedFrom
    /// The node's part in canaries: see `CanaryFlags`.
    case canary
    case reserved2
    case reserved3
    /// The connections that the node serves at the VIPs.
    case vipConnections
    /// For evacuations: a number that changes at a reboot; the applied index once an evacuated node has no clients; and 1
    /// from a node that is shutting down.
    case machineBoot, vacatedIndex, isStopping
    /// Digests of the DNS credentials and of the gossip key that conceals them; 0 from a node that doesn't use any.
    case dnsCredentials, dnsCredentialsKey
    case reserved4
    /// The node's `Abilities`.
    case presentAbilities, absentAbilities
    case reserved5
    /// The state of the node's journals: see `JournalKeeper`.
    case eventsJournal, requestsJournal
    /// The time of day in milliseconds since 1970.
    case wallMs
    /// The node's `AlertMachine.Standing`, and the `CredentialsDigest` of its URLs; 0 without `alerts`.
    case alertsWorking, alertsReporting, alertURLs, alertURLsKey
    case reserved6
    /// The node's own `LinkTest`.
    case linkTest
    case reserved7
    /// `AlertMachine.Standing.attempts`.
    case alertAttempts
    case reserved8

    package static let count = allCases.count

    package static func limit(_ rowIndex: Int) -> UInt64 {
        switch NodeField(rawValue: rowIndex) {
        case .bytesIn, .bytesOut, .version, .linkFaults, .notReceivingFrom, .presentAbilities, .absentAbilities,
            .alertAttempts:
            MetricLimit.wide
        default: MetricLimit.count
        }
    }
}

/// The fields of the row that a node sends about one server.
package enum ServerField: Int, RowField {
    case sessions, connections, requests, retries, errors
    /// The response time histogram: its sum, and its first bucket.
    case latencySumUs, latency
    case errorsInRow = 23
    /// Responses with status 500 and above.
    case responses5
    /// Those among them that a retry replaced.
    case retried5
    /// The raw value of the node's `Avoidance`, or 0; and 1 for `ServerMetrics.servesAsLastResort`.
    case avoidance, servesAsLastResort

    package static let count = servesAsLastResort.rawValue + 1

    package static func limit(_ rowIndex: Int) -> UInt64 { MetricLimit.count }
}

/// A row with named fields. Fields that an older version doesn't send are 0.
package struct Row<Field: RowField>: Sendable, Equatable {
    var values = [UInt64](repeating: 0, count: Field.count)

    init() {}

    package init(_ row: MetricRow) {
        // Sharing the array also lets an unchanged row be recognised without comparing its values.
        values = row.values.count == Field.count ? row.values : (0..<Field.count).map { row[$0] }
    }

    /// The values of `subject` for those `metrics` that are sent to other nodes.
    init<Subject>(_ metrics: [Metric<Subject>], of subject: Subject) {
        for metric in metrics {
            guard let rowIndex = metric.rowIndex, case .count(let count) = metric.value(subject) else { continue }
            values[rowIndex] = UInt64(clamping: count)
        }
    }

    package subscript(rowIndex: Field) -> UInt64 {
        get { values[rowIndex.rawValue] }
        set { values[rowIndex.rawValue] = newValue }
    }

    /// The subset of `metrics` that rows contain, as metrics that read from a row.
    /// - Parameter name: gives the JSON name. Metrics without one are omitted.
    static func metrics<Subject>(
        _ metrics: [Metric<Subject>], named name: (Metric<Subject>) -> String?
    ) -> [Metric<Row>] {
        metrics.compactMap { metric in
            guard let rowIndex = metric.rowIndex, let json = name(metric) else { return nil }
            return Metric<Row>.counter(json) { $0.values[rowIndex] }
        }
    }

    /// Adds another node's row: its counters always, its gauges only if the row is fresh.
    mutating func add(_ other: Row, _ sums: SummedFields, isFresh: Bool) {
        for rowIndex in sums.counters { values[rowIndex] &+= other.values[rowIndex] }
        guard isFresh else { return }
        for rowIndex in sums.gauges { values[rowIndex] &+= other.values[rowIndex] }
    }
}

/// The row indices of the metrics that are summed over all nodes.
struct SummedFields: Sendable {
    static let traffic = SummedFields(MetricTables.traffic)
    static let server = SummedFields(MetricTables.server)

    let counters: [Int]
    let gauges: [Int]

    private init<Subject>(_ metrics: [Metric<Subject>]) {
        let summed = metrics.filter { $0.total != nil }
        counters = summed.filter { $0.kind == .counter }.compactMap(\.rowIndex)
        gauges = summed.filter { $0.kind == .gauge }.compactMap(\.rowIndex)
    }
}

package typealias NodeRow = Row<NodeField>
typealias ServerRow = Row<ServerField>

extension NodeRow {
    /// - Parameter totals: the data plane's counters.
    package init(_ totals: Tally<WorkerMetric>) { self.init(MetricTables.traffic, of: totals) }

    package var stateDigest: UInt64 {
        get { (self[.stateDigestHigh] & 0xffff_ffff) << 32 | self[.stateDigestLow] & 0xffff_ffff }
        set { (self[.stateDigestHigh], self[.stateDigestLow]) = (newValue >> 32, newValue & 0xffff_ffff) }
    }

    package var row: MetricRow { MetricRow(name: "", values: values) }
}

extension ServerRow {
    private static var buckets: Range<Int> { ServerField.latency.rawValue..<ServerField.errorsInRow.rawValue }

    init(_ metrics: ServerMetrics) {
        self.init(MetricTables.server, of: metrics)
        self[.latencySumUs] = metrics.latency.sumUs
        values.replaceSubrange(Self.buckets, with: metrics.latency.counts)
        self[.errorsInRow] = UInt64(clamping: metrics.errorsInRow)
        self[.avoidance] = UInt64(clamping: metrics.avoidance?.rawValue ?? 0)
        self[.servesAsLastResort] = metrics.servesAsLastResort ? 1 : 0
    }

    var avoidance: Avoidance? { Avoidance(rawValue: UInt8(clamping: self[.avoidance])) }

    var latency: LatencyMetrics {
        var latency = LatencyMetrics()
        latency.sumUs = self[.latencySumUs]
        latency.counts = Array(values[Self.buckets])
        return latency
    }

    func row(of server: String) -> MetricRow { MetricRow(name: server, values: values) }
}

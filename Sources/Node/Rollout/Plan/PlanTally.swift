// PlanTally: adds up the sampled requests that a change of configuration affects in the same way, and words each sum as
// a line of the plan.

import NodeSupport
import Proxy

struct PlanTally {
    private struct Item {
        let request: SampledRequest
        /// The traffic that the request's share refers to: its host, or the port of a TCP connection.
        let subject: String
        let weight: Double
    }

    private struct Sum {
        var weight = 0.0
        var isDisruptive = false
        /// The heaviest request, and its new path or location.
        var example: Item
        var destination: String?

        mutating func add(_ other: Sum) {
            weight += other.weight
            isDisruptive = isDisruptive || other.isDisruptive
            if other.example.weight > example.weight { (example, destination) = (other.example, other.destination) }
        }
    }

    /// The weight of an entry that only shows that a request occurred. It decides shares only where no other entry
    /// does.
    private static let exampleWeight = 0.0001
    /// Hosts that get a line of their own for one difference. The others share a line.
    private static let subjectsMax = 8

    private let items: [Item]
    private var totals: [String: Double] = [:]
    private var sums: [Comparison.Difference: [String: Sum]] = [:]
    private(set) var hosts: Set<String> = []
    private(set) var localAddresses: Set<SocketAddress> = []
    private(set) var total = 0.0

    init(_ entries: [SampleEntry]) {
        var items: [Item] = []
        for entry in entries {
            let request = entry.request
            let (host, port) = (request.host, "port \(request.local.port)")
            let subject = host.isEmpty ? port : request.traits.contains(.tcp) ? "\(host) on \(port)" : host
            let weight = max(Double(entry.weight), Self.exampleWeight)
            items.append(Item(request: request, subject: subject, weight: weight))
            totals[subject, default: 0] += weight
            total += weight
            hosts.insert(host)
            localAddresses.insert(request.local)
        }
        self.items = items
    }

    func count(isTCP: Bool) -> Int {
        Self.count(items.reduce(0) { $0 + ($1.request.traits.contains(.tcp) == isTCP ? $1.weight : 0) })
    }

    private static func count(_ weight: Double) -> Int { weight > 0 ? max(1, Int(weight)) : 0 }

    mutating func compare(by comparison: inout Comparison) {
        for item in items {
            guard let result = comparison.compare(item.request) else { continue }
            let sum = Sum(
                weight: item.weight, isDisruptive: result.isDisruptive, example: item, destination: result.destination)
            let isByHost = ![.portClosed, .vipRemoved, .noCertificate].contains(result.difference.kind)
            let subject = isByHost ? item.subject : ""
            if sums[result.difference]?[subject]?.add(sum) == nil {
                sums[result.difference, default: [:]][subject] = sum
            }
        }
    }

    var changes: [Plan.Change] {
        sums.flatMap { difference, sums in
            let sorted = sums.sorted { ($1.value.weight, $0.key) < ($0.value.weight, $1.key) }
            var changes = sorted.prefix(Self.subjectsMax).map { change(difference, $0.value, subjects: [$0.key]) }
            let others = sorted.dropFirst(Self.subjectsMax)
            guard var rest = others.first?.value else { return changes }
            for other in others.dropFirst() { rest.add(other.value) }
            changes.append(change(difference, rest, subjects: others.map(\.key)))
            return changes
        }
    }

    private func change(_ difference: Comparison.Difference, _ sum: Sum, subjects: [String]) -> Plan.Change {
        let request = sum.example.request
        let noun = request.traits.contains(.tcp) ? "connection" : "request"
        let amount = Plan.counted(Self.count(sum.weight), noun)
        var details = [
            request.head.isEmpty ? "from \(request.peer.host)" : "\(request.method) \(Plan.shown(request.target))"
        ]
        if let destination = sum.destination { details[0] += " -> \(Plan.shown(destination))" }
        if let cause = difference.cause { details.append(cause) }
        var text: String
        switch difference.kind {
        case .portClosed: text = "port \(difference.text) had \(amount) and would close"
        case .vipRemoved: (text, details) = ("VIP \(difference.text) is in use and would go", [amount] + details)
        case .noCertificate: (text, details) = ("no certificate would cover \(difference.text)", [amount] + details)
        default:
            let share = sum.weight / subjects.reduce(0) { $0 + (totals[$1] ?? 0) }
            let part = share < 0.001 ? "less than 0.1%" : StatusText.share(share)
            let verb = difference.dependsOn.isEmpty ? "would" : "may"
            text = "\(part) of \(noun)s to \(subjects.listed(atMost: 5)) \(verb) \(difference.text)"
        }
        text += " (\(details.joined(separator: ", ")))"
        if !difference.dependsOn.isEmpty {
            // The client and the rules may spell a header's name differently.
            var named: Set<String> = []
            let unknowns = difference.dependsOn.filter { named.insert($0.lowercased()).inserted }
            text += "; this depends on \(unknowns.listed), which the sample does not keep"
        }
        return Plan.Change(
            kind: difference.kind, text: text.printable, share: sum.weight / total, isDisruptive: sum.isDisruptive,
            isCertain: difference.dependsOn.isEmpty, example: request)
    }
}

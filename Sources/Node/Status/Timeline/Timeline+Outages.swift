// Timeline+Outages: one row for each time that clients weren't served. Pure.
//
// Each node that has clients records its own part (`OutageWatch`). Parts that touch, as before and after a move of the
// VIP, are one outage. Many outages of one backend share a row, and so do simultaneous ones of many backends.

import NodeConfiguration
import NodeSupport
import Proxy

extension Timeline {
    private static let outagePauseMs: Int64 = 5_000
    /// Outages matter more than other rows, so only this many become one.
    private static let outageSeriesMin = 10

    private struct Part {
        var event: KeptEvent
        /// nil while it lasts.
        var endMs: Int64?
        /// nil if the node went down before it had recorded them.
        var failures: UInt64?
        var served: UInt64 = 0
        /// `failures` lacks no node's count.
        var isCountComplete = false

        func touches(_ later: Part) -> Bool { endMs.map { later.event.atMs - $0 <= outagePauseMs } ?? true }
    }

    static func outages(_ events: [KeptEvent]) -> [Row] {
        let downs = Dictionary(grouping: events.filter { $0.kind == .nodeDown }, by: \.subject)
        let bySubject = Dictionary(
            grouping: events.filter { $0.kind == .problem || $0.kind == .problemOver }, by: \.subject)
        let all = bySubject.sorted { $0.key < $1.key }.flatMap { _, events in
            series(merged(parts(events, downs: downs)), countMin: outageSeriesMin) {
                continues($0.endMs, at: $1.event.atMs)
            }
        }
        func isSingleOfBackend(_ series: [Part]) -> Bool { series.count == 1 && !series[0].event.backend.isEmpty }
        let singles = Array(all.filter(isSingleOfBackend).joined())
        return all.filter { !isSingleOfBackend($0) }.compactMap(outage) + simultaneous(singles).compactMap(sharedOutage)
    }

    /// Groups the outages that have the same cause, and both begin and end in quick succession.
    private static func simultaneous(_ outages: [Part]) -> [[Part]] {
        let alike = Dictionary(grouping: outages) { $0.event.text }
        return alike.sorted { $0.key < $1.key }.flatMap { _, outages in
            bursts(outages) { $0.event.atMs }.flatMap { begun in bursts(begun) { $0.endMs ?? .max } }
        }
    }

    private static func bursts(_ outages: [Part], timeMs: (Part) -> Int64) -> [[Part]] {
        series(outages.sorted { timeMs($0) < timeMs($1) }, countMin: outageSeriesMin) {
            timeMs($1) - outagePauseMs <= timeMs($0)
        }
    }

    private static func parts(_ events: [KeptEvent], downs: [String: [KeptEvent]]) -> [Part] {
        var parts: [Part] = []
        var open: [String: Int] = [:]
        for event in events {
            if event.kind == .problem {
                open[event.node] = parts.count
                parts.append(Part(event: event, endMs: downs[event.node]?.first { $0.atMs >= event.atMs }?.atMs))
            } else if let index = open.removeValue(forKey: event.node) {
                parts[index].event.text = event.text
                parts[index].endMs = event.atMs
                parts[index].failures = event.failures
                parts[index].served = event.served
                parts[index].isCountComplete = true
            }
        }
        return parts
    }

    private static func merged(_ parts: [Part]) -> [Part] {
        var outages: [Part] = []
        for part in parts {
            guard var last = outages.last, last.touches(part) else {
                outages.append(part)
                continue
            }
            // The later part decides, because the end of an earlier one may be lost with its node.
            last.endMs = part.endMs.map { max($0, last.endMs ?? $0) }
            last.failures = sum([last, part])
            last.served = served([last, part])
            last.isCountComplete = last.isCountComplete && part.isCountComplete
            outages[outages.count - 1] = last
        }
        return outages
    }

    private static func sum(_ parts: [Part]) -> UInt64? {
        let counts = parts.compactMap(\.failures)
        return counts.isEmpty ? nil : counts.reduce(0) { $0 +| $1 }
    }

    private static func served(_ parts: [Part]) -> UInt64 { parts.reduce(0) { $0 +| $1.served } }

    /// One row for the outages of several backends, from the first start to the last end.
    private static func sharedOutage(_ group: [Part]) -> Row? {
        let outages = group.sorted { $0.event.atMs < $1.event.atMs }
        guard outages.count > 1, var whole = outages.first else { return outage(outages) }
        whole.event.backend = outages.map(\.event.backend).sorted().listed(atMost: namesMax)
        whole.endMs = outages.compactMap(\.endMs).max()
        whole.failures = sum(outages)
        whole.served = served(outages)
        whole.isCountComplete = outages.allSatisfy(\.isCountComplete)
        var row = outage([whole])
        row?.backend = ""
        row?.occurrences = outages.compactMap { outage([$0]) }
        return row
    }

    private static func outage(_ series: [Part]) -> Row? {
        guard let first = series.first, let last = series.last else { return nil }
        var row = Row(.outage, "", atMs: first.event.atMs)
        row.backend = first.event.backend
        row.endMs = last.endMs ?? .max
        if last.endMs != nil { row.durationMs = series.reduce(0) { $0 + ($1.endMs ?? 0) - $1.event.atMs } }
        var extent = row.durationMs.map { "for \(StatusText.age($0))" } ?? "not over yet"
        if series.count > 1 {
            row.occurrences = series.compactMap { outage([$0]) }
            extent = "\(series.count) times, last at \(StatusText.date(last.event.atMs)) UTC, in all \(extent)"
        }
        row.text = "\(row.backend.isEmpty ? "" : "\(row.backend), ")\(extent): \(last.event.text)"
        guard !row.backend.isEmpty, last.endMs != nil, let failures = sum(series) else { return row }
        row.failures = failures
        let bound = series.allSatisfy(\.isCountComplete) ? "" : "at least "
        row.text += "; \(bound)\(StatusText.count(failures, "request")) failed"
        // The first and the last second of a total outage have some successes too.
        let successes = served(series)
        if successes > max(1, failures / 4) { row.text += ", and \(StatusText.short(successes)) were served" }
        return row
    }
}

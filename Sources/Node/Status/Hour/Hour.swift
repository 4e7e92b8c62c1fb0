// Hour: the last hour of the cluster's and each backend's traffic in steps of 30s. Pure. See DESIGN.md.

package struct Hour: Sendable, Equatable {
    package static let stepMs: Int64 = 30_000
    package static let stepCount = 120
    static let backendsMax = 4_096

    /// The traffic of one step on all nodes, as clients saw it.
    package struct Sample: Sendable, Equatable {
        package var requests: Float = 0
        package var failures: Float = 0
        /// Response times in seconds; 0 without responses.
        package var p50: Float = 0
        package var p99: Float = 0
    }

    static let idle = [Sample](repeating: Sample(), count: stepCount)

    /// The time of day, milliseconds since 1970. It is in the last step of all arrays.
    package internal(set) var nowMs: Int64 = 0
    /// For how long the traffic of each step was counted. A step with 0 is a gap.
    package internal(set) var observedMs = [Int](repeating: 0, count: stepCount)
    package internal(set) var cluster = idle
    /// Only the backends that had traffic.
    package internal(set) var backends: [String: [Sample]] = [:]

    package func startMs(ofStep index: Int) -> Int64 {
        (nowMs / Self.stepMs - Int64(Self.stepCount - 1 - index)) * Self.stepMs
    }

    /// Drops everything that is an hour old at this time.
    /// - Returns: whether a new step has begun.
    @discardableResult
    mutating func advance(toMs wallMs: Int64) -> Bool {
        let passed = min(Self.stepCount, Int(wallMs / Self.stepMs - nowMs / Self.stepMs))
        nowMs = max(nowMs, wallMs)
        guard passed > 0 else { return false }
        observedMs.scroll(by: passed, filling: 0)
        cluster.scroll(by: passed, filling: Sample())
        for name in Array(backends.keys) {
            backends[name]?.scroll(by: passed, filling: Sample())
            if backends[name] == Self.idle { backends[name] = nil }
        }
        return true
    }

    /// Converts all times to a clock that is this far ahead. Differences below one step are ignored.
    mutating func adjustClock(byMs offsetMs: Int64) {
        guard abs(offsetMs) >= Self.stepMs else { return }
        nowMs += offsetMs
    }

    /// Changes one sample of a backend, unless the backend would exceed the limit.
    mutating func update(_ backend: String, step: Int = stepCount - 1, _ change: (inout Sample) -> Void) {
        guard backends.count < Self.backendsMax || backends[backend] != nil else { return }
        change(&backends[backend, default: Self.idle][step])
    }

    /// Takes the steps that another node has observed for longer.
    mutating func merge(_ other: consuming Hour) {
        other.adjustClock(byMs: nowMs - other.nowMs)
        other.advance(toMs: nowMs)
        // The other clock may already be in the next step.
        let lead = Int(other.nowMs / Self.stepMs - nowMs / Self.stepMs)
        // Complete steps differ by a second, because the nodes' seconds end at different times.
        let steps = observedMs.indices.dropFirst(lead).filter {
            other.observedMs[$0 - lead] > observedMs[$0] + min(observedMs[$0], 1_500)
        }
        for step in steps {
            (observedMs[step], cluster[step]) = (other.observedMs[step - lead], other.cluster[step - lead])
        }
        for name in Set(backends.keys).union(other.backends.keys).sorted() {
            let samples = other.backends[name] ?? Self.idle
            for step in steps { update(name, step: step) { $0 = samples[step - lead] } }
        }
    }
}

extension Array {
    /// Keeps the length and the storage.
    fileprivate mutating func scroll(by count: Int, filling element: Element) {
        removeFirst(count)
        append(contentsOf: repeatElement(element, count: count))
    }
}

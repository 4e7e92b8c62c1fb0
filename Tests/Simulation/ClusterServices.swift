// ClusterServices: a service on each node's machine, and the leadership check that watches it.
//
// The check runs every second, times out after a second, and needs two results in a row to change, like the scout's. A
// service may fail, hang, flap, or fail only on the VIP's owner.
//
// It draws from a generator of its own, so that runs without it stay as they are.

import Gossip

struct ServiceModel {
    enum Service: Equatable {
        case healthy, dead, hung
        /// Works during the first half of each period.
        case flapping(periodNs: UInt64, offsetNs: UInt64)
        /// Breaks under the load of clients.
        case failsAsOwner
    }

    struct Node {
        var service = Service.healthy
        var result = CheckResult.pending
        /// The last run contradicted `result`.
        var isInDoubt = false
        var isRunning = false
        /// Numbers the planned runs. Only the latest one happens.
        var run = 0
    }

    static let intervalNs: UInt64 = 1_000_000_000

    var random: SplitMix64
    var nodes: [Node]
}

extension ClusterWorld {
    func beginServices() {
        services = ServiceModel(
            random: SplitMix64(state: seed &* 49_979_687 &+ 13), nodes: nodes.map { _ in ServiceModel.Node() })
    }

    func set(_ service: ServiceModel.Service, at node: Int) {
        logEvent("n\(node)'s service is \(service)")
        services?.nodes[node].service = service
    }

    /// Gives one node or all nodes a random fault, repeatedly until `repairAll`.
    func disturbServices() {
        guard !isRepaired, var random = services?.random else { return }
        let flapping = ServiceModel.Service.flapping(
            periodNs: random.within(200_000_000...4_000_000_000), offsetNs: random.below(4_000_000_000))
        let service = random.pick([.healthy, .healthy, .dead, .hung, .failsAsOwner, flapping]) ?? .healthy
        let one = resolve(random.happens(500) ? .leader : .node(Int(random.below(UInt64(nodes.count)))))
        for node in random.happens(200) ? Array(nodes.indices) : [one] { set(service, at: node) }
        after(.nanoseconds(Int64(random.within(100_000_000...1_500_000_000)))) { $0.disturbServices() }
        services?.random = random
    }

    func repairServices() {
        for node in nodes.indices where services != nil {
            set(.healthy, at: node)
            services?.nodes[node].result = .passing(at: nil)
            finishCheck(node, passed: true)
        }
    }

    /// Called when the node's main process has started.
    func startCheck(_ node: Int) {
        guard services != nil else { return }
        services?.nodes[node].result = .pending
        step(node, .checked(.pending))
        planCheck(node, afterNs: 20_000_000)
    }

    func recheck(_ node: Int) {
        if services?.nodes[node].isRunning == false { planCheck(node, afterNs: 0) }
    }

    private func planCheck(_ node: Int, afterNs: UInt64) {
        services?.nodes[node].isRunning = false
        continueCheck(node, afterNs: afterNs) { $0.runCheck(node) }
    }

    private func continueCheck(_ node: Int, afterNs: UInt64, _ call: @escaping (ClusterWorld) -> Void) {
        services?.nodes[node].run += 1
        let run = services?.nodes[node].run
        after(.nanoseconds(Int64(afterNs))) { if $0.services?.nodes[node].run == run { call($0) } }
    }

    private func runCheck(_ node: Int) {
        guard let service = services?.nodes[node].service else { return }
        let passed =
            switch service {
            case .healthy: true
            case .dead, .hung: false
            case .flapping(let period, let offset): (now + offset) % period < period / 2
            case .failsAsOwner: !owners.contains(node)
            }
        let took = service == .hung ? ServiceModel.intervalNs : services?.random.within(1_000_000...10_000_000) ?? 0
        services?.nodes[node].isRunning = true
        continueCheck(node, afterNs: took) { $0.finishCheck(node, passed: passed, tookNs: took) }
    }

    private func finishCheck(_ node: Int, passed: Bool, tookNs: UInt64 = 0) {
        guard var check = services?.nodes[node] else { return }
        let contradicts = check.result != .pending && passed == (check.result == .failing)
        check.isInDoubt = contradicts && !check.isInDoubt
        if !check.isInDoubt {
            check.result = passed ? .passing(at: local(node)) : .failing
        } else if !passed {
            check.result = .passing(at: nil)
        }
        services?.nodes[node] = check
        let pause = ServiceModel.intervalNs / (check.isInDoubt ? 4 : 1)
        planCheck(node, afterNs: pause - min(pause, tookNs))
        step(node, .checked(check.result))
    }
}

// SimulatorCommand: parses the options of `simulator`, runs it, and prints a report through a callback.
//
// See `usage` for the options. A violation is reported with its seed, its step and a command to reproduce it.

package struct SimulatorCommand {
    private static let usage = """
        usage: simulator [--seeds N] [--seed S] [--nodes 1|2|3|5|7] [--seconds T] [--trace] [--fixed] [--mixed] [--slow-disks] [--bad-disks] [--witness] [--single] [--checks] [--network] [--forced] [--survivor] [--pair] [--messages] [--shrink] [--keep I,J,…]
          --seeds N     lives to run, from the first seed on (1)
          --seed S      the first seed (0)
          --nodes N     members of the cluster at first (3)
          --seconds T   virtual seconds of each life (60)
          --fixed       members, addresses and timings stay
          --single      the backend uses one server at a time, and operators switch it
          --checks      each node has a leadership check of a service that fails, flaps and hangs
          --network     another kind of life: nodes lose packets and miss backends, some only while they own the VIP
          --forced      another kind of life: a majority is lost, a survivor is forced, and the machines return, some with empty disks
          --survivor    another kind of life: the last node serves by itself, under faults of machines, gossip and the VIP's link
          --pair        another kind of life: two nodes under one fault at a time, and then one forgets the other
          --mixed       nodes of two wire versions: some begin with the former one and are upgraded when they restart
          --slow-disks  some disks, or all, take 50 to 600 ms for each write, all the time
          --bad-disks   disks are full, fail or stand still, some or all of them, also while all else is well
          --witness     one node only votes
          --trace       tell what happens
          --messages    the same, with every message that arrives
          --shrink      of a life that fails, find the faults that are needed for it
          --keep I,J,…  only these entries of the schedule happen; what --shrink prints
          --breakages   look for each deliberate fault in up to N lives (1000) of 10 s; debug builds only
          --breakage B  the same for one
        """

    private var first: UInt64 = 0
    private var count: UInt64 = 1
    private var nodes = 3
    private var seconds = 60
    private var logsEvents = false
    private var logsMessages = false
    private var shrinks = false
    private var isFixed = false
    private var isMixed = false
    private var hasSingleServer = false
    private var hasChecks = false
    private var hasNetworkFaults = false
    /// The option for a run that loses the majority.
    private var withoutQuorum: String?
    private var hasSlowDisks = false
    private var hasBadDisks = false
    private var hasWitness = false
    private var kept: [Int]?
    private var problem: String?
    private var searches = false
    /// The one breakage to look for.
    private(set) var only: String?
    /// Nanoseconds, for the metrics at the end only.
    private let clock: () -> UInt64

    package init(_ arguments: [String], clock: @escaping () -> UInt64) {
        self.clock = clock
        var rest = arguments[...]
        while let option = rest.popFirst() {
            switch option {
            case "--trace": logsEvents = true
            case "--messages": (logsEvents, logsMessages) = (true, true)
            case "--shrink": shrinks = true
            case "--fixed": isFixed = true
            case "--mixed": isMixed = true
            case "--single": hasSingleServer = true
            case "--checks": hasChecks = true
            case "--network": hasNetworkFaults = true
            case "--forced", "--survivor": withoutQuorum = option
            case "--pair": (withoutQuorum, nodes) = (option, 2)
            case "--slow-disks": hasSlowDisks = true
            case "--bad-disks": hasBadDisks = true
            case "--witness": hasWitness = true
            case "--breakages": searches = true
            case "--breakage": (searches, only) = (true, rest.popFirst())
            case "--keep":
                kept = rest.popFirst()?.split(separator: ",").compactMap { Int($0) }
            default:
                guard let value = rest.popFirst().flatMap({ UInt64($0) }), value <= 1 << 40 || option == "--seed" else {
                    problem = "\(option) is not an option, or lacks its number"
                    return
                }
                setOption(option, value)
            }
        }
    }

    private mutating func setOption(_ option: String, _ value: UInt64) {
        switch option {
        case "--seeds": count = value
        case "--seed": first = value
        case "--nodes":
            if [1, 2, 3, 5, 7].contains(value) {
                nodes = Int(value)
            } else {
                problem = "--nodes takes 1, 2, 3, 5 or 7"
            }
        case "--seconds": seconds = Int(value)
        default: problem = "\(option) is not an option"
        }
    }

    /// The exit status: 0 if all runs pass, 1 for a violation, 2 for invalid arguments.
    package func run(_ print: @escaping (String) -> Void) -> Int32 {
        if let problem {
            print("simulator: \(problem)\n\(Self.usage)")
            return 2
        }
        if searches { return searchBreakages(runsMax: count > 1 ? Int(count) : 1000, print) }
        if hasNetworkFaults { return runNetworkFaults(print) }
        if let withoutQuorum { return runWithoutQuorum(withoutQuorum, print) }
        let start = clock()
        var steps = 0
        var trace: UInt64 = 0
        for seed in first..<first + count {
            var simulation = ClusterRun(seed: seed, members: nodes, seconds: seconds, hasFiles: !isFixed)
            simulation.logsMessages = logsMessages
            simulation.settings.isMixed = isMixed
            simulation.settings.hasSingleServer = hasSingleServer
            simulation.settings.hasChecks = hasChecks
            if hasSlowDisks { simulation.settings.slowDisks(seed) }
            simulation.settings.hasBadDisks = hasBadDisks
            if hasWitness { simulation.settings.leadership.votesOnly = (0..<nodes).map { $0 == Int(seed) % nodes } }
            let end = simulation.run(keeping: kept, logging: logsEvents ? .streamed(print) : .silent)
            steps += end.steps
            trace = trace &* 31 &+ end.trace
            guard let violation = end.violation else { continue }
            report(simulation, end, violation, print)
            return 1
        }
        let took = Double((clock() - start) / 1_000_000) / 1000
        print(
            "\(count) seeds from \(first) on, \(nodes) nodes, \(seconds) s each: no violation "
                + "(\(steps) steps, \(took) s), trace \(String(trace, radix: 16))")
        return 0
    }

    private func runNetworkFaults(_ print: @escaping (String) -> Void) -> Int32 {
        for seed in first..<first + count {
            let logging: EventLogging = logsEvents ? .streamed(print) : .silent
            guard let violation = NetworkRun.live(seed: seed, members: nodes, seconds: seconds, logging: logging)
            else { continue }
            print("seed \(seed): \(violation)")
            print(
                "again: swift run -c release simulator --network --seed \(seed) --nodes \(nodes) --seconds \(seconds) --trace"
            )
            return 1
        }
        print("\(count) seeds from \(first) on, \(nodes) nodes, \(seconds) s each: no violation")
        return 0
    }

    private func runWithoutQuorum(_ option: String, _ print: @escaping (String) -> Void) -> Int32 {
        guard nodes > (option == "--forced" ? 2 : 1) else {
            print("simulator: \(option) needs more nodes")
            return 2
        }
        for seed in first..<first + count {
            let logging: EventLogging = logsEvents ? .streamed(print) : .silent
            let result =
                switch option {
                case "--forced": ForcedRun(seed: seed, members: nodes, logging: logging).run()
                case "--pair": PairRun(seed: seed, logging: logging).run()
                default: SurvivorRun(seed: seed, members: nodes, logging: logging).run()
                }
            guard let violation = result else { continue }
            print("seed \(seed): \(violation)")
            print("again: swift run -c release simulator \(option) --seed \(seed) --nodes \(nodes) --trace")
            return 1
        }
        print("\(count) seeds from \(first) on, \(nodes) nodes: no violation")
        return 0
    }

    private func report(_ simulation: ClusterRun, _ end: ClusterRun.End, _ violation: String, _ print: (String) -> Void)
    {
        print(
            "seed \(simulation.seed), step \(end.steps), at \(Double(end.nanoseconds / 1000) / 1_000_000) s: \(violation)"
        )
        print(simulation.settings.summary)
        var positions = kept
        if shrinks {
            let shrunk = ClusterShrinker(simulation).shrink(from: kept)
            print("\(shrunk.count) of \(simulation.schedule.faults.count) entries are needed:")
            for position in shrunk {
                let fault = simulation.schedule.faults[position]
                print(
                    "  \(position): episode \(fault.episode), \(Double(fault.at / 1000) / 1_000_000) s: \(fault.kind)")
            }
            positions = shrunk
        }
        if !logsEvents {
            print(simulation.run(keeping: positions, logging: .buffered).eventLog.suffix(60).joined(separator: "\n"))
        }
        let keep = positions.map { " --keep " + $0.map { "\($0)" }.joined(separator: ",") } ?? ""
        print(
            "again: swift run -c release simulator --seed \(simulation.seed) --nodes \(nodes) --seconds \(seconds)"
                + "\(isFixed ? " --fixed" : "")\(isMixed ? " --mixed" : "")\(hasSlowDisks ? " --slow-disks" : "")\(hasBadDisks ? " --bad-disks" : "")\(hasWitness ? " --witness" : "")\(hasSingleServer ? " --single" : "")\(hasChecks ? " --checks" : "")\(keep) --trace"
        )
    }
}

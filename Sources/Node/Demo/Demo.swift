// Demo: `triad demo` runs a whole cluster on this machine, injects failures under load, and reports what the clients
// saw and whether the failover guarantees ("promises") held.
//
// Everything runs in a `Lab`, so nothing is left behind however the demo ends. Single-threaded and blocking.

import Glibc
package import NodeSupport
import Proxy

package enum Demo {
    package static let command = Subcommand(
        name: "demo", summary: "run a cluster on this machine, inject failures and measure failover",
        options: [
            .value("seconds", "N", "set the minimum total duration in seconds (default 30)"),
            .flag("stay", "keep the cluster running afterwards, and print commands to inspect and break it"),
            .value(
                "fencing", "MODE",
                "select the fencing mode; auto (default) uses gate if nft works, otherwise wait; trust is as fast as gate but less safe",
                .words(["auto", "gate", "wait", "trust"])),
            .value(
                "scenario", "NAME",
                "measure one failover scenario, or all, instead of running the default steps, and print a table; "
                    + "NAME is one of \(scenarios.joined(separator: ", "))", .words(scenarios)),
            .value("picture", "FILE", "write an SVG chart of the `\(scaling)` scenario to FILE", .file),
            .value("repeat", "N", "repeat each scenario N times (default 3)"),
            .value("minutes", "N", "set the duration of the `busy` scenario (default 10)"),
            .value(
                "timings", "WHICH", "select the gossip timings: default, or lan for one fast network",
                .words(["default", "lan"])),
            .flag("ipv6", "uses IPv6 addresses throughout (scenarios only)"),
            .flag("https", "make the clients use HTTPS (scenarios only)"),
            .value(
                "binary", "FILE", "run the nodes with this binary instead of the current one (scenarios only)", .file),
            .value(
                "upgrade-to", "FILE",
                "upgrade to this binary in the `rolling` scenario; every second repetition downgrades again", .file),
        ],
        details: [
            "Starts three nodes, five of nine configured demo APIs and two clients in separate network namespaces. It then",
            "kills the leader, crashes the next one, stops and starts APIs, hands over leadership, and finally crashes all nodes",
            "but one, printing the effect on the clients at each step. Exits with 1 if a promise (failover guarantee) was broken.",
            "If the machine is too busy to measure a promise, the demo says so; only `--scenario` then exits with 1.",
            "Requires iproute2, and either root or user namespaces.",
        ],
        run: { given throws(UsageError) in
            var options = Options()
            options.seconds = try given.number("seconds", in: 1...3600) ?? options.seconds
            options.stays = given.has("stay")
            options.fencing = given["fencing"] ?? options.fencing
            options.scales = given["scenario"] == scaling
            options.picture = given["picture"]
            return run(options, try scenarioOptions(given, fencing: options.fencing))
        })

    /// Not part of `all`, because it injects no failover and prints its own table.
    private static let scaling = "scaling"
    private static let scenarios = ["all"] + LabScenario.allCases.map(\.rawValue) + [scaling]

    struct Options {
        var seconds = 30.0
        var stays = false
        var fencing = "auto"
        /// The scenario is `scaling`.
        var scales = false
        var picture: String?
    }

    private static func run(_ options: Options, _ scenarios: DemoScenarios.Options?) -> Int32 {
        do {
            if var scenarios {
                scenarios.isOwnUser = try becomeAbleToMakeNetworks()
                let signals = (try? SignalDescriptor.open([SIGINT, SIGTERM, SIGHUP])) ?? -1
                let isInterrupted = { LabSystem.isReadable(signals, withinMs: 0) }
                if options.scales {
                    return try DemoScaling.run(scenarios, picture: options.picture, interruption: isInterrupted)
                }
                return try DemoScenarios.run(scenarios, interruption: isInterrupted)
            }
            return try run(options, isOwnUser: try becomeAbleToMakeNetworks())
        } catch {
            LabSystem.say("triad demo: \(error)\n", to: STDERR_FILENO)
            return 1
        }
    }

    /// Returns nil without `--scenario`.
    private static func scenarioOptions(
        _ given: Arguments, fencing: String
    ) throws(UsageError) -> DemoScenarios.Options? {
        guard let name = given["scenario"] else { return nil }
        var options = DemoScenarios.Options(scenarios: LabScenario.allCases)
        if let scenario = LabScenario(rawValue: name) { options.scenarios = [scenario] }
        options.repetitions = try given.integer("repeat", in: 1...1000) ?? options.repetitions
        options.scenario.busyMinutes = try given.number("minutes", in: 0.01...1440) ?? options.scenario.busyMinutes
        options.cluster.fencing = fencing
        for name in ["binary", "upgrade-to"] {
            guard let file = given[name] else { continue }
            guard file.hasPrefix("/"), access(file, X_OK) == 0 else {
                throw UsageError("--\(name) \(file): expected the absolute path of an executable file")
            }
        }
        options.cluster.binary = given["binary"] ?? options.cluster.binary
        options.scenario.upgrade = given["upgrade-to"]
        options.isIPv6 = given.has("ipv6")
        options.cluster.isSecure = given.has("https")
        // Without the nftables gate, a new leader waits until the VIP must have expired in the old leader's kernel.
        if fencing == "wait" { options.scenario.crashMs = 1500 }
        if given["timings"] == "lan" {
            options.cluster.gossip = DemoScenarios.lan
            if fencing != "wait" { options.scenario.crashMs = 180 }
        }
        return options
    }

    /// Gains the right to create network namespaces; returns true if that required a user namespace. The process also
    /// leaves its original network namespace, because it couldn't return there after entering a lab host.
    private static func becomeAbleToMakeNetworks() throws(LabError) -> Bool {
        if (try? LabSystem.leaveNetwork()) != nil { return false }
        do throws(LabError) {
            try LabSystem.becomeRootOfOwn()
            try LabSystem.leaveNetwork()
            return true
        } catch {
            throw LabError(
                """
                cannot create network namespaces: this requires root or a user namespace, which this system denies
                (\(error)). Run `sudo triad demo`; in a container, also use --privileged.
                Or enable user namespaces with whichever of these settings the system has:
                  sysctl -w kernel.unprivileged_userns_clone=1
                  sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
                  sysctl -w user.max_user_namespaces=10000
                """)
        }
    }

    private static func run(_ options: Options, isOwnUser: Bool) throws -> Int32 {
        let signals = (try? SignalDescriptor.open([SIGINT, SIGTERM, SIGHUP])) ?? -1
        let isInterrupted = { LabSystem.isReadable(signals, withinMs: 0) }
        HiccupMeter.start()
        let lab = try Lab(forGood: true)
        lab.interruption = isInterrupted
        defer { lab.tearDown() }
        var steps: DemoSteps?
        do {
            var settings = LabClusterOptions(fencing: options.fencing, servesWithoutQuorum: true)
            // In a user namespace, some kernels accept the probe's rules but forward nothing.
            settings.forwardsInKernel = !isOwnUser && settings.mayBeGated && DemoConnection.isPossible(in: lab)
            if settings.forwardsInKernel, access("/proc/sys/net/ipv4/ip_forward", W_OK) != 0 {
                settings.forwardsInKernel = false
                LabSystem.say("/proc/sys is read-only, so IP forwarding stays off: the demo skips kernel forwarding\n")
            }
            let cluster = try LabCluster(lab, settings)
            let made = DemoSteps(cluster, seconds: options.seconds, isRoot: !isOwnUser)
            steps = made
            try made.run()
            if options.stays {
                try made.restartCrashedNodes()
                LabSystem.say(guide(cluster, isOwnUser: isOwnUser))
                while !isInterrupted() { LabSystem.pause(milliseconds: 100) }
                LabSystem.say("\n")
            }
            return made.isBroken ? 1 : 0
        } catch {
            if isInterrupted() {
                LabSystem.say("\ninterrupted; the demo cluster has been removed\n")
                return 130
            }
            LabSystem.say("\(steps?.cluster.logTails() ?? "")\n", to: STDERR_FILENO)
            guard steps?.wasBusy == true else { throw error }
            throw LabError("\(error)\nThis machine is too busy for the demo. Try again when a CPU core is free.")
        }
    }

    /// Commands for inspecting the cluster and injecting failures from another terminal.
    private static func guide(_ cluster: LabCluster, isOwnUser: Bool) -> String {
        let user = isOwnUser ? "--user=/proc/\(getpid())/ns/user --preserve-credentials " : ""
        let enter = { (host: LabHost) in "nsenter \(user)--net=\(host.path)" }
        let hosts = cluster.lab.network.hosts
        var text =
            "\nThe cluster runs until you press Ctrl-C here. From another terminal\(isOwnUser ? "" : " as root"):\n\n"
        text += "  # open a shell on a demo host\n"
        for host in hosts where !host.addresses.isEmpty {
            text += "  \(enter(host)) sh    # \(host.name) \(host.addresses[0])\n"
        }
        guard let client = hosts.first(where: { $0.name == LabNetwork.clientName }) else { return text }
        let triad = LabSystem.triad
        let status = "http://10.77.0.11:\(LabCluster.statusPort)"
        text += "\n  # inspect the cluster\n"
        text += "  \(enter(client)) \(triad) status --url \(status)\n"
        text += "  \(enter(client)) \(triad) watch --url \(status)\n"
        text += "  \(enter(client)) \(triad) load \(cluster.url) --rate 200 --new-connections\n"
        text += "\n  # drain a server, hand over leadership\n"
        text += "  \(enter(client)) \(triad) drain api/api_2 --url \(status) --token-file \(cluster.tokenFile)\n"
        text += "  \(enter(client)) \(triad) handover --url \(status) --token-file \(cluster.tokenFile)\n"
        text += "\n  # inject failures\n"
        for node in cluster.lab.nodes {
            guard let process = cluster.nodes[node] else { continue }
            let all = ((try? cluster.processes(node)) ?? []).map(String.init).joined(separator: " ")
            text += "  kill -9 \(process.pid)      # \(node)'s main process\n"
            text += "  kill -9 \(all)      # all processes of \(node)\n"
        }
        for number in cluster.apis.keys.sorted() {
            if let process = cluster.apis[number] { text += "  kill -9 \(process.pid)      # API #\(number)\n" }
        }
        text += "\n  # logs, configuration and data: \(cluster.lab.directory)\n"
        return text
    }
}

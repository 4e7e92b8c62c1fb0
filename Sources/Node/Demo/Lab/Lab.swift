// Lab: runs a real cluster on one machine, with a private network, processes that can't outlive it, and an exact record
// of VIP ownership. `triad demo` uses it.
//
// A lab is used by one thread at a time, and its calls block. It leaves nothing behind, even after kill -9. Its network
// namespaces are anonymous. Its processes run in a PID namespace whose init exits when a pipe from this process closes,
// and a wrapper shell then removes the directory.
//
// Every wait polls `interruption`, so that Ctrl-C can end a demo in the middle of a step.

import CLinux
import Glibc
import Proxy

/// A child process of the lab and the process group that it leads.
struct LabProcess {
    let name: String
    let pid: pid_t
    let output: String
    let errors: String
}

final class Lab {
    /// Scratch, logs, configuration and data of everything in the lab.
    let directory: String
    let network: LabNetwork
    let nodes: [String]
    private let holder: Holder
    private var monitor: LabProcess
    private var observer: LabProcess?
    /// Host names by the namespace IDs that `ip monitor` reports.
    private var namespaceNames: [Int: String] = [:]
    private var running: [LabProcess] = []
    /// The exit codes that `isRunning` has collected.
    private(set) var exitCodes: [pid_t: Int32] = [:]
    /// Nanoseconds to subtract from the wall clock to get CLOCK_BOOTTIME.
    private let wallOffset: UInt64
    private var marks = 0
    private var isOver = false
    /// When this returns true, every wait throws.
    var interruption: () -> Bool = { false }

    /// Builds the network and starts recording ownership.
    /// - Parameters:
    ///   - forGood: this thread enters the lab's PID namespace permanently, as a user namespace requires.
    ///     Otherwise it enters only to start the lab's processes.
    ///   - inMemory: keep logs and node data on tmpfs, so that other disk activity doesn't affect timings.
    ///   - isIPv6: use IPv6 addresses throughout.
    init(
        nodes: [String] = ["n1", "n2", "n3"], forGood: Bool = false, inMemory: Bool = false, isIPv6: Bool = false
    ) throws {
        self.nodes = nodes
        for tool in ["ip", "unshare"] where LabSystem.find(tool) == nil {
            throw LabError("\(tool) is missing: install \(tool == "ip" ? "iproute2" : "util-linux")")
        }
        directory = try LabSystem.makeTemporaryDirectory("triad-lab", inMemory: inMemory)
        holder = try Holder(directory, forGood: forGood)
        network = try LabNetwork(nodes: nodes, directory: directory, isIPv6: isIPv6)
        wallOffset = LabSystem.wallNanoseconds() - System.bootNanoseconds()
        let record = "\(directory)/ownership"
        let command = ["ip", "-ts", "-o", "monitor", "all-nsid", "address"]
        let errors = "\(directory)/ownership.errors"
        let pid = try holder.spawn(.init(command: command, output: record, errors: errors), in: network.bridge)
        monitor = LabProcess(name: "monitor", pid: pid, output: record, errors: errors)
        try identifyNamespaces()
    }

    /// Kills all processes. The directory is removed unless it contains a file named `keep`.
    func tearDown() {
        let all = isOver ? [] : running + [monitor]
        isOver = true
        for process in all { kill(-process.pid, SIGKILL) }
        // Reap the children first: the PID namespace can't end until all of them are reaped.
        for process in all { _ = LabSystem.exitCode(process.pid, wait: true) }
        running = []
        holder.end()
    }

    deinit { tearDown() }

    // MARK: waiting

    /// Polls `condition` until it holds. After the deadline, throws an error that includes `what`.
    /// - Returns: the elapsed time in milliseconds.
    @discardableResult
    func wait(
        _ what: String, seconds: Double = 60, _ condition: () throws -> Bool
    ) throws -> Double {
        let start = System.bootNanoseconds()
        while !(try condition()) {
            if interruption() { throw LabError("interrupted") }
            if Double(System.bootNanoseconds() - start) > seconds * 1e9 {
                throw LabError("timed out after \(seconds.formatted)s waiting for: \(what)")
            }
            LabSystem.pause(milliseconds: 10)
        }
        return Double(System.bootNanoseconds() - start) / 1e6
    }

    // MARK: processes

    /// Starts a process in a host of the network, as the leader of a process group of its own.
    func start(_ name: String, _ command: [String], on host: String, log: String) throws -> LabProcess {
        // Raise the priority, so that other load on this machine doesn't distort the measurements.
        let spawn = LabSystem.Spawn(command: command, output: log + ".out", errors: log + ".log", isRaised: true)
        let pid = try holder.spawn(spawn, in: try network.host(host))
        let process = LabProcess(name: name, pid: pid, output: log + ".out", errors: log + ".log")
        running.append(process)
        return process
    }

    /// Runs a `triad` command on a host, waits for it, and returns its exit code and output.
    func run(_ arguments: [String], on host: String, seconds: Double = 60) throws -> LabAnswer {
        marks += 1
        let log = "\(directory)/command-\(marks)"
        let process = try start("triad", [LabSystem.triad] + arguments, on: host, log: log)
        var code: Int32?
        try wait("triad \(arguments.joined(separator: " ")) ends", seconds: seconds) {
            code = LabSystem.exitCode(process.pid, wait: false)
            return code != nil
        }
        running.removeAll { $0.pid == process.pid }
        return LabAnswer(
            code: code ?? -1, output: LabSystem.readText(process.output) ?? "",
            errors: LabSystem.readText(process.errors) ?? "")
    }

    /// Sends a signal to the group, or to its leader alone.
    func signal(_ process: LabProcess, _ number: Int32, group: Bool) {
        kill(group ? -process.pid : process.pid, number)
    }

    /// Whether the leader of the group still runs.
    func isRunning(_ process: LabProcess) -> Bool {
        guard running.contains(where: { $0.pid == process.pid }) else { return false }
        guard let code = LabSystem.exitCode(process.pid, wait: false) else { return true }
        exitCodes[process.pid] = code
        running.removeAll { $0.pid == process.pid }
        return false
    }

    /// Waits for the group leader to exit, and returns its exit code.
    func waitForEnd(_ process: LabProcess, seconds: Double) throws -> Int32 {
        var code: Int32?
        try wait("\(process.name) ends", seconds: seconds) {
            code = LabSystem.exitCode(process.pid, wait: false)
            return code != nil
        }
        running.removeAll { $0.pid == process.pid }
        return code ?? -1
    }

    /// Converts a log timestamp (milliseconds since 1970) to CLOCK_BOOTTIME nanoseconds.
    func bootNanoseconds(wallMs: Int64) -> UInt64 {
        let wall = UInt64(max(0, wallMs)) * 1_000_000
        return wall > wallOffset ? wall - wallOffset : 0
    }

    // MARK: ownership

    /// Starts the observer. Ownership then means answering for the VIP rather than having the address, which differ
    /// when nftables rules (the gate) block a node.
    func observe() throws {
        guard observer == nil else { return }
        let log = "\(directory)/observer"
        let command = [LabSystem.triad, "observe", network.vip, "--interface", "eth0", "--log", "\(log).answers"]
        let process = try start("observer", command, on: LabNetwork.observerName, log: log)
        observer = process
        try wait("the observer sees the link") {
            guard isRunning(process) else {
                throw LabError("the observer exited: \(LabSystem.readText(process.errors) ?? "")")
            }
            return answersSoFar().completeTo > 0
        }
    }

    /// The observer's log as written so far; the latest replies may be missing.
    func answersSoFar() -> AnswerLog { AnswerLog(LabSystem.readText("\(directory)/observer.answers") ?? "") }

    /// The observer's log, after waiting until it is complete up to now.
    func answers() throws -> AnswerLog {
        let now = System.bootNanoseconds()
        var log = answersSoFar()
        try wait("the observer's log is complete") {
            log = answersSoFar()
            return log.completeTo >= now
        }
        return log
    }

    /// The ownership record, complete up to now.
    func ownership() throws -> OwnershipRecord {
        observer == nil ? try addresses() : try answers().ownership(network.stations)
    }

    /// The ownership record from address events. A marker address on the switch proves that no earlier event is
    /// missing.
    func addresses() throws -> OwnershipRecord {
        marks += 1
        let mark = network.isIPv6 ? "fd78::\(marks)/128" : "10.255.\(marks / 250 % 250).\(marks % 250)/32"
        try network.ip(["addr add \(mark) dev lo", "addr del \(mark) dev lo"], in: network.bridge)
        var events: [AddressEvent] = []
        try wait("the ownership record is complete") {
            events = readEvents()
            return events.contains { $0.address == mark && $0.isDeleted && $0.namespace == nil }
        }
        return try addressRecord(of: events)
    }

    /// The ownership record so far, which may lack the latest change. It starts no process, so it is suitable for
    /// polling.
    func ownershipSoFar() throws -> OwnershipRecord {
        observer == nil ? try addressRecord(of: readEvents()) : answersSoFar().ownership(network.stations)
    }

    /// A harmless error: at startup `ip monitor` reads /run/netns, and prints this for an entry that is stale or being
    /// changed. The lab's namespaces are anonymous, so they are never the cause.
    private static let namelessNamespace = "Error: Peer netns reference is invalid."

    private func addressRecord(of events: [AddressEvent]) throws -> OwnershipRecord {
        let lost = (LabSystem.readText(monitor.errors) ?? "").split(separator: "\n").filter {
            $0 != Self.namelessNamespace
        }
        if !lost.isEmpty { throw LabError("the ownership record is incomplete: \(lost.joined(separator: "; "))") }
        return OwnershipRecord(
            changes: events.compactMap { event in
                guard event.address == "\(network.vip)/\(network.vipPrefix)", let number = event.namespace,
                    let node = namespaceNames[number]
                else { return nil }
                return .init(at: event.at - wallOffset, node: node, owns: !event.isDeleted)
            })
    }

    /// Adds a unique address on each host until the monitor reports it. This proves that the monitor covers the host,
    /// and reveals the host's namespace ID.
    private func identifyNamespaces() throws {
        for (index, host) in network.hosts.enumerated() {
            let probe = network.isIPv6 ? "fd79::\(index + 1)/128" : "10.254.0.\(index + 1)/32"
            try wait("the address monitor reports \(host.name)") {
                try network.ip(["addr add \(probe) dev lo", "addr del \(probe) dev lo"], in: host)
                guard let event = readEvents().first(where: { $0.address == probe }), let number = event.namespace
                else { return false }
                namespaceNames[number] = host.name
                return true
            }
        }
    }

    private func readEvents() -> [AddressEvent] {
        (LabSystem.readText(monitor.output) ?? "").split(separator: "\n").compactMap { AddressEvent(line: $0) }
    }

    // MARK: the PID namespace

    /// The init process of the lab's PID namespace, and the pipe that keeps it alive.
    private final class Holder {
        private let namespace: Int32
        private let pipe: Int32
        private let pid: pid_t
        private let isForGood: Bool
        private var isOver = false

        init(_ directory: String, forGood: Bool) throws(LabError) {
            var ends: [Int32] = [0, 0]
            if clinux_pipe_nonblocking(&ends) < 0 { throw LabError(call: "pipe") }
            defer { System.close(ends[0]) }
            // `cat` needs blocking reads.
            _ = fcntl(ends[0], F_SETFL, 0)
            // The first process of a namespace inherits its orphans: with SIGCHLD ignored they leave no zombies.
            let first = "trap '' CHLD; read -r pid rest </proc/self/stat; echo $pid; exec cat >/dev/null"
            let around =
                "trap '' INT TERM HUP; unshare --pid --fork --kill-child sh -c \"$1\"; "
                + "[ -e \"$2/keep\" ] || rm -rf \"$2\""
            let output = "\(directory)/holder"
            let errors = "\(directory)/holder.errors"
            let pid = try LabSystem.spawn(
                .init(
                    command: ["sh", "-c", around, "sh", first, directory], output: output, errors: errors,
                    input: ends[0]))
            var inner: String?
            for _ in 0..<15_000 where inner == nil {
                let text = LabSystem.readText(output) ?? ""
                if text.hasSuffix("\n") { inner = String(text.dropLast()) }
                if let failure = LabSystem.readText(errors), !failure.isEmpty { break }
                LabSystem.pause(milliseconds: 2)
            }
            guard let inner else {
                System.close(ends[1])
                throw LabError(
                    "cannot create a PID namespace: \(LabSystem.readText(errors) ?? "unshare did not start")")
            }
            namespace = open("/proc/\(inner)/ns/pid", O_RDONLY | O_CLOEXEC)
            if namespace < 0 { throw LabError(call: "/proc/\(inner)/ns/pid") }
            pipe = ends[1]
            self.pid = pid
            isForGood = forGood
            if forGood { try LabSystem.enterProcesses(namespace) }
        }

        deinit { end() }

        func spawn(_ spawn: LabSystem.Spawn, in host: LabHost) throws(LabError) -> pid_t {
            try LabSystem.inside(host.descriptor) { () throws(LabError) in
                if isForGood { return try LabSystem.spawn(spawn) }
                return try LabSystem.insideProcesses(namespace) { () throws(LabError) in try LabSystem.spawn(spawn) }
            }
        }

        /// Every process in the namespace is gone when this returns.
        func end() {
            if isOver { return }
            isOver = true
            System.close(pipe)
            System.close(namespace)
            _ = LabSystem.exitCode(pid, wait: true)
        }
    }
}

/// The exit code and output of a command.
struct LabAnswer {
    var code: Int32
    var output: String
    var errors: String
}

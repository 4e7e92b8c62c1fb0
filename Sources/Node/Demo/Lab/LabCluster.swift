// LabCluster: real nodes, demo APIs and clients in a `Lab`, with operations to kill, crash, freeze, terminate and
// restart nodes. `triad demo` uses it.
//
// Use it only on the lab's thread. Its calls block.

import Glibc
import NodeStatus
import Proxy

/// The kind of cluster to build.
struct LabClusterOptions {
    var fencing = "wait"
    /// The APIs that run from the start, of the nine in the configuration.
    var apis = [1, 2, 3, 4, 5]
    /// More keys of the section `gossip`, in JSON5.
    var gossip = ""
    /// More keys of the backend, in JSON5.
    var backend = ""
    /// More lines for the top level of the configuration, in JSON5.
    var extra = ""
    /// The kernel forwards port `LabCluster.kernelPort` to the APIs.
    var forwardsInKernel = false
    /// The last node serves without a quorum. Earlier releases reject this key, so only the default steps and a pair set it.
    var servesWithoutQuorum = false
    /// Clients use HTTPS.
    var isSecure = false
    /// The nodes' initial binary. Clients and commands always use `LabSystem.triad`.
    var binary = LabSystem.triad

    /// The fencing mode may use the nftables gate, so ownership must be measured by who answers for the VIP.
    var mayBeGated: Bool { fencing == "auto" || fencing == "gate" }
}

/// A steady client in the lab and the log that it writes.
struct LabLoad {
    let process: LabProcess
    let log: String

    /// The requests that have ended so far.
    func results() -> [LoadResult] {
        let text = LabSystem.readText(log) ?? ""
        // Skip a partly written last line.
        let whole = text[..<(text.lastIndex(of: "\n") ?? text.startIndex)]
        return whole.split(separator: "\n").compactMap { LoadResult(line: $0) }
    }

    /// When the latest request ended. Reads only the tail of the log, so it is suitable for polling.
    var lastEnd: UInt64? {
        let text = LabSystem.readTail(log, bytes: 4096) ?? ""
        return text[..<(text.lastIndex(of: "\n") ?? text.startIndex)].split(separator: "\n").last
            .flatMap { LoadResult(line: $0) }?.end
    }

    /// The client's output.
    var summary: String { LabSystem.readText(process.output) ?? "" }
}

final class LabCluster {
    var url: String {
        options.isSecure
            ? "https://\(lab.network.endpoint(lab.network.vip, 443))/"
            : "http://\(lab.network.endpoint(lab.network.vip, 80))/"
    }
    static let statusPort: UInt16 = 8084
    static let kernelPort = 81

    let lab: Lab
    let options: LabClusterOptions
    /// Per-node overrides of `options.binary`, applied at the node's next start.
    var binaries: [String: String] = [:]
    private(set) var nodes: [String: LabProcess] = [:]
    private(set) var apis: [Int: LabProcess] = [:]
    private var loads = 0
    private var downLinks: [String] = []

    /// Writes every node's files; starts nothing.
    init(_ lab: Lab, _ options: LabClusterOptions = LabClusterOptions()) throws {
        self.lab = lab
        self.options = options
        if options.mayBeGated { try lab.observe() }
        let keygen = try lab.run(["keygen"], on: LabNetwork.clientName)
        guard keygen.code == 0 else { throw LabError("triad keygen: \(keygen.errors)") }
        if options.isSecure { try makeCertificate() }
        for node in lab.nodes {
            // A node serves alone only while its router responds.
            if options.servesWithoutQuorum { try lab.network.addDefaultRoute(at: node) }
            try LabSystem.makeDirectory(directory(node))
            try LabSystem.write("\(directory(node))/gossip.key", keygen.output)
            try LabSystem.write("\(directory(node))/admin.token", Self.token + "\n")
            try LabSystem.write("\(directory(node))/triad.json5", try configuration())
        }
    }

    /// Creates one self-signed certificate for all nodes. Clients send no SNI, so it is also the default certificate.
    private func makeCertificate() throws {
        let command = [
            "openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "2",
            "-subj", "/CN=lab.example", "-addext", "subjectAltName=DNS:lab.example", "-keyout", "\(certificate).key",
            "-out", "\(certificate).pem",
        ]
        let openssl = try lab.start("openssl", command, on: LabNetwork.clientName, log: certificate)
        guard try lab.waitForEnd(openssl, seconds: 15) == 0 else {
            throw LabError(
                "cannot create a certificate for HTTPS: \(LabSystem.readText(openssl.errors) ?? "") (install openssl)")
        }
    }

    private var certificate: String { "\(lab.directory)/lab" }

    private static let token = "token-of-the-lab"
    var tokenFile: String { "\(lab.directory)/\(lab.nodes[0])/admin.token" }

    /// Where a node's files are.
    func directory(_ node: String) -> String { "\(lab.directory)/\(node)" }

    private func configuration() throws -> String {
        let members = try lab.nodes.map {
            "    { id: \"\($0)\", address: \"\(try lab.network.host($0).addresses[0])\" },\n"
        }
        let servers = (1...9).map {
            "      { id: \"api_\($0)\", address: \"\(lab.network.endpoint(lab.network.api($0), 8080))\" },\n"
        }
        let front =
            options.isSecure
            ? """
            port: 443, tls: { certificates: [{ file: "\(certificate).pem", keyFile: "\(certificate).key" }], \
            defaultCertificate: "lab.example" }
            """ : "port: 80"
        let vip = "\(lab.network.vip)/\(lab.network.vipPrefix)"
        let leadership = options.servesWithoutQuorum ? "leadership: { withoutQuorum: \"serve\" }," : ""
        let kernel =
            ", { name: \"kernel\", port: \(Self.kernelPort), mode: \"tcp\", forward: \"kernel\", backend: \"api\" }"
        return """
            {
              cluster: "lab",
              nodes: [
            \(members.joined())  ],
              vip: [
                { address: "\(vip)", interface: "eth0", fencing: "\(options.fencing)" },
              ],
              gossip: { keyFile: "gossip.key", \(options.gossip) },
              status: { tokenFile: "admin.token" },
              data: "data",
              \(leadership)
              \(options.extra)
              frontends: [ { name: "http", \(front), mode: "http", backend: "api" }\(options.forwardsInKernel ? kernel : "") ],
              backends: [ {
                name: "api", balance: "roundrobin", \(options.backend)
                check: {
                  type: "http", path: "/health", expect: 200, interval: "1s", timeout: "500ms",
                  rise: 2, fall: 2,
                },
                servers: [
            \(servers.joined())    ],
              } ],
            }

            """
    }

    // MARK: nodes

    func start(_ node: String) throws {
        let config = "\(directory(node))/triad.json5"
        let command = [binary(node), "run", "--config", config, "--node", node]
        nodes[node] = try lab.start(node, command, on: node, log: "\(lab.directory)/\(node)")
    }

    func binary(_ node: String) -> String { binaries[node] ?? options.binary }

    func startAll() throws {
        for number in options.apis { try startAPI(number) }
        // The APIs must be up before the first health check, because the next one may be much later.
        for number in options.apis { try waitForAPI(number) }
        for node in lab.nodes { try start(node) }
        for node in lab.nodes { try waitForAnswer(node) }
    }

    /// Waits for a node's status port. If the node exits instead, throws an error that includes its log.
    func waitForAnswer(_ node: String) throws {
        try lab.wait("\(node) responds on its status port") {
            if status(node) != nil { return true }
            guard lab.isRunning(try process(node)) else {
                throw LabError(
                    "\(node) exited during startup:\n\(LabSystem.readText("\(lab.directory)/\(node).log") ?? "")")
            }
            return false
        }
    }

    private func process(_ node: String) throws -> LabProcess {
        guard let process = nodes[node] else { throw LabError("\(node) was never started") }
        return process
    }

    /// kill -9 of only the main process. The fence process survives and releases the VIP.
    func killMain(_ node: String) throws { lab.signal(try process(node), SIGKILL, group: false) }

    /// kill -9 of all the node's processes. They are stopped first, so that none can react to another's exit.
    func killAll(_ node: String) throws {
        let all = try processes(node)
        for pid in all { kill(pid, SIGSTOP) }
        for pid in all { kill(pid, SIGKILL) }
    }

    /// Simulates a power failure: the link goes down along with the processes.
    func crash(_ node: String) throws {
        let all = try processes(node)
        for pid in all { kill(pid, SIGSTOP) }
        try lab.network.setLink(node, up: false)
        for pid in all { kill(pid, SIGKILL) }
        downLinks.append(node)
    }

    func freeze(_ node: String) throws {
        for pid in try processes(node) { kill(pid, SIGSTOP) }
    }

    func thaw(_ node: String) throws {
        for pid in try processes(node) { kill(pid, SIGCONT) }
    }

    /// All processes of a node, with the main process last so that the fence can't react to a signal sent to it.
    func processes(_ node: String) throws -> [pid_t] {
        let main = nodes[node]?.pid
        return LabSystem.processes(inNetwork: try lab.network.host(node).descriptor)
            .sorted { ($0 == main ? 1 : 0, $0) < ($1 == main ? 1 : 0, $1) }
    }

    /// SIGTERM to the main process, as a service supervisor sends it.
    func terminate(_ node: String) throws { lab.signal(try process(node), SIGTERM, group: false) }

    /// Whether a node's main process has ended.
    func hasEnded(_ node: String) -> Bool { nodes[node].map { !lab.isRunning($0) } ?? true }

    /// The exit code of a node's main process; nil while it runs.
    func exitCode(_ node: String) -> Int32? { nodes[node].flatMap { lab.exitCodes[$0.pid] } }

    /// Starts a node again after its processes ended, with its link up.
    func bringBack(_ node: String) throws {
        let old = try process(node)
        try lab.wait("every process of \(node) is gone", seconds: 60) {
            // An orphaned fence process needs a moment to release the VIP, and must finish before its successor starts.
            try !lab.isRunning(old) && processes(node).isEmpty
        }
        if downLinks.contains(node) {
            try lab.network.setLink(node, up: true)
            downLinks.removeAll { $0 == node }
        }
        try start(node)
    }

    // MARK: APIs

    func startAPI(_ number: Int) throws {
        let command = [
            LabSystem.triad, "api", "--id", "\(number)", "--address", lab.network.api(number), "--port", "8080",
        ]
        let log = "\(lab.directory)/api-\(number)"
        apis[number] = try lab.start("API #\(number)", command, on: LabNetwork.apisName, log: log)
    }

    private func waitForAPI(_ number: Int) throws {
        let client = try lab.network.host(LabNetwork.clientName)
        guard let address = SocketAddress(address: lab.network.api(number), port: 8080) else { return }
        try lab.wait("API #\(number) responds") { LabHTTP.get("/health", of: address, from: client)?.status == 200 }
    }

    func signalAPI(_ number: Int, _ signal: Int32) throws {
        guard let process = apis[number] else { throw LabError("API #\(number) was never started") }
        lab.signal(process, signal, group: true)
    }

    // MARK: queries

    /// A node's own status; nil if it doesn't respond.
    func status(_ node: String) -> LabStatus? { report(node).map(LabStatus.init) }

    /// A node's raw status report; nil if it doesn't respond.
    func report(_ node: String) -> StatusReport? {
        guard let answer = ask("/status", at: node), answer.status == 200 else { return nil }
        return StatusReport(json: answer.body)
    }

    /// Whether the node's `/ready` returns 200.
    func isReady(_ node: String) -> Bool { ask("/ready", at: node)?.status == 200 }

    private func ask(_ path: String, at node: String) -> (status: Int, body: [UInt8])? {
        guard let host = try? lab.network.host(node), let client = try? lab.network.host(LabNetwork.clientName),
            let address = SocketAddress(address: host.addresses[0], port: Self.statusPort)
        else { return nil }
        return LabHTTP.get(path, of: address, from: client)
    }

    /// Whether every node reports that the nftables gate is active.
    var isGated: Bool { lab.nodes.allSatisfy { status($0)?.fencing == "gate" } }

    /// Runs an admin command against a node.
    func operate(_ arguments: [String], at node: String) throws -> LabAnswer {
        let address = try lab.network.host(node).addresses[0]
        let url = "http://\(lab.network.endpoint(address, Int(Self.statusPort)))"
        return try lab.run(arguments + ["--url", url, "--token-file", tokenFile], on: LabNetwork.clientName)
    }

    /// The VIP's current owner; nil unless there is exactly one. Suitable for polling.
    func owner() throws -> String? {
        let owners = try lab.ownershipSoFar().owners
        return owners.count == 1 ? owners[0] : nil
    }

    /// Waits until one node owns the VIP, other than `other`.
    @discardableResult
    func waitForOwner(besides other: String? = nil, seconds: Double = 60) throws -> String {
        var found: String?
        try lab.wait("a node\(other.map { " other than \($0)" } ?? "") owns the VIP", seconds: seconds) {
            found = try owner()
            return found != nil && found != other
        }
        return found ?? ""
    }

    /// Waits until the nodes report the same state, term and leader, and each satisfies `condition`.
    /// - Returns: the elapsed time in milliseconds.
    @discardableResult
    func waitForAgreement(
        _ what: String, among asked: [String]? = nil, seconds: Double = 60,
        _ condition: (LabStatus) -> Bool = { _ in true }
    ) throws -> Double {
        let asked = asked ?? lab.nodes
        var last = ""
        do {
            return try lab.wait("all of \(asked.joined(separator: ", ")) agree: \(what)", seconds: seconds) {
                let views = asked.map { status($0) }
                last = views.map { view in
                    guard let view else { return "unreachable" }
                    return "\(view.node) \(view.role) term \(view.term) leader \(view.leader ?? "-") "
                        + "index \(view.index) digest \(view.digest) up \(view.up.joined(separator: " "))"
                }.joined(separator: "; ")
                guard let first = views.first ?? nil, first.leader != nil else { return false }
                return views.allSatisfy { view in
                    guard let view else { return false }
                    return view.index == first.index && view.digest == first.digest && view.leader == first.leader
                        && view.term == first.term && condition(view)
                }
            }
        } catch let problem as LabError {
            throw LabError("\(problem); last seen: \(last)")
        }
    }

    /// Waits until the nodes agree, the VIP has one owner, and exactly these APIs are up on every node.
    func waitUntilSettled(up numbers: [Int]? = nil, seconds: Double = 60) throws {
        let expected = (numbers ?? options.apis).map { "api_\($0)" }
        try waitForOwner(seconds: seconds)
        try waitForAgreement("\(expected.joined(separator: " ")) up", seconds: seconds) { status in
            status.quorum
                && status.servers.allSatisfy { server in
                    server.health == (expected.contains(server.id) ? "up" : "down")
                }
        }
    }

    // MARK: clients

    /// Starts a `triad load` client, which runs until it is stopped.
    func startLoad(
        _ name: String, rate: Int = 100, newConnections: Bool = false, connections: Int = 8,
        on host: String = LabNetwork.clientName, more: [String] = []
    ) throws -> LabLoad {
        loads += 1
        let log = "\(lab.directory)/load-\(loads)-\(name)"
        var command = [LabSystem.triad, "load", url, "--rate", "\(rate)"]
        // A closed-loop client's request log would fill the disk.
        if !more.contains("--closed-loop") { command += ["--log", "\(log).requests"] }
        command += newConnections ? ["--new-connections"] : ["--connections", "\(connections)"]
        let process = try lab.start(name, command + more, on: host, log: log)
        return LabLoad(process: process, log: "\(log).requests")
    }

    /// Starts downloads and WebSockets on the client host, which run until they are stopped.
    func startStreams(_ options: [String], at url: String? = nil) throws -> LabLoad {
        loads += 1
        let log = "\(lab.directory)/streams-\(loads)"
        let command = [LabSystem.triad, "streams", url ?? self.url, "--log", "\(log).requests"] + options
        let process = try lab.start("streams", command, on: LabNetwork.clientName, log: log)
        return LabLoad(process: process, log: "\(log).requests")
    }

    /// Stops a client with SIGINT, waits for its open requests, and returns all its results.
    func stop(_ load: LabLoad) throws -> [LoadResult] {
        lab.signal(load.process, SIGINT, group: false)
        _ = try lab.waitForEnd(load.process, seconds: 60)
        return load.results()
    }

    // MARK: after a failure

    /// The last lines of every node's log.
    func logTails(lines: Int = 30) -> String {
        lab.nodes.map { node in
            let text = LabSystem.readText("\(lab.directory)/\(node).log") ?? "no log\n"
            let tail = text.split(separator: "\n", omittingEmptySubsequences: false).suffix(lines + 1)
            return "--- \(node)\n" + tail.joined(separator: "\n")
        }.joined()
    }
}

// WaitingNode: an admitted machine that the cluster's file doesn't list yet, because the cluster may have to
// wait for a further one. It polls the cluster, and starts as soon as the file lists it. This runs before any other part
// of the node exists.

import Glibc
import Gossip
import NodeAdminAPI
import NodeAdminServer
import NodeConfiguration
import NodeRollout
import NodeSupport
import Proxy

enum WaitingNode {
    private static let pauseMs: UInt32 = 1_000

    /// Blocks until this machine's node may start; returns at once if it isn't waiting.
    static func wait(in folder: NodeFolder) {
        guard let newcomer = folder.newcomer, case .success(let configuration) = Configuration.load(folder.file) else {
            // The node's start reports the file's errors.
            return
        }
        // The operator has added the node to the file manually.
        if configuration.index(of: newcomer.id) != nil { return folder.forgetNewcomer() }
        // PID 1 in a container ignores signals that have no handler.
        for number in [SIGTERM, SIGINT] { signal(number) { _ in _exit(0) } }
        var service = ServiceNotifier(now: Instant.now)
        service.ready()
        service.sendStatus("waiting to be added to the cluster")
        var ticket: UInt64?
        var logged: String?
        var port = WaitingPort(configuration, host: newcomer.address)
        defer { port?.close() }
        while true {
            // The operator may have joined again, for a pair.
            let outcome = ask(configuration, Presence(folder.newcomer ?? newcomer, ticket: ticket ?? 0), &service)
            if case .belongs(let file) = outcome.answer {
                do {
                    try folder.keep(file.others)
                    try folder.write(file.text, node: newcomer.id, newcomer: nil)
                    return
                } catch { logChange("the cluster's file can't be written: \(error)", &logged) }
            } else if case .waits(let next, let problem) = outcome.answer {
                let isFirstTicket = ticket == nil
                ticket = next
                // The cluster's status lists this machine only after a poll with a ticket.
                if isFirstTicket { continue }
                logChange(
                    problem.isEmpty
                        ? "it waits for another machine to join (`triad invite` on a node prints the command)"
                        : problem, &logged)
            } else {
                logChange("no node of the cluster responds: \(outcome.problem)", &logged)
            }
            let text =
                "\(newcomer.id) has joined the cluster \(configuration.cluster), but isn't a member yet: \(logged ?? "")"
            if port?.respond(text, forMs: pauseMs) == nil { usleep(pauseMs * 1_000) }
        }
    }

    private static func logChange(_ text: String, _ logged: inout String?) {
        if logged != text { Console.error("this node isn't in the cluster yet: \(text)") }
        logged = text
    }

    /// Polls the nodes in order, so that all waiting machines end up at the same one.
    private static func ask(
        _ configuration: Configuration, _ presence: Presence, _ service: inout ServiceNotifier
    ) -> (answer: PresenceResponse?, problem: String) {
        var problem = ""
        for node in configuration.nodes {
            service.tick(now: Instant.now, isHealthy: true)
            do { return (try JoinCall.answer(to: presence, of: node, in: configuration), "") } catch {
                problem = "\(node.id): \(error)"
            }
        }
        return (nil, problem)
    }
}

/// The status port of a waiting machine. It answers requests for the status with 503 and the reason for the wait.
private struct WaitingPort: ~Copyable {
    private let reactor: Reactor
    private var server: StatusServer

    init?(_ configuration: Configuration, host: String) {
        guard let reactor = try? Reactor() else { return nil }
        let server = StatusServer(
            listenerKind: InputSource.statusListener.rawValue, connectionKind: InputSource.statusConnection.rawValue,
            access: configuration.statusAccess)
        server.tls = configuration.statusTLS
        let hosts = configuration.status.address.map { [$0] } ?? [host, "127.0.0.1"]
        _ = server.listeners.listen(
            at: hosts.compactMap { SocketAddress(address: $0, port: configuration.status.port) }, reactor: reactor)
        self.server = server
        self.reactor = reactor
    }

    /// Frees the port for the node.
    mutating func close() { _ = server.listeners.listen(at: [], reactor: reactor) }

    /// Serves requests for this long.
    mutating func respond(_ text: String, forMs milliseconds: UInt32) {
        let end = System.bootNanoseconds() + UInt64(milliseconds) * 1_000_000
        while System.bootNanoseconds() < end {
            let wake = min(end, server.deadline ?? end) -| System.bootNanoseconds()
            let count = reactor.wait(timeoutMs: Int32(wake / 1_000_000) + 1)
            let now = System.bootNanoseconds()
            for index in 0..<count {
                let (token, readiness) = reactor.event(at: index)
                server.handle(token, readiness, now: now, reactor: reactor)
            }
            for view in server.drainViews(where: { _ in true }) {
                server.respond(view, view == .health ? StatusView.health(nil) : StatusResponse(503, text), now: now)
            }
            for (ticket, _) in server.drainAdminRequests() { server.answer(ticket, status: 503, text: text, now: now) }
            server.tick(now: now, reactor: reactor)
        }
    }
}

// RelayProcess: `triad docker-relay`, which accepts the nodes' connections at the host's address and passes them to
// containers. The agent starts it, and it can't open the engine's socket. One thread.
//
// It closes a port as soon as its container has ended or has lost its port, and only the agent opens it again. So it
// can safely outlive the agent. On SIGTERM, which its successor sends, it closes all ports and finishes its connections.

import CLinux
import Glibc
import NodeContainers
package import NodeSupport
import Proxy

package final class RelayProcess {
    package static let command = Subcommand(
        name: "docker-relay", summary: "relay connections to containers, for `triad docker`",
        positionals: [.init(name: "ADDRESS"), .init(name: "LOCK")], hidden: true
    ) { (arguments) throws(UsageError) in
        guard let host = SocketAddress(address: arguments.required("ADDRESS"), port: 0) else {
            throw UsageError("ADDRESS must be an IP address")
        }
        do throws(SystemError) {
            try RelayProcess(host, lock: arguments.required("LOCK")).run()
            return 0
        } catch {
            Console.error("can't start: \(error)")
            return 1
        }
    }

    private enum Source: UInt8 { case agent, signals, listener, node, container }

    private struct Listener {
        let descriptor: Int32
        let route: RelayRoute
        let owner: AddressOwner
    }

    private enum Limit {
        static let accepts = 64
        static let takeoverMs = 2_000
        static let sweepMs = 5_000
        static let complaintMs = 60_000
    }

    private static let nobody: UInt32 = 65_534

    private let host: SocketAddress
    private let signals: Int32
    /// nil after SIGTERM.
    private var lock: Int32?
    private var agent = RelayLink(descriptor: STDIN_FILENO)
    private var clients: [Network] = []
    private var listeners: [UInt16: Listener] = [:]
    /// By the descriptor of the node's socket.
    private var connections: [RelayedConnection?] = []
    /// The connections that have more to copy.
    private var queue: [RelayedConnection] = []
    /// The ports whose owner has been checked since the latest wait for events.
    private var confirmed: Set<UInt16> = []
    private var generation: UInt32 = 0
    private var buffer = [UInt8](repeating: 0, count: 64 << 10)
    private var nextComplaintNs: UInt64 = 0
    private var nextSweepNs: UInt64 = 0
    private var wakeups = WakeupPolicy()

    private init(_ host: SocketAddress, lock name: String) throws(SystemError) {
        (self.host, signals) = (host, try SignalDescriptor.open([SIGTERM]))
        System.raiseDescriptorLimit()
        _ = clinux_set_nonblocking(STDIN_FILENO)
        if geteuid() == 0, clinux_become_user(Self.nobody, Self.nobody) != 0 {
            throw SystemError(call: "setuid (it needs CAP_SETUID and CAP_SETGID)", code: clinux_errno())
        }
        _ = clinux_keep_capabilities(0)
        for signal in [SIGTERM, SIGKILL] where lock == nil {
            if let former = UnixSocket.owner(of: name) { kill(former, signal) }
            let deadline = System.deadline(afterMs: Limit.takeoverMs)
            while lock == nil, System.bootNanoseconds() < deadline {
                do { lock = try UnixSocket.claim(name) } catch { usleep(1_000) }
            }
        }
        if lock == nil { throw SystemError(call: "another `triad docker-relay` runs; end it", code: EADDRINUSE) }
    }

    private func run() throws(SystemError) {
        let reactor = try Reactor()
        try reactor.register(agent.descriptor, Token(kind: Source.agent.rawValue, slot: 0))
        try reactor.registerForReading(signals, Token(kind: Source.signals.rawValue, slot: 0))
        while !listeners.isEmpty || lock != nil && !agent.hasEnded || connections.contains(where: { $0 != nil }) {
            let count = reactor.wait(timeoutMs: queue.isEmpty ? Int32(Limit.sweepMs) : 0)
            if !confirmed.isEmpty { confirmed = [] }
            for index in 0..<count {
                let (token, readiness) = reactor.event(at: index)
                switch Source(rawValue: token.kind) {
                case .agent: for message in agent.receive() { obey(message, reactor) }
                case .signals: if !SignalDescriptor.drain(signals).isEmpty { retire() }
                case .listener: accept(UInt16(token.slot), reactor)
                default: handle(token, readiness, reactor)
                }
            }
            let queued = queue.count
            for index in 0..<queued where exchange(&queue[index].isQueued, with: false) { pump(queue[index]) }
            queue.removeFirst(queued)
            let nowNs = System.bootNanoseconds()
            wakeups.record(events: count, nowNs: nowNs)
            if nowNs >= nextSweepNs { sweep() }
            agent.flush()
        }
    }

    private func sweep() {
        nextSweepNs = System.deadline(afterMs: Limit.sweepMs)
        for (port, listener) in listeners where !listener.owner.isRunning { withdraw(port) }
        for case let connection? in connections where connection.stage != .open {
            if exchange(&connection.isLate, with: true) { end(connection) }
        }
    }

    // MARK: Ports

    private func obey(_ message: RelayMessage, _ reactor: borrowing Reactor) {
        switch message {
        case .allow(let networks): clients = networks
        case .close(let port): close(port)
        case .open(let route) where lock != nil:
            let port = route.port.number
            close(port)
            do {
                try listen(port, route, reactor)
                agent.send(.opened(port))
            } catch {
                close(port)
                complain("can't listen on \(host.at(port)): \(error)")
                agent.send(error.code == EADDRINUSE ? .busy(port) : .closed(port))
            }
        default: break
        }
    }

    private func listen(_ port: UInt16, _ route: RelayRoute, _ reactor: borrowing Reactor) throws(SystemError) {
        let descriptor = try System.socket(host.family, SOCK_STREAM.rawValue)
        listeners[port] = Listener(descriptor: descriptor, route: route, owner: AddressOwner(route))
        try System.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1)
        try System.bind(descriptor, host.at(port))
        try System.listen(descriptor, backlog: 4_096)
        try reactor.registerForReading(descriptor, Token(kind: Source.listener.rawValue, slot: Int(port)))
    }

    /// Established connections continue, and nodes repeat their attempts.
    private func close(_ port: UInt16) {
        guard let listener = listeners.removeValue(forKey: port) else { return }
        System.close(listener.descriptor)
        for case let connection? in connections where connection.port == port && connection.stage < .answered {
            end(connection)
        }
    }

    private func withdraw(_ port: UInt16) {
        close(port)
        agent.send(.closed(port))
    }

    private func retire() {
        guard let name = lock.take() else { return }
        for port in listeners.keys { close(port) }
        System.close(name)
        // An agent that still runs starts another relay.
        System.shutdownWrite(agent.descriptor)
    }

    private func complain(_ text: String) {
        guard System.bootNanoseconds() >= nextComplaintNs else { return }
        nextComplaintNs = System.deadline(afterMs: Limit.complaintMs)
        agent.send(.text(text))
    }

    // MARK: Connections

    private func accept(_ port: UInt16, _ reactor: borrowing Reactor) {
        for _ in 0..<Limit.accepts {
            guard let listener = listeners[port] else { return }
            var peer = SocketAddress.nowhere
            let (accepted, code) = System.accept(listener.descriptor, &peer)
            guard let node = accepted else {
                guard code == EMFILE || code == ENFILE else { return }
                complain("is out of file descriptors; raise LimitNOFILE")
                return System.rest(microseconds: 1_000)
            }
            generation &+= 1
            let connection = RelayedConnection(node: node, port: listener.route.port, generation: generation)
            while connections.count <= node { connections.append(nil) }
            connections[Int(node)] = connection
            if clients.contains(where: { $0.contains(peer) }) {
                do { try watch(node, as: .node, of: connection, reactor) } catch { end(connection) }
            } else {
                complain("refused a connection from \(peer.host); if that is a node, add it to docker.relayClients")
                end(connection)
            }
        }
    }

    private func watch(
        _ descriptor: Int32, as source: Source, of connection: RelayedConnection, _ reactor: borrowing Reactor
    ) throws(SystemError) {
        try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        System.probeWhenIdle(descriptor)
        let slot = Int(connection.node.channel.descriptor)
        try reactor.register(descriptor, Token(kind: source.rawValue, slot: slot, generation: connection.generation))
    }

    private func handle(_ token: Token, _ readiness: Readiness, _ reactor: borrowing Reactor) {
        guard let connection = connections[token.slot], connection.generation == token.generation else { return }
        let isNode = token.kind == Source.node.rawValue
        if isNode { connection.node.channel.update(readiness) } else { connection.container.channel.update(readiness) }
        switch connection.stage {
        case .accepted: if verify(connection, next: .connecting) { connect(connection, reactor) }
        case .connecting: if !isNode { answer(connection) }
        case .answered: if verify(connection, next: .open) { pump(connection) }
        case .open: pump(connection)
        }
    }

    /// Whether the node's next message has arrived and is genuine.
    private func verify(_ connection: RelayedConnection, next: RelayedConnection.Stage) -> Bool {
        switch connection.handshake.receive(on: &connection.node.channel) {
        case .pending: break
        case .passed: connection.stage = next
        case .failed:
            // A health check may connect and close.
            if !connection.node.channel.peerClosed {
                complain("refused a connection to port \(connection.port) without its key; only Triad can use a relay")
            }
            end(connection)
        }
        return connection.stage == next
    }

    private func connect(_ connection: RelayedConnection, _ reactor: borrowing Reactor) {
        guard let target = listeners[connection.port]?.route.target.address else { return end(connection) }
        do {
            connection.container.channel = Channel(try System.connecting(to: target))
            try watch(connection.container.channel.descriptor, as: .container, of: connection, reactor)
        } catch {
            complain("can't connect to \(target): \(error)")
            if [ENETUNREACH, EHOSTUNREACH].contains(error.code) { withdraw(connection.port) } else { end(connection) }
        }
    }

    private func answer(_ connection: RelayedConnection) {
        guard connection.container.channel.pendingError == 0, confirm(connection.port)
        else { return withdraw(connection.port) }
        connection.stage = .answered
        if !connection.handshake.send(on: &connection.node.channel) { end(connection) }
    }

    /// One check covers all connections that the latest wait has reported.
    private func confirm(_ port: UInt16) -> Bool {
        guard let listener = listeners[port] else { return false }
        guard confirmed.insert(port).inserted else { return true }
        if let isConfirmed = listener.owner.isConfirmed { return isConfirmed }
        complain("can't see who listens at \(listener.route.target.server); mount /proc without hidepid")
        return false
    }

    private func pump(_ connection: RelayedConnection) {
        switch connection.pump(through: &buffer) {
        case .waiting: break
        case .busy: if !exchange(&connection.isQueued, with: true) { queue.append(connection) }
        case .finished: end(connection)
        }
    }

    private func end(_ connection: RelayedConnection) {
        connections[Int(connection.node.channel.descriptor)] = nil
        connection.isQueued = false
        if connection.stage != .open { connection.node.channel.resetOnClose() }
        connection.node.channel.close()
        if connection.container.channel.isThere { connection.container.channel.close() }
    }
}

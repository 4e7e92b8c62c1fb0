// RelayProcess: `triad docker-relay`, which accepts the nodes' connections at the host's address and passes them to
// containers. The agent starts it, and it can't open the engine's socket. One thread.
//
// It closes a port as soon as its container has ended or refuses a connection, and only the agent opens it again. So it
// can safely outlive the agent. On SIGTERM, which its successor sends, it closes all ports and finishes its connections.

import CLinux
import Glibc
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
        let target: SocketAddress
        /// The container's directory in /proc; -1 if this process can't see it.
        let process: Int32

        var isAlive: Bool { process < 0 || faccessat(process, "stat", F_OK, 0) == 0 }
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
    private var generation: UInt32 = 0
    private var buffer = [UInt8](repeating: 0, count: 64 << 10)
    private var nextComplaintNs: UInt64 = 0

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
            if count == 0, queue.isEmpty {
                for (port, listener) in listeners where !listener.isAlive { withdraw(port) }
            }
            for index in 0..<count {
                let (token, readiness) = reactor.event(at: index)
                switch Source(rawValue: token.kind) {
                case .agent: for message in agent.receive() { obey(message, reactor) }
                case .signals: if !SignalDescriptor.drain(signals).isEmpty { retire(reactor) }
                case .listener: accept(UInt16(token.slot), reactor)
                default: handle(token, readiness)
                }
            }
            let queued = queue.count
            for index in 0..<queued where exchange(&queue[index].isQueued, with: false) { pump(queue[index]) }
            queue.removeFirst(queued)
            agent.flush()
        }
    }

    // MARK: Ports

    private func obey(_ message: RelayMessage, _ reactor: borrowing Reactor) {
        switch message {
        case .allow(let networks): clients = networks
        case .close(let port): close(port)
        case .open(let port, let route) where lock != nil:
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
        let process = open("/proc/\(route.process)", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        listeners[port] = Listener(descriptor: descriptor, target: route.target, process: process)
        try System.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1)
        try System.bind(descriptor, host.at(port))
        try System.listen(descriptor, backlog: 4_096)
        try reactor.registerForReading(descriptor, Token(kind: Source.listener.rawValue, slot: Int(port)))
    }

    /// Established connections continue, but an attempt could reach the address's next owner.
    private func close(_ port: UInt16) {
        guard let listener = listeners.removeValue(forKey: port) else { return }
        let isAlive = listener.isAlive
        System.close(listener.descriptor)
        if listener.process >= 0 { System.close(listener.process) }
        for case let connection? in connections where connection.port == port && !connection.isConnected {
            connection.isConnected = isAlive && System.peerAddress(connection.container.channel.descriptor) != nil
            if !connection.isConnected { end(connection) }
        }
    }

    private func withdraw(_ port: UInt16) {
        close(port)
        agent.send(.closed(port))
    }

    private func retire(_ reactor: borrowing Reactor) {
        guard let name = lock.take() else { return }
        for port in listeners.keys {
            accept(port, reactor)
            close(port)
        }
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
            do throws(SystemError) {
                if clients.contains(where: { $0.contains(peer) }) {
                    try begin(node, System.connecting(to: listener.target), port, reactor)
                    continue
                }
                complain("refused a connection from \(peer.host); if that is a node, add it to docker.relayClients")
            } catch {
                complain("can't connect to \(listener.target): \(error)")
                if [ENETUNREACH, EHOSTUNREACH].contains(error.code) { withdraw(port) }
            }
            System.resetOnClose(node)
            System.close(node)
        }
    }

    private func begin(_ node: Int32, _ container: Int32, _ port: UInt16, _ reactor: borrowing Reactor) {
        generation &+= 1
        let connection = RelayedConnection(node: node, container: container, port: port, generation: generation)
        while connections.count <= node { connections.append(nil) }
        connections[Int(node)] = connection
        do {
            // A container that has left its network doesn't refuse connections. This gives up after seven seconds.
            try System.setOption(container, Int32(IPPROTO_TCP), TCP_SYNCNT, 2)
            for (descriptor, source) in [(node, Source.node), (container, .container)] {
                try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
                System.probeWhenIdle(descriptor)
                try reactor.register(descriptor, Token(kind: source.rawValue, slot: Int(node), generation: generation))
            }
        } catch { end(connection) }
    }

    private func handle(_ token: Token, _ readiness: Readiness) {
        guard let connection = connections[token.slot], connection.generation == token.generation else { return }
        if token.kind == Source.node.rawValue {
            connection.node.channel.update(readiness)
        } else {
            connection.container.channel.update(readiness)
            if !connection.isConnected {
                // Docker frees an address after the process has ended. So if that still runs, this is its server.
                guard connection.container.channel.pendingError == 0, listeners[connection.port]?.isAlive == true
                else {
                    end(connection)
                    return withdraw(connection.port)
                }
                connection.isConnected = true
            }
        }
        if connection.isConnected { pump(connection) }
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
        if !connection.isConnected { connection.node.channel.resetOnClose() }
        connection.node.channel.close()
        connection.container.channel.close()
    }
}

// RelayMessage: the lines that the agent and its relay exchange, and the socket that carries them.

import NodeContainers
import NodeSupport
import Proxy

struct RelayRoute: Equatable {
    let port: RelayPort
    let target: Inspection.Target
    /// The first process of the container that owns the network stack.
    let process: Int
}

enum RelayMessage: Equatable {
    /// To the relay. It answers `open` with `opened` or `busy`.
    case allow([Network])
    case open(RelayRoute)
    case close(UInt16)
    /// From the relay.
    case opened(UInt16)
    case busy(UInt16)
    /// The container has ended, has refused a connection, or has lost its address or port.
    case closed(UInt16)
    /// Anything else that the relay writes, for the log.
    case text(String)

    init(_ line: String) {
        let words = line.split(separator: " ").map(String.init)
        switch (words.first, words.dropFirst().first.flatMap { UInt16($0) }) {
        case ("allow", _): self = .allow(words.compactMap { Network($0) })
        case ("close", let port?): self = .close(port)
        case ("opened", let port?): self = .opened(port)
        case ("busy", let port?): self = .busy(port)
        case ("closed", let port?): self = .closed(port)
        case ("open", _) where words.count >= 5:
            guard let port = RelayPort(text: words[1]), let address = SocketAddress(words[2]),
                let server = SocketAddress(words[3])
            else { fallthrough }
            let sockets = Set(words.dropFirst(5).map { UInt32($0) ?? 0 })
            let target = Inspection.Target(address: address, server: server, sockets: sockets)
            self = .open(RelayRoute(port: port, target: target, process: Int(words[4]) ?? 0))
        default: self = .text(line)
        }
    }

    var line: String {
        switch self {
        case .allow(let networks): "allow \(networks.map(\.description).joined(separator: " "))"
        case .open(let route):
            "open \(route.port.text) \(route.target.address) \(route.target.server) \(route.process)"
                + route.target.sockets.map { " \($0)" }.joined()
        case .close(let port): "close \(port)"
        case .opened(let port): "opened \(port)"
        case .busy(let port): "busy \(port)"
        case .closed(let port): "closed \(port)"
        case .text(let text): text
        }
    }
}

/// One end of the socket pair. It never blocks, so either process may hang without stopping the other.
struct RelayLink {
    let descriptor: Int32
    private var incoming: [UInt8] = []
    private var outgoing: [UInt8] = []
    private(set) var hasEnded = false

    init(descriptor: Int32) { self.descriptor = descriptor }

    var isFlushed: Bool { outgoing.isEmpty }

    mutating func send(_ message: RelayMessage) { if !hasEnded { outgoing += "\(message.line)\n".utf8 } }

    mutating func flush() {
        if !isFlushed, case .moved(let count) = Subprocess.write(descriptor, outgoing) { outgoing.removeFirst(count) }
    }

    mutating func receive() -> [RelayMessage] {
        reading: while !hasEnded {
            switch Subprocess.read(descriptor, max: 16 << 10) {
            case .bytes(let bytes): incoming += bytes
            case .nothing: break reading
            case .ended, .failed: (hasEnded, outgoing) = (true, [])
            }
        }
        guard let end = incoming.lastIndex(of: 10) else { return [] }
        defer { incoming.removeSubrange(...end) }
        return incoming[..<end].split(separator: 10).map { RelayMessage(String(decoding: $0, as: UTF8.self)) }
    }
}

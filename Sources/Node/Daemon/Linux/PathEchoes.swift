// PathEchoes: sends one flow of small and full-size ICMP echoes to a host, and counts the replies. Control thread; never blocks.
//
// The socket isn't polled. The replies wait in its buffer until the round ends, so they wake no thread.

import Glibc
import NodeNetlink
import Proxy

final class PathEchoes: EchoDriver {
    /// Jumbo frames at most. Virtual interfaces may allow 64 KiB.
    private static let largeBytesMax = 9216
    /// A raw socket also receives the host's own echo requests.
    private static let datagramsPerRound = 256

    /// SO_BINDTOIFINDEX.
    private static let bindToInterface: Int32 = 62

    private let socket: EchoSocket
    private var sequence: UInt16 = 0
    private var awaited: [(echo: Echo, isLarge: Bool)] = []
    /// The lowest sequence number that got a reply. The flow was new until then.
    private var firstAnswered = UInt16.max
    private var round = PathRound(sent: 0, received: 0)

    init?(to host: SocketAddress, over route: LinkCheck.Route) {
        guard let socket = try? EchoSocket(isIPv6: host.isIPv6, source: route.source) else { return nil }
        self.socket = socket
        if host.isLinkLocal {
            try? System.setOption(socket.descriptor, SOL_SOCKET, Self.bindToInterface, Int32(clamping: route.interface))
        }
        if socket.connect(host) != 0 { return nil }
    }

    deinit { socket.close() }

    private var headerBytes: Int { socket.form.isIPv6 ? 40 : 20 }

    func send(isLarge: Bool) {
        if !isLarge {
            round.sent += 1
            send(packetBytes: nil)
        } else if let mtu = System.pathMTU(socket.descriptor, isIPv6: socket.form.isIPv6) {
            round.largeSent += 1
            round.largeBytes = min(mtu, Self.largeBytesMax)
            send(packetBytes: round.largeBytes)
        }
    }

    func collect() -> PathRound {
        var datagram: [UInt8] = []
        reading: for _ in 0..<Self.datagramsPerRound {
            switch socket.receive(into: &datagram) {
            case .moved: count(datagram)
            // An ICMP error for an echo, which counts as lost.
            case .failed: continue
            case .wouldBlock, .ended: break reading
            }
        }
        round.lostNew = awaited.count { !$0.isLarge && $0.echo.sequence < firstAnswered }
        return round
    }

    /// - Parameter packetBytes: the size of a large packet. It is padded with zeros, which don't change the checksum.
    private func send(packetBytes: Int?) {
        sequence &+= 1
        let echo = Echo(socket.form, sequence: sequence, token: .random(in: 0...(.max)))
        let padding = max(0, (packetBytes ?? 0) - headerBytes - Echo.byteCount)
        _ = System.write(socket.descriptor, echo.bytes + [UInt8](repeating: 0, count: padding), from: 0)
        awaited.append((echo, packetBytes != nil))
    }

    private func count(_ datagram: [UInt8]) {
        let start = socket.form.isRaw && !socket.form.isIPv6 ? headerBytes : 0
        let unpadded = Array(datagram.prefix(start + Echo.byteCount))
        let number = unpadded.dropFirst(start + 6).prefix(2).reduce(0) { $0 << 8 | UInt16($1) }
        guard let index = awaited.firstIndex(where: { $0.echo.sequence == number && $0.echo.isAnswered(by: unpadded) })
        else { return }
        firstAnswered = min(firstAnswered, number)
        if awaited.remove(at: index).isLarge { round.largeReceived += 1 } else { round.received += 1 }
    }
}

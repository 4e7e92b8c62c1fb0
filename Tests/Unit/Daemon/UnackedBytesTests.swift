// UnackedBytesTests: a move waits for what the kernel still has for clients.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeDaemon
@testable import NodeSupport

@Suite struct UnackedBytesTests {
    @Test func theKernelKnowsWhoStillWaits() throws {
        // Nobody else's address, since other tests have connections, too.
        let host = try #require(SocketAddress(address: "127.84.7.1", port: 0))
        let listener = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        defer { System.close(listener) }
        try System.bind(listener, host)
        try System.listen(listener, backlog: 1)
        let client = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        defer { System.close(client) }
        _ = System.connect(
            client, try #require(SocketAddress(address: "127.84.7.1", port: System.localPort(listener))))
        var served: Int32 = -1
        try #require(
            eventually {
                served = clinux_accept_nonblocking(listener, nil, nil)
                return served >= 0
            })
        // More than the client has room for.
        let bytes = [UInt8](repeating: 1, count: 65_536)
        while case .moved = Subprocess.write(served, bytes) {}
        #expect(UnackedBytes.find([host]) == [], "the proxy has it still")
        System.close(served)
        #expect(eventually { UnackedBytes.find([host]).map(\.lacksBytes) == [true] })
        #expect(
            eventually {
                while case .bytes = Subprocess.read(client, max: 1 << 20) {}
                return UnackedBytes.find([host]) == []
            })
    }

    private let slow = Recipient(cookie: [1], lacksBytes: true)
    private let far = Recipient(cookie: [2], timeout: .seconds(7))

    /// - Parameter looks: who still waits, by milliseconds.
    private func areOver(_ looks: [(Int64, [Recipient])]) -> [Bool] {
        var wait = DeliveryWait()
        let start = Instant(nanoseconds: 1_000_000_000)
        return looks.map { wait.isOver($0.1, now: start.advanced(by: .milliseconds($0.0))) }
    }

    @Test func slowClientsAreWaitedFor() {
        let over = areOver([(0, [slow, far]), (900, [far]), (2000, [far]), (60_000, [far]), (60_100, [])])
        #expect(over == [false, false, false, false, true])
    }

    @Test func unresponsiveClientsAreNotWaitedFor() {
        var (silent, farther) = (slow, far)
        (silent.isAskedAgain, farther.isAskedAgain) = (true, true)
        #expect(areOver([(0, [silent]), (2900, [silent]), (3000, [silent])]) == [false, false, true])
        // A client without room answers each time.
        #expect(areOver([(0, [silent]), (2900, [slow]), (3000, [silent]), (5900, [silent])]).allSatisfy { !$0 })
        #expect(areOver([(0, [farther]), (6900, [farther]), (7000, [farther])]) == [false, false, true])
    }

    @Test func newClientsDoNotHoldUpAMove() {
        func fresh(_ number: UInt8) -> Recipient { Recipient(cookie: [9, number]) }
        let looks: [(Int64, [Recipient])] = [
            (0, [slow, fresh(0)]), (900, [fresh(1)]), (1800, [fresh(2)]), (1900, [fresh(3)]),
        ]
        #expect(areOver(looks) == [false, false, false, true])
        #expect(areOver(looks.map { ($0.0, $0.1 + [far]) }).allSatisfy { !$0 }, "one who isn't new")
    }
}

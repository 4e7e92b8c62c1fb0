// ListenerWatchTests: detection of listeners that have waiting clients, aren't polled, or were shut down.

import Glibc
import Testing

@testable import Proxy

@Suite struct ListenerWatchTests {
    private let socket: ListenerSocket

    init() throws {
        let frontend = FrontendSettings(
            name: "web", address: try #require(SocketAddress("127.0.0.1:0")), mode: .tcp, backend: 0)
        // The second is bound to the port by its number, as those of a real frontend are: it keeps it when it is shut down.
        socket = try #require(try Listener.open(frontend, count: 2, port: 0, besideOurs: false).last)
    }

    private func inspect(_ watch: inout ListenerWatch, listens: Bool = true, acceptAttempts: Int) -> [StalledFrontend
        .Cause]
    {
        watch.inspect(at: [("web", 0, [socket])]) { _, _ in .init(listens: listens, acceptAttempts: acceptAttempts) }
            .map(\.cause)
    }

    private func connect() throws -> Int32 {
        let descriptor = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        _ = System.connect(descriptor, try #require(SocketAddress("127.0.0.1:\(socket.port)")))
        try awaitReadable(socket.descriptor)
        return descriptor
    }

    private func awaitReadable(_ descriptor: Int32) throws {
        var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        try #require(poll(&entry, 1, Int32(waitMsMax)) == 1)
    }

    @Test("waiting clients count as ignored after two inspections without an accept attempt") func ignored() throws {
        var watch = ListenerWatch()
        let client = try connect()
        defer { System.close(client) }
        #expect(System.waitingClients(socket.descriptor) == 1)
        #expect(inspect(&watch, acceptAttempts: 5) == [])
        #expect(inspect(&watch, acceptAttempts: 5) == [.ignored])
        #expect(inspect(&watch, acceptAttempts: 6) == [], "the worker looked, and has more than it can take")
        #expect(inspect(&watch, acceptAttempts: 6) == [.ignored])
        #expect(inspect(&watch, listens: false, acceptAttempts: 6) == [], "it leaves them alone on purpose")
        #expect(inspect(&watch, acceptAttempts: 6) == [], "it has only just begun to look again")
        var peer = try #require(SocketAddress("127.0.0.1:0"))
        System.close(try #require(System.accept(socket.descriptor, &peer).descriptor))
        #expect(inspect(&watch, acceptAttempts: 6) == [])
        #expect(inspect(&watch, acceptAttempts: 6) == [], "nobody waits")
    }

    @Test("a listener that was shut down listens again and accepts working connections") func closed() throws {
        var watch = ListenerWatch()
        #expect(shutdown(socket.descriptor, Int32(SHUT_RDWR)) == 0)
        #expect(inspect(&watch, acceptAttempts: 1) == [.closed])
        #expect(socket.listenAgain())
        #expect(inspect(&watch, acceptAttempts: 1) == [])
        let client = try connect()
        defer { System.close(client) }
        var peer = try #require(SocketAddress("127.0.0.1:0"))
        let accepted = try #require(System.accept(socket.descriptor, &peer).descriptor)
        defer { System.close(accepted) }
        #expect(peer.port == System.localPort(client))
        #expect(send(client, [7], 1, 0) == 1)
        try awaitReadable(accepted)
        var byte: [UInt8] = [0]
        #expect(recv(accepted, &byte, 1, 0) == 1 && byte == [7])
    }
}

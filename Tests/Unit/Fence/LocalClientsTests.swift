// LocalClientsTests: which connections of this machine's own programs to a VIP are ended when it leaves or comes.

import Proxy
import Testing

@testable import NodeFence
@testable import NodeNetlink

@Suite struct LocalClientsTests {
    private static let vip = "10.0.0.100"

    /// `FROM:PORT TO:PORT`, as a socket of this machine has it.
    private func end(_ text: String) throws -> LocalClients.End {
        let places = try text.split(separator: " ").map { try #require(SocketAddress(String($0))) }
        return .init(family: 2, id: Array(text.utf8), flow: Flow(remote: places[1], local: places[0]))
    }

    private func stranded(_ all: [String], hasLeft: Bool) throws -> [String] {
        let vip = try #require(SocketAddress(address: Self.vip, port: 0))
        return LocalClients.stranded(try all.map { try end($0) }, vip, hasLeft: hasLeft)
            .map { String(decoding: $0.id, as: UTF8.self) }
    }

    /// A client outside, as the server's socket shows it.
    private let outside = "10.0.0.100:80 10.0.0.7:5000"
    /// A program here that was given the VIP as its own address, and the server's end.
    private let inside = ["10.0.0.100:5001 10.0.0.100:80", "10.0.0.100:80 10.0.0.100:5001"]
    /// One that chose its address.
    private let chosen = ["10.0.0.11:5002 10.0.0.100:80", "10.0.0.100:80 10.0.0.11:5002"]
    /// One whose connection leads, or led, to the owner elsewhere.
    private let elsewhere = "10.0.0.11:5003 10.0.0.100:80"
    /// One that nobody has answered.
    private let asking = "10.0.0.100:5004 10.0.0.100:80"

    @Test func whenItLeavesTheirsEndAndNoOthers() throws {
        let found = try stranded([outside, elsewhere, asking] + inside + chosen, hasLeft: true)
        #expect(found == [asking] + inside + chosen)
    }

    @Test func whenItComesThoseToTheFormerOwnerEnd() throws {
        #expect(try stranded([outside, elsewhere] + inside + chosen, hasLeft: false) == [elsewhere])
    }
}

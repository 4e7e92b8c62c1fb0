// TLSTicketTests: which TLS sessions may resume on another node.

import Testing

@testable import Proxy

@Suite struct TLSTicketTests {
    /// Connects, exchanges a byte each way (by which a ticket arrives), and ends in order.
    /// - Returns: whether the session was resumed.
    private func visit(_ client: TLSClient, _ server: TLSServer, _ version: TLSVersion) throws -> Bool {
        let pair = try TLSPair(client, server)
        hold(pair.client, to: version)
        _ = try pair.shaken()
        #expect(pair.pass("a", from: pair.client, to: pair.server) == "a")
        #expect(pair.pass("b", from: pair.server, to: pair.client) == "b")
        #expect(pair.client.isResumed == pair.server.isResumed)
        #expect(pair.server.serverName == "shop.example")
        return pair.server.isResumed
    }

    private func server(_ ring: TLSTicketRing?) throws -> TLSServer { try TLSPair.server { $0.tickets = ring } }

    @Test(arguments: [TLSVersion.v12, .v13]) func atAnotherNode(version: TLSVersion) throws {
        let key = TLSTicketKey.random()
        let nodes = try [server(TLSTicketRing(current: key)), server(TLSTicketRing(current: key))]
        let client = try TLSPair.client()
        #expect(try !visit(client, nodes[0], version))
        for turn in 1...4 { #expect(try visit(client, nodes[turn % 2], version), "visit \(turn)") }
        #expect(try !visit(client, server(TLSTicketRing()), version), "a node with other keys")
    }

    @Test(arguments: [TLSVersion.v12, .v13]) func keysThatChange(version: TLSVersion) throws {
        let keys = (0..<4).map { _ in TLSTicketKey.random() }
        let ring = TLSTicketRing(current: keys[0])
        let server = try server(ring)
        let (client, early) = (try TLSPair.client(), try TLSPair.client())
        #expect(try !visit(client, server, version))
        #expect(try !visit(early, try self.server(TLSTicketRing(current: keys[2])), version))
        ring.replace(previous: keys[0], current: keys[1], next: keys[2])
        #expect(try visit(early, server, version), "a ticket of a node that is ahead")
        #expect(try visit(client, server, version), "a ticket of the former key")
        ring.replace(previous: keys[1], current: keys[2], next: keys[3])
        #expect(try visit(client, server, version), "it was renewed by the visit before")
        ring.replace(previous: keys[3], current: .random(), next: nil)
        #expect(try !visit(client, server, version), "its key is gone")
    }

    @Test(arguments: [TLSVersion.v12, .v13]) func withoutTickets(version: TLSVersion) throws {
        let (client, server) = (try TLSPair.client(), try server(nil))
        for _ in 0..<3 { #expect(try !visit(client, server, version)) }
    }

    /// A ticket issued without a client certificate can't bypass a frontend that requires one.
    @Test(arguments: [TLSVersion.v12, .v13]) func whereCertificatesAreRequired(version: TLSVersion) throws {
        let certificates = try TestCertificates.shared()
        let ring = TLSTicketRing()
        let strict = try TLSPair.server {
            $0.tickets = ring
            $0.clientCertificates = .required(certificates.authority)
        }
        let client = try TLSPair.client()
        #expect(try !visit(client, server(ring), version))
        #expect(try visit(client, server(ring), version))
        let pair = try TLSPair(client, strict)
        hold(pair.client, to: version)
        #expect(pair.shake().server == .failed(.noCertificate))

        let alice = try TLSPair.client { $0.certificate = certificates.alice }
        #expect(try !visit(alice, strict, version))
        let again = try TLSPair(alice, strict)
        hold(again.client, to: version)
        #expect(try again.shaken().server.isResumed)
        #expect(again.server.peer?.subject == "CN=alice,O=Example", "the ticket tells who the client is")
    }

    @Test func eachServerHasItsSession() throws {
        let servers = try [server(TLSTicketRing()), server(TLSTicketRing())]
        let client = try TLSPair.client()
        func isResumed(_ number: Int) throws -> Bool {
            let sockets = try TLSPair.socketPair()
            defer { sockets.forEach(System.close) }
            let near = try #require(client.open(sockets[0], server: number))
            let far = try #require(servers[number].open(sockets[1]))
            defer {
                near.free()
                far.free()
            }
            for _ in 0..<4 { _ = (near.handshake(), far.handshake()) }
            #expect(far.send("a") == .moved(1) && near.receive().text == "a")
            return near.isResumed
        }
        #expect(try [0, 1, 0, 1].map(isResumed) == [false, false, true, true])
        client.forget(server: 1)
        #expect(try [0, 1].map(isResumed) == [true, false])
    }

    @Test func keysHaveTheirLength() {
        #expect(TLSTicketKey([UInt8](repeating: 7, count: 79)) == nil)
        #expect(TLSTicketKey([UInt8](repeating: 7, count: 80)) != nil)
        #expect(TLSTicketKey.random() != TLSTicketKey.random())
    }
}

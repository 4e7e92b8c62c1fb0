// ConnectionReportTests: workers report the client connections that last, and their ends.

import Glibc
import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite struct ConnectionReportTests {
    private static let unfinishedHead = "GET / HTTP/1.1\r\n"

    private func startReporting(_ plane: TestPlane) throws {
        plane.plane.setReportingConnections(true)
        try plane.awaitWorkers()
    }

    private func awaitReports(_ count: Int, from plane: TestPlane) -> [ConnectionReport] {
        var reports: [ConnectionReport] = []
        _ = eventually {
            reports += plane.plane.drainConnectionReports(limit: 16)
            return reports.count >= count
        }
        return reports
    }

    private func report(of client: Wire, isOpen: Bool) throws -> ConnectionReport {
        let remote = try #require(System.localAddress(client.descriptor))
        let local = try #require(System.peerAddress(client.descriptor))
        return ConnectionReport(remote: remote, local: local, isOpen: isOpen)
    }

    @Test(arguments: [1, 16]) func openingsAndEndsHaveTheSocketsAddresses(workers: Int) throws {
        let loopback = Network(SocketAddress(high: 0x7f00_0000 << 32, low: 0, port: 0, isIPv6: false), prefix: 8)
        let plane = try TestPlane([], workers: workers) { $0.frontends[0].acceptProxy = [loopback] }
        try startReporting(plane)
        let clients = try (0..<20).map { _ in try plane.connect() }
        let openings = try clients.map { try report(of: $0, isOpen: true) }
        let ends = try clients.map { try report(of: $0, isOpen: false) }
        for client in clients { try client.send("PROXY TCP4 192.0.2.1 192.0.2.2 1000 80\r\n") }
        let opened = awaitReports(20, from: plane)
        #expect(opened.count == 20 && openings.allSatisfy { opened.contains($0) })
        for client in clients { client.shutdownWrite() }
        let ended = awaitReports(20, from: plane)
        #expect(ended.count == 20 && ends.allSatisfy { ended.contains($0) })
    }

    @Test func aClosedConnectionWithUndeliveredDataHasNotEnded() throws {
        let server = try TestServer.saying(String(repeating: "x", count: 12_000))
        let plane = try TestPlane([server.route])
        try startReporting(plane)
        let client = try plane.connect(receiveBytes: 1_024)
        try client.send(Self.unfinishedHead)
        let opening = try report(of: client, isOpen: true)
        #expect(awaitReports(1, from: plane) == [opening])
        try client.send("Host: a\r\nConnection: close\r\n\r\n")
        #expect(plane.metrics { $0[.connections] == 0 }[.connections] == 0)
        #expect(plane.plane.drainConnectionReports(limit: 16).isEmpty)
        #expect(try client.readMessage().body.count == 12_000)
    }

    @Test func aFullRingKeepsItsOrderAndWakesTheReaderOnce() throws {
        let wake = try System.eventDescriptor()
        defer { System.close(wake) }
        let reports = ConnectionReports(workers: 2, wake: wake)
        let writer = reports.writer(ofWorker: 1)
        for _ in 0..<2 {
            for number in 0...ProxyLimits.reportsMax {
                let address = SocketAddress(high: 0, low: 0, port: UInt16(number), isIPv6: false)
                writer.append(ConnectionReport(remote: address, local: address, isOpen: true))
                writer.flush()
            }
            var signals: UInt64 = 0
            _ = read(wake, &signals, 8)
            #expect(signals == 1)
            #expect(reports.drain(limit: 6).map(\.remote.port) == [0, 1, 2])
            let rest = reports.drain(limit: 1 << 20).map { Int($0.remote.port) }
            #expect(rest == Array(3..<ProxyLimits.reportsMax))
        }
    }
}

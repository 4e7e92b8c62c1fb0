// PortProbeTests: when standby nodes probe the VIP's ports, and what the owner concludes from their reports.

import Gossip
import NodeNetlink
import Proxy
import Testing

@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus

@Suite struct PortProbeTests {
    private static let vip = SocketAddress(high: 0x0a00_0064 << 32, low: 0, port: 80, isIPv6: false)
    private static let own = SocketAddress(high: 0x0a00_000b << 32, low: 0, port: 80, isIPv6: false)
    private let vip = Self.vip
    private let own = Self.own

    // MARK: Probing

    /// Runs for some ticks, and returns how many probes were sent.
    private func run(_ probes: inout PortProbes, ticks: Int, isOpen: Bool?, isLocal: Bool = false) -> Int {
        var sent = 0
        for _ in 0..<ticks {
            for target in probes.advance(isSkipped: { _ in isLocal }) {
                sent += 1
                if let isOpen { probes.record(target, isOpen: isOpen) }
            }
        }
        return sent
    }

    @Test func aPortThatStopsAnsweringFailsWithinTenTicks() {
        var probes = PortProbes()
        probes.keep([vip], expected: [])
        #expect(run(&probes, ticks: 37, isOpen: true) == 10 && probes.results == [vip: .answers])
        #expect(run(&probes, ticks: 7, isOpen: nil) == 4 && probes.results == [vip: .answers])
        _ = run(&probes, ticks: 2, isOpen: nil)
        #expect(probes.results == [vip: .silent])
        _ = run(&probes, ticks: 8, isOpen: false)
        #expect(probes.results == [vip: .refused])
        // The next owner starts without failures, but the port still counts.
        probes.restart([vip])
        #expect(probes.results.isEmpty)
        _ = run(&probes, ticks: 6, isOpen: nil)
        #expect(probes.results == [vip: .silent])
        #expect(run(&probes, ticks: 8, isOpen: nil, isLocal: true) == 0 && probes.results.isEmpty)
    }

    @Test func aPortThatWasNeverReachedOrWasRemovedDoesNotCount() {
        var probes = PortProbes()
        probes.keep([vip], expected: [])
        #expect(run(&probes, ticks: 1200, isOpen: nil) < 20 && probes.results.isEmpty)
        _ = run(&probes, ticks: 120, isOpen: true)
        #expect(probes.results == [vip: .answers])
        probes.keep([], expected: [])
        probes.keep([vip], expected: [own])
        _ = run(&probes, ticks: 20, isOpen: nil)
        #expect(probes.results == [own: .silent])
    }

    @Test func packetsHaveAValidChecksumAndAnswersAreParsed() {
        let segment = SynPacket.bytes(from: own.at(61_000), to: vip, sequence: 0xfedc_ba98)
        let bytes: [UInt8] = own.hostBytes + vip.hostBytes + [0, 6, 0, 24] + segment
        var sum = 0
        for index in stride(from: 0, to: bytes.count, by: 2) { sum += Int(bytes[index]) * 256 + Int(bytes[index + 1]) }
        #expect(segment.count == 24 && sum % 0xffff == 0)
        var answer = [UInt8](repeating: 0, count: 20)
        (answer[0], answer[1], answer[13]) = (1, 187, 0x12)
        #expect(SynPacket.answer(in: answer, isIPv6: true)?.port == 443)
        let header: [UInt8] = [0x46] + [UInt8](repeating: 0, count: 23)
        #expect(SynPacket.answer(in: header + answer, isIPv6: false)?.isOpen == true)
        answer[13] = 0x14
        #expect(SynPacket.answer(in: answer, isIPv6: true)?.isOpen == false)
        for count in 0..<38 {
            #expect(SynPacket.answer(in: Array((header + answer).prefix(count)), isIPv6: false) == nil)
        }
    }

    @Test func aFullReportFitsOneDatagram() throws {
        var report = ProbeReport(term: .max)
        let host = SocketAddress(high: .max, low: .max, port: 0, isIPv6: true)
        for port: UInt16 in 60_000..<60_100 { report.results[host.at(port)] = .refused }
        report.wanted = Array(report.results.keys)
        #expect(Bulletin.probes(report).encode().count <= Envelope.payloadBytesMax)
        (report.results, report.wanted, report.isReset) = ([vip: .silent, host: .answers], [own], true)
        #expect(Bulletin.decode(Bulletin.probes(report).encode()) == .probes(report))
    }

    // MARK: Judging

    private struct Scene {
        var verdict = PortVerdict()
        var ownedTerm: UInt64? = 7
        var firewall: [SocketAddress: String]?
        var seconds: UInt64 = 100
        var wanted: [SocketAddress] = []

        var now: Instant { Instant(nanoseconds: seconds * 1_000_000_000) }

        /// - Parameter results: each other node's results.
        mutating func evaluate(_ results: [SocketAddress: ProbeReport.Result]...) -> PortFact.State? {
            var reports: [(node: String, report: ProbeReport)] = []
            for (index, one) in results.enumerated() {
                var report = ProbeReport(term: 7)
                (report.results, report.wanted) = (one, wanted)
                reports.append(("n\(index + 2)", report))
            }
            let targets = [PortVerdict.Target(frontend: "http", address: PortProbeTests.vip)]
            verdict.evaluate(
                PortVerdict.Evidence(
                    node: "n1", own: PortProbeTests.own.at(0), targets: targets, ownedTerm: ownedTerm, reports: reports,
                    firewall: firewall), now: now)
            return verdict.facts.first?.state
        }
    }

    @Test func theOwnerNeedsTwoWitnesses() {
        var scene = Scene()
        #expect(scene.evaluate([vip: .silent], [vip: .answers]) == .partial)
        #expect(scene.evaluate([vip: .silent]) == .unconfirmed && scene.verdict.blocked.isEmpty)
        #expect(scene.evaluate([vip: .silent], [vip: .refused]) == .blocked && scene.verdict.blocked == [vip])
        #expect(scene.evaluate([vip: .answers], [vip: .answers]) == nil && scene.verdict.blocked.isEmpty)
        scene.firewall = [vip: "this machine's firewall blocks TCP 80"]
        #expect(scene.evaluate([vip: .silent]) == .blocked)
        #expect(
            scene.verdict.facts.flatMap(\.problems) == [
                Problem(
                    .outage, .portBlocked, of: "http/10.0.0.100:80",
                    "clients can't reach frontend http at 10.0.0.100:80: node n1's firewall blocks TCP 80")
            ])
        var next = Scene(wanted: [own])
        #expect(next.evaluate([vip: .silent]) == .blocked, "the previous owner had the same fault")
        var later = Scene(ownedTerm: 8)
        #expect(later.evaluate([vip: .silent], [vip: .silent]) == nil, "these reports are about the previous owner")
    }

    @Test(arguments: [false, true]) func aMissingAddressExcusesAllButTheFirewall(isFirewall: Bool) {
        var scene = Scene(firewall: isFirewall ? [vip: "this machine's firewall blocks TCP 80"] : [:])
        #expect(scene.evaluate([vip: .silent], [vip: .silent]) == .blocked)
        scene.verdict.excuseMissingAddress()
        #expect(scene.verdict.blocked == (isFirewall ? [vip] : []))
    }

    @Test func anOwnerThatAcceptsClientsKeepsTheVIP() {
        var scene = Scene()
        scene.verdict.record(busy: ["http"], now: scene.now)
        #expect(scene.evaluate([vip: .silent], [vip: .silent]) == .blocked, "clients from before the fault don't count")
        scene.verdict.record(busy: ["http"], now: scene.now)
        #expect(scene.evaluate([vip: .silent], [vip: .silent]) == .restricted && scene.verdict.blocked.isEmpty)
        scene.seconds += 60
        #expect(scene.evaluate([vip: .silent], [vip: .silent]) == .blocked)
    }

    private func formerOwner(firewall: [SocketAddress: String]? = nil) -> Scene {
        var scene = Scene(firewall: firewall)
        #expect(scene.evaluate([vip: .silent], [vip: .silent]) == .blocked)
        scene.ownedTerm = nil
        return scene
    }

    @Test func aFormerOwnerIsUnfitUntilASignOfTheFaultDisappears() {
        var scene = formerOwner(firewall: [:])
        #expect(scene.evaluate([vip: .answers, own: .answers]) == .suspect, "its own address never showed the fault")
        #expect(scene.evaluate([vip: .answers, own: .silent]) == .suspect)
        #expect(scene.evaluate([vip: .answers, own: .answers]) == nil && scene.verdict.blocked.isEmpty)

        scene = formerOwner(firewall: [vip: "blocked"])
        scene.seconds += 3600
        #expect(scene.evaluate([vip: .answers]) == .suspect)
        scene.firewall = [:]
        #expect(scene.evaluate([vip: .answers]) == nil)
    }

    @Test func theBackoffRunsOnlyWhileAnotherNodeServes() {
        var scene = formerOwner()
        scene.seconds += 3600
        #expect(scene.evaluate([vip: .silent]) == .suspect)
        scene.seconds += 299
        #expect(scene.evaluate([vip: .answers]) == .suspect)
        scene.seconds += 1
        #expect(scene.evaluate([vip: .answers]) == nil)
    }
}

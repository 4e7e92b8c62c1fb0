// PlatformTests: real scripts that move VIPs on a cloud platform: their input, valid output and reporting. A hanging
// script is stopped when the VIP is released.

import Foundation
import Gossip
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodePlatform
@testable import NodeStatus
@testable import NodeSupport

@Suite struct PlatformTests {
    private let scratch = Scratch()

    private func program(_ text: String, _ environment: [String] = []) -> PlatformScript {
        let path = scratch.program("platform", "#!/bin/sh\n\(text)\n")
        return PlatformScript(path: path, environment: ["PATH=/usr/bin:/bin"] + environment)
    }

    @Test(arguments: [
        ("here", PlatformRouting.Answer.leads(.here, remark: "")),
        ("elsewhere i-0abc", .leads(.elsewhere("i-0abc"), remark: "")),
        ("elsewhere", .leads(.elsewhere(""), remark: "")), ("nowhere", .leads(.nowhere, remark: "")),
        ("here but n2 lacks a port", .leads(.here, remark: "but n2 lacks a port")),
    ])
    func answers(words: String, answer: PlatformRouting.Answer) {
        let program = program("echo 'a warning of the client' >&2; echo starting; echo '\(words)'")
        #expect(program.ask(.locate, within: .seconds(60)) == answer)
    }

    @Test func scriptFailuresAreReported() {
        let odd = program("echo 'yes, it is'").ask(.locate, within: .seconds(60))
        guard case .refused(let why) = odd else {
            Issue.record("\(odd)")
            return
        }
        #expect(why.contains("printed \"yes, it is\"") && why.contains("elsewhere NAME"))
        let refused = program("echo '429 too many requests' >&2; exit 3").ask(.take, within: .seconds(60))
        #expect(refused == .refused("\(scratch.file("platform")) exited with 3: 429 too many requests"))
        #expect(program("echo whatever").ask(.take, within: .seconds(60)) == .accepted)
        let slow = program("sleep 600").ask(.take, within: .milliseconds(100))
        #expect(slow == .refused("\(scratch.file("platform")) take took longer than 100ms"))
    }

    /// A name takes time that clients don't have after an election.
    @Test func isToldWhenClientsWait() {
        let program = program("echo elsewhere ${TRIAD_AWAITED:-name}")
        #expect(program.ask(.locate, within: PlatformRouting.Limit.firstCheck) == .leads(.elsewhere("1"), remark: ""))
        #expect(program.ask(.locate, within: PlatformRouting.Limit.call) == .leads(.elsewhere("name"), remark: ""))
    }

    @Test func isToldWhatItNeedsAndNoSecret() throws {
        var example = Example.least.with(
            top: """
                vip: [{ address: "10.0.0.9/32", interface: "eth0", platform: "/opt/move" }, { address: "10.0.0.8", interface: "eth1" }]
                """)
        example.file = "/etc/triad/triad.json5"
        let configuration = try example.load()
        let inherited = ["HOME=/root", "TRIAD_GOSSIP_KEY=secret", "AWS_ENDPOINT_URL=http://127.0.0.1:1"]
        let programs = configuration.platformPrograms(on: 0, inherited: inherited)
        #expect(programs.count == 2 && programs[1] == nil)
        let program = try #require(programs[0])
        #expect(program.path == "/opt/move")
        #expect(
            Set(program.environment) == [
                "HOME=/root", "AWS_ENDPOINT_URL=http://127.0.0.1:1", "TRIAD_VIP=10.0.0.9", "TRIAD_INTERFACE=eth0",
                "TRIAD_NODE=n1", "TRIAD_ADDRESS=127.0.0.1", "TRIAD_ADDRESSES=127.0.0.1", "TRIAD_CLUSTER=web",
                "TRIAD_CREDENTIALS=/etc/triad/move.env",
            ])
    }

    /// Nodes may have their programs in different places, and a reload changes them.
    @Test func eachNodeHasItsOwnProgram() throws {
        func read(_ platform: String) throws -> Configuration {
            try Example.least.with(top: "vip: { address: \"10.0.0.9\", interface: \"eth0\"\(platform) }").load()
        }
        let (none, one) = (try read(""), try read(", platform: \"/opt/move\""))
        #expect(none.digest == one.digest && none.hasPlatform == false && one.hasPlatform)
        #expect(none.changes(to: one) == "vip 10.0.0.9: changed platform")
        var running = none
        running.adopt(one, connectionsMax: 20_000)
        #expect(running.vips[0].platform == "/opt/move" && running.whatNeedsRestart(comparedTo: one) == [])
        for wrong in ["\"hetzner\"", "3", "\"\""] {
            #expect(throws: ConfigurationProblems.self) { try read(", platform: \(wrong)") }
        }
    }

    // MARK: Calls

    private func follow(
        _ link: PlatformLink, _ stage: PlatformRouting.Stage, until isTrue: (PlatformRouting) -> Bool
    ) throws {
        let isMet = eventually {
            _ = link.update(stage, now: Instant.now)
            return isTrue(link.state)
        }
        try #require(isMet)
    }

    /// The platform is a file, and refuses the first call.
    @Test func theAddressFollowsTheVIP() throws {
        scratch.write("cloud", "n9\n")
        let link = PlatformLink(
            vip: "10.0.0.9",
            program(
                """
                cd \(scratch.path); echo $1 >>calls; read -r place <cloud
                case $1 in
                    where) [ $place = n1 ] && echo here || echo elsewhere $place ;;
                    take) [ -e refused ] || { touch refused; echo 429 >&2; exit 1; }; echo n1 >cloud ;;
                esac
                """), ThreadRunner())
        try follow(link, .owns) { $0.destination == .here }
        scratch.write("cloud", "n2\n")
        try follow(link, .owns) { $0.destination == .elsewhere("n2") || scratch.bytes("cloud") == Array("n1\n".utf8) }
        try follow(link, .owns) { $0.destination == .here && scratch.bytes("cloud") == Array("n1\n".utf8) }
        let calls = String(decoding: scratch.bytes("calls"), as: UTF8.self).split(separator: "\n")
        #expect(calls.prefix(5) == ["where", "take", "where", "take", "where"], "\(calls)")
    }

    @Test func aCallEndsWithAllThatItStartedWhenTheVIPGoes() throws {
        let link = PlatformLink(
            vip: "10.0.0.9",
            program(
                "[ $1 = take ] || exit 1; sleep 600 & echo $! >\(scratch.file("new")); mv \(scratch.file("new")) \(scratch.file("child")); wait"
            ), ThreadRunner())
        try follow(link, .owns) { _ in scratch.exists("child") }
        let child = try #require(Int32(String(decoding: scratch.bytes("child"), as: UTF8.self).trimmed))
        try follow(link, .standsBy) { _ in
            let stat = FileManager.default.contents(atPath: "/proc/\(child)/stat")
            return stat.map { String(decoding: $0, as: UTF8.self).contains(") Z ") } ?? true
        }
    }

    // MARK: What is told

    private func problems(
        _ leads: StatusReport.VIP.Platform.Destination, _ name: String? = nil, seconds: Double = 1,
        problem: String? = nil
    ) -> [Problem] {
        let platform = StatusReport.VIP.Platform(leads: leads, name: name, sinceSeconds: seconds, problem: problem)
        return PlatformFact(vip: "10.0.0.9", node: "n1", platform: platform).problems
    }

    @Test func peopleLearnWhyClientsDontComeHere() {
        #expect(problems(.elsewhere, "i-1") == [], "a move takes a moment")
        let late = problems(.elsewhere, "i-1", seconds: 11)
        #expect(late.map(\.what) == ["clients don't reach 10.0.0.9"] && late.map(\.level) == [.outage])
        let refused = problems(.elsewhere, "i-1", problem: "429")
        #expect(refused.first?.why.hasPrefix("n1 owns it, but the platform routes it to i-1 (429)") == true)
        #expect(problems(.here, seconds: 99) == [])
        #expect(problems(.here, problem: "n2's port lacks it").map(\.level) == [.warning])
        let standby = PlatformFact(vip: "10.0.0.9", node: "n1", platform: nil, failureReason: "no token")
        #expect(standby.problems.map(\.level) == [.warning])
    }
}

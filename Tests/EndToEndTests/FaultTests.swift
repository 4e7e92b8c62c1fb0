// FaultTests: what ends a process of every node at once, such as a request or a server's answer that all of them get, stops nobody for
// long. Real processes in namespaces. `FAULTS=10 swift test --filter allNodesMeetAFault` does it ten times in a row.

import Glibc
import Proxy
import Testing

@testable import NodeBase
@testable import NodeLab
@testable import NodeReport

extension ClusterTests {
    @Test func allNodesMeetAFault() throws {
        let rounds = Environment.variable("FAULTS").flatMap { Int($0) } ?? 1
        try EndToEnd.withCluster(LabClusterOptions(fencing: "auto")) { story in
            let cluster = story.cluster
            for round in 1...rounds {
                var last: UInt64 = 0
                try story.window(goOn: 0) {
                    for node in story.lab.nodes {
                        story.lab.signal(try #require(cluster.nodes[node]), SIGILL, group: false)
                        last = System.bootNanoseconds()
                        usleep(30_000)
                    }
                } until: {
                    try story.lab.wait("clients are served again") {
                        story.requests.suffix(100).contains { $0.start > last && $0.outcome.isSuccess }
                    }
                }.require(
                    "kill -ILL of all main processes, \(round)",
                    .init(outageMs: 1000 * EndToEnd.slack, keptMayFail: true))
            }
            for node in story.lab.nodes {
                try story.holds(!cluster.hasEnded(node), "\(node) is the process that it was")
                let events = try #require(cluster.report(node)).events
                try story.holds(events.contains { $0.kind == "restarted" }, "\(node) tells what happened to it")
            }
            try cluster.waitUntilSettled()
        }
    }

    /// Answers of servers, name servers and authorities that no node can read without a fault: they cost nobody but that check, name and
    /// certificate.
    @Test func whatNodesAskForEndsTheirScouts() throws {
        let breakages = try LabSystem.makeTemporaryDirectory("triad-breakages", inMemory: true)
        try LabSystem.makeDirectory("\(breakages)/check api")
        let works = ["check api/api_3", "name localhost:8089", "order www.lab.example"]
        defer { for path in works + ["check api", ""] { remove("\(breakages)/\(path)") } }
        var options = LabClusterOptions(
            backend: "discover: { name: \"localhost\", port: 8089 },",
            extra: """
                certificates: [{ names: ["www.lab.example"], acme: true }], acme: { directory: "https://127.0.0.1:9/directory" },
                """, through: ["env", "TRIAD_BREAKAGES=\(breakages)"])
        // Only a debug build has deliberate faults.
        options.binary = LabSystem.ownBuild
        try EndToEnd.withCluster(options, isPatient: true) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let owner = try cluster.waitForOwner()
            defer { for work in works { remove("\(breakages)/\(work)") } }
            for work in works {
                // Only the leader orders.
                let nodes = work.hasPrefix("order") ? [owner] : lab.nodes
                try story.window(goOn: 1) {
                    try LabSystem.write("\(breakages)/\(work)", "")
                    if nodes.count == 1 {
                        _ = try cluster.operate(["certificates", "renew", "www.lab.example"], at: owner)
                    }
                } until: {
                    try lab.wait("\(nodes) leave out \(work)", seconds: 30) {
                        nodes.allSatisfy { cluster.report($0)?.leftOut.contains(work) == true }
                    }
                }.require("\(work) ends its process", .init())
                for node in nodes {
                    let events = try #require(cluster.report(node)).events
                    try story.holds(
                        events.contains { $0.kind == "scout-died" && $0.text.contains("worked on \(work)") },
                        "\(node) says what it was")
                }
            }
            try story.holds(try cluster.waitForOwner() == owner, "\(owner) is still the owner")

            // The other checks go on, and these when an operator says so.
            try cluster.signalAPI(4, SIGKILL)
            try cluster.waitForAgreement("API 4 down") { $0.health("api_4") == "down" && $0.health("api_3") == "up" }
            for work in works { remove("\(breakages)/\(work)") }
            for node in lab.nodes {
                for name in ["api/api_3", "localhost:8089"] {
                    let answer = try cluster.operate(["retry", name], at: node)
                    try story.holds(answer.code == 0, "retry at \(node): \(answer.errors)")
                }
            }
            try cluster.signalAPI(3, SIGKILL)
            try cluster.waitForAgreement("API 3 down") { $0.health("api_3") == "down" }
        }
    }
}

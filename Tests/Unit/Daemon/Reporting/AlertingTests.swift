// AlertingTests: whole nodes send alerts, and report in the status why they can't.

import Testing

@testable import NodeAlerts
@testable import NodeDaemon

extension SimulatedCluster {
    static let alertingSite = site + "alerts: {urlsFile: 'urls', after: '2s', heartbeat: 'https://a.example/'},"

    /// A healthy cluster whose nodes have begun to watch their problems.
    static func alerting(nodes: Int = 3, seed: UInt64 = 1) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(text(nodes: nodes, alertingSite), files: ["urls": "ntfy://a/b"], seed: seed)
        try cluster.settle()
        try cluster.run(for: .seconds(5))
        return cluster
    }
}

@Suite struct AlertingTests {
    @Test func theLastNodeReportsThatItIsAloneAndThatTheOthersAreBack() throws {
        let cluster = try SimulatedCluster.alerting()
        let inbox = cluster.world.inbox
        #expect(inbox.messages == [] && inbox.heartbeats == 1)
        let last = cluster.followers[0]
        for node in cluster.nodes where node !== last { node.kill(withFence: true) }
        try cluster.run("the alert") { inbox.has("outage: clients aren't served") }
        cluster.heal()
        try cluster.run("the all-clear") { inbox.isAllWell }
    }

    @Test func aNodeThatKeepsStallingReportsThatItIsAlone() throws {
        let cluster = try SimulatedCluster.alerting()
        let last = cluster.followers[0]
        for node in cluster.nodes where node !== last { node.kill(withFence: true) }
        for _ in 1...12 {
            last.process.isFrozen = true
            try cluster.run(for: .milliseconds(700))
            last.process.isFrozen = false
            try cluster.run(for: .milliseconds(600))
        }
        #expect(cluster.world.inbox.has("outage: clients aren't served"))
    }

    @Test func theStandbysSendWhenTheLeaderCannot() throws {
        let cluster = try SimulatedCluster.alerting()
        let leader = try #require(cluster.leader).id
        let inbox = cluster.world.inbox
        inbox.unreachableFrom = [leader]
        cluster.world.failingServers = ["10.0.0.22"]
        try cluster.run("the alert") { inbox.has("b is down") }
        #expect(try cluster.problems(of: leader).mention("can't deliver alerts to URL 1 (ntfy)"))
    }

    @Test func aRestartLosesNoAllClearAndAFullDiskNoAlert() throws {
        let cluster = try SimulatedCluster.alerting(nodes: 1)
        cluster["n1"].journals.isFull = true
        cluster.world.failingServers = ["10.0.0.22"]
        try cluster.run("the alert") { cluster.world.inbox.has("b is down") }
        cluster["n1"].journals.isFull = false
        cluster.world.failingServers = []
        try cluster.run(for: .seconds(8))
        cluster["n1"].kill()
        cluster.heal()
        try cluster.run("the all-clear") { cluster.world.inbox.has("resolved: backend api is degraded") }
    }

    @Test(arguments: [false, true], [false, true])
    func aSingleNodeReportsOnlyAnUncleanEnd(hasVIP: Bool, isKilled: Bool) throws {
        let site = SimulatedCluster.alertingSite.split(separator: "\n").dropFirst(hasVIP ? 0 : 1).joined()
        let cluster = try SimulatedCluster(SimulatedCluster.text(nodes: 1, site), files: ["urls": "ntfy://a/b"])
        try cluster.run(for: .seconds(8))
        if isKilled { cluster["n1"].kill(withFence: true) } else { cluster["n1"].send(.stopSignal) }
        try cluster.run("the end") { !cluster["n1"].isRunning }
        try cluster.run(for: .seconds(6))
        cluster.heal()
        try cluster.run(for: .seconds(30))
        #expect(cluster.world.inbox.messages.map(\.title) == (isKilled ? ["Triad test: failover"] : []))
    }

    @Test func aSingleNodeReportsHowOftenItHasCrashed() throws {
        let site = SimulatedCluster.alertingSite.split(separator: "\n").dropFirst().joined()
        let cluster = try SimulatedCluster(SimulatedCluster.text(nodes: 1, site), files: ["urls": "ntfy://a/b"])
        for _ in 1...5 {
            try cluster.run(for: .seconds(4))
            cluster["n1"].kill(withFence: true)
            cluster.heal()
        }
        try cluster.run("the message") { cluster.world.inbox.has("keeps crashing: 4 times") }
    }

    @Test func theStatusNamesWhatWouldLoseAnAlert() throws {
        let cluster = try SimulatedCluster.alerting()
        func expect(_ text: String) throws {
            try cluster.run(text) {
                try cluster.run(for: .seconds(1))
                return try cluster.problems().mention(text)
            }
        }
        cluster["n2"].write("urls", "ntfy://a/other")
        try cluster.reload(SimulatedCluster.alertingSite, on: "n2")
        try expect("different alert URLs: those of n2")
        cluster["n2"].write("urls", "")
        cluster["n2"].kill()
        cluster.heal()
        try expect("node n2 can't deliver alerts: ")
        cluster.world.inbox.hasApprise = false
        try expect("apprise is not installed")
    }

    @Test func plannedRestartsAreNoCrashLoop() throws {
        let cluster = try SimulatedCluster.alerting(nodes: 1)
        for _ in 1...5 {
            cluster["n1"].send(.stopSignal)
            try cluster.run("the end") { !cluster["n1"].isRunning }
            cluster.heal()
            try cluster.run(for: .seconds(7))
        }
        #expect(try cluster.problems() == [] && cluster.world.inbox.messages == [])
    }
}

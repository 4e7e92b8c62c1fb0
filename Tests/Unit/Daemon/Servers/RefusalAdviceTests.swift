// RefusalAdviceTests: an operator follows the advice of each refusal about servers, gets the change, and the site stays up.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeSupport
@testable import Proxy

@Suite struct RefusalAdviceTests {
    private static let blue = ["10.0.0.21:8080", "10.0.0.22:8080"]
    private static let green = ["10.0.0.21:8082", "10.0.0.22:8082"]
    private static let greenSite = SimulatedCluster.site.replacing(":8080", with: ":8082")
    private static let timeout = "timeouts: {server: '41s'},"

    private let cluster: SimulatedCluster

    init() throws { cluster = try SimulatedCluster.settled(nodes: 1) }

    @Test func stoppedServersAreStartedFirst() throws {
        cluster.world.failingServers = .init(Self.green)
        try expectRefusal(
            apply(Self.greenSite, ["yes": true]), "Start or fix these servers first", "list \(Self.blue.listed)")
        cluster.world.failingServers = []
        try expect(apply(Self.greenSite), leaves: Self.green)
    }

    @Test func anEvacuatedMachineIsRestoredFirst() throws {
        let site = SimulatedCluster.site.replacing(#", {id: "b", address: "10.0.0.22:8080"}"#, with: "")
        try cluster.evacuate("10.0.0.21")
        try expectRefusal(apply(site, ["yes": true]), "Run `triad restore` first")
        try cluster.request(.restore(machine: "10.0.0.21"))
        try cluster.run("the machine's return") { usable == Self.blue }
        try expect(apply(site), leaves: [Self.blue[0]])
    }

    @Test(arguments: ["b", "c"]) func consentIsEnoughWhileOneServerWorks(id: String) throws {
        let site = SimulatedCluster.site.replacing(
            #""b", address: "10.0.0.22"#, with: #""\#(id)", address: "10.0.0.23"#)
        cluster.world.failingServers = ["10.0.0.23"]
        try expectRefusal(apply(site), "add --yes")
        try expect(apply(site, ["yes": true]), "fails its check", leaves: [Self.blue[0]])
    }

    @Test func aRejectedVersionIsDeployedAgain() throws {
        try cluster.request(.deploy("api", Self.green))
        try cluster.run(to: .watching)
        try cluster.request(.deploy(DeployRequest(.abort, of: "api")))
        try cluster.run(to: .returned)
        try expectRefusal(apply(Self.greenSite, ["yes": true]), "Use `triad deploy` for a corrected version")
        try deployGreen()
        try expect(apply(Self.greenSite), leaves: Self.green)
    }

    @Test func anOlderFileNeedsConsentOnce() throws {
        try deployGreen()
        try expect(apply(Self.greenSite), leaves: Self.green)
        try expectRefusal(apply(SimulatedCluster.site), "which a deploy has replaced", "list \(Self.green.listed)")
        try expect(apply(Self.greenSite + Self.timeout), leaves: Self.green)

        try expect(apply(SimulatedCluster.site, ["yes": true]), leaves: Self.blue)
        try expect(apply(Self.greenSite), leaves: Self.green)
        try expect(.change(.rollback), leaves: Self.blue)
    }

    @Test func aReloadIsConsent() throws {
        try deployGreen()
        for (site, servers) in [(Self.greenSite, Self.green), (SimulatedCluster.site, Self.blue)] {
            cluster["n1"].write("triad.json5", SimulatedCluster.text(nodes: 1, site))
            #expect(try cluster.request(.reload).status == 200)
            try cluster.run(for: .seconds(5))
            #expect(usable == servers)
        }
    }

    @Test(arguments: [false, true]) func aRollbackKeepsARecordedDeploy(isAtOnce: Bool) throws {
        try deployGreen()
        cluster.world.failingServers = .init(Self.blue)
        try expect(apply(Self.greenSite + Self.timeout), leaves: Self.green)
        try expect(.change(.rollback, ["atOnce": isAtOnce]), "keeps its deployed servers", leaves: Self.green)
        #expect(cluster["n1"].dataPlane.settings.timeouts.serverMs == 30_000)
    }

    @Test(arguments: [false, true], ["", timeout])
    func deployedServersThatAreDownAreLeftWithoutConsent(isRollback: Bool, otherChange: String) throws {
        try deployGreen()
        try expect(apply(Self.greenSite + otherChange), leaves: Self.green)
        cluster.world.failingServers = .init(Self.green)
        try cluster.run(for: .seconds(10))
        try expect(isRollback ? .change(.rollback) : apply(SimulatedCluster.site), leaves: Self.blue)
    }

    @Test(arguments: [false, true]) func aRestartOfDeployedServersReturnsNobodyToStoppedOnes(isRollback: Bool) throws {
        try deployGreen()
        try expect(apply(Self.greenSite + Self.timeout), leaves: Self.green)
        cluster.world.failingServers = .init(Self.blue + Self.green)
        try cluster.run(for: .seconds(10))
        if isRollback {
            try expect(.change(.rollback), "keeps its deployed servers, although none", leaves: [])
            #expect(cluster["n1"].dataPlane.settings.timeouts.serverMs == 30_000)
        } else {
            try expectRefusal(apply(SimulatedCluster.site), "would return to stopped servers", "add --yes")
        }
        cluster.world.failingServers = .init(Self.blue)
        try cluster.run("the deployed servers' return") { usable == Self.green }
    }

    @Test func aRollbackNamesAFailingDeployThatNoFileHasRecorded() throws {
        try expect(apply(SimulatedCluster.site + Self.timeout), leaves: Self.blue)
        try deployGreen()
        cluster.world.failingServers = .init(Self.green)
        try cluster.run(for: .seconds(10))
        try expect(.change(.rollback), "none of them serves clients; `triad deploy api --back`", leaves: [])
    }

    @Test func oneWorkingServerKeepsADeploy() throws {
        try deployGreen()
        try expect(apply(Self.greenSite + Self.timeout), leaves: Self.green)
        cluster.world.failingServers = [Self.green[0]]
        try cluster.run(for: .seconds(10))
        try expect(.change(.rollback), "keeps its deployed servers", leaves: [Self.green[1]])
    }

    @Test func aRollbackOfServersAloneNeedsThemRunning() throws {
        try deployGreen()
        cluster.world.failingServers = .init(Self.blue)
        try expect(apply(Self.greenSite), leaves: Self.green)
        try expectRefusal(.change(.rollback), "`triad rollback 1 --overwrite`")
        try expectRefusal(.change(.rollback, ["overwrite": true]), "Start or fix these servers first", "`triad show 1`")
        cluster.world.failingServers = []
        try expect(.change(.rollback, ["overwrite": true]), leaves: Self.blue)
    }

    @Test(arguments: [false, true]) func onlyARollbackRestoresADeletedBackendsState(isRollback: Bool) throws {
        try deployGreen()
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "10.0.0.22_8082"), .maint))
        let other = SimulatedCluster.site.replacing("api", with: "shop").replacing(":8080", with: ":8090")
        #expect(try cluster.request(apply(other, ["yes": true])).status == 200)
        try cluster.run(for: .seconds(3))
        #expect(try cluster.request(isRollback ? .change(.rollback) : apply(SimulatedCluster.site)).status == 200)
        #expect(
            cluster["n1"].view.servers.list.backends[0].map(\.address.description)
                == (isRollback ? Self.green : Self.blue))
        try cluster.run(for: .seconds(3))
        #expect(usable == (isRollback ? [Self.green[0]] : Self.blue))
    }

    @Test func anAddedServerStartsReady() throws {
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "b"), .maint))
        let shorter = SimulatedCluster.site.replacing(#", {id: "b", address: "10.0.0.22:8080"}"#, with: "")
        try expect(apply(shorter), leaves: [Self.blue[0]])
        try expect(apply(SimulatedCluster.site), "no longer apply to api/b", leaves: Self.blue)
    }

    private var usable: [String] { cluster["n1"].usable("api").map(\.description).sorted() }

    private func apply(_ site: String, _ fields: [String: Any] = [:]) -> AdminRequest {
        .change(.apply, fields.merging(["text": SimulatedCluster.text(nodes: 1, site)]) { $1 })
    }

    private func deployGreen() throws {
        try cluster.request(.deploy("api", Self.green, ["watch": "0s"]))
        try cluster.run(to: .deployed)
        try cluster.run(for: .seconds(1))
    }

    private func expect(_ request: AdminRequest, _ text: String = "in use", leaves servers: [String]) throws {
        let response = try cluster.request(request)
        #expect(response.status == 200 && response.bodyText.contains(text), "\(response.bodyText)")
        try cluster.run(for: .seconds(5))
        #expect(usable == servers)
    }

    /// The option that skips the checks is never the advice.
    private func expectRefusal(_ request: AdminRequest, _ advice: String...) throws {
        let before = usable
        let response = try cluster.request(request)
        let text = response.bodyText
        #expect(
            response.status == 409 && advice.allSatisfy { text.contains($0) } && !text.contains("at-once"), "\(text)")
        try cluster.run(for: .seconds(1))
        #expect(usable == before)
    }
}

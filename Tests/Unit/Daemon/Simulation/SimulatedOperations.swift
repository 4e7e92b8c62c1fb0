// SimulatedOperations: what operators and faults do to the simulated cluster. An operation changes the model and sends its
// commands. `DaemonSimulation` does the checking.

import Foundation

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeSupport
@testable import Proxy

struct SimulatedFault: Sendable {
    let name: String
    /// The other nodes must take over, and report the node.
    var disablesOneNode = true
    let inject: @Sendable (SimulatedNode, SimulatedWorld) -> Void

    static let all = [
        Self(name: "kill") { node, _ in node.kill() },
        Self(name: "power loss") { node, _ in node.kill(withFence: true) },
        Self(name: "freeze") { node, _ in node.process.isFrozen = true },
        Self(name: "partition") { node, world in world.isolate(node.id) },
        Self(name: "failing check") { node, _ in node.scout.failing = ["leadership:own"] },
        Self(name: "lost link") { node, _ in node.machine.linkFaults = ["eth0": .noCarrier] },
        Self(name: "packet loss", disablesOneNode: false) { _, world in world.lossPercent = 30 },
        Self(name: "kill all", disablesOneNode: false) { _, world in for node in world.nodes { node.kill() } },
    ]
}

struct SimulatedOperation: Sendable {
    let name: String
    let run: @Sendable (DaemonSimulation) throws -> Void

    /// These give a returning node a past that it could bring back.
    static let edits = ["apply", "send file", "reload", "edit file"]
    static let returns = [
        Self(name: "lost disk") { try $0.loseDisk(isNewMachine: false) },
        Self(name: "new machine") { try $0.loseDisk(isNewMachine: true) },
        Self(name: "restored backup") { try $0.restoreBackup() },
        Self(name: "absence") { try $0.changeWithoutOneNode() },
        Self(name: "missed file") { try $0.sendFileWithoutOneNode(isLong: $0.world.number(below: 4) == 0) },
        Self(name: "missed switch") { try $0.switchWithoutOneNode() },
    ]

    static func named(_ name: String) -> Self {
        guard let found = (all + returns).first(where: { $0.name == name }) else {
            preconditionFailure("there is no operation \(name)")
        }
        return found
    }

    static let all = [
        Self(name: "apply") { try $0.apply() },
        Self(name: "send file") {
            $0.model.officeVersion += 1
            try $0.apply(sendsFile: true)
        },
        Self(name: "edit --file") {
            let shown = try $0.command(.change(.show, ["file": "office"]))
            guard let base = shown.firstMatch(of: /"base64": ?"(.*?)"/).flatMap({ Data(base64Encoded: String($0.1)) }),
                $0.isDisturbed || base == Data($0.model.office.utf8)
            else { throw $0.cluster.failure("commands succeed: `show --file` gave \(shown)") }
            $0.model.officeVersion += 1
            try $0.apply(sendsFile: true, editedFrom: History.hash(Array(base)))
        },
        Self(name: "edit file") {
            $0.model.officeVersion += 1
            try $0.reloadAll("office", $0.model.office)
        },
        Self(name: "long log") { try $0.lengthenLog() },
        Self(name: "canary") { try $0.canary() },
        Self(name: "harmful apply") { try $0.applyWithoutConsent() },
        Self(name: "rollback") { try $0.rollBack() },
        Self(name: "reload") {
            $0.toggle($0.world.pick(SiteModel.Switch.settings))
            try $0.reloadAll("triad.json5", $0.model.text)
        },
        Self(name: "key rotation") {
            let (old, new) = (SimulatedWorld.gossipKey($0.model.key), SimulatedWorld.gossipKey($0.model.key + 1))
            $0.model.key += 1
            for keys in ["\(old)\n\(new)", "\(new)\n\(old)", new] { try $0.reloadAll("gossip.key", keys) }
        },
        Self(name: "list") {
            $0.toggle(.listed)
            for node in $0.cluster.nodes { node.write("list", $0.model.list) }
        },
        Self(name: "ban") {
            let action: BanChange.Action = $0.toggle(.banned) ? .ban(durationMs: 0, note: "") : .unban
            try $0.command(.bans(BanRequest(action, [BanRequest.network("192.0.2.3")])))
        },
        Self(name: "drain") {
            let state: AdminState = $0.toggle(.drained) ? .drain : .ready
            for backend in ["shop", "db"] { try $0.command(.setAdmin(ServerID(backend: backend, server: "a"), state)) }
        },
        Self(name: "deploy") {
            $0.toggle(.deployed)
            let cluster = $0.cluster
            // Nodes that have just started must first tell their versions.
            try cluster.run(for: .milliseconds(1_100))
            try $0.command(.deploy("app", [$0.model.appServer], ["steps": "50%", "stepTime": "1s", "watch": "500ms"]))
            try cluster.run("the end of the deploy") {
                cluster.nodes.allSatisfy { $0.view.core.table.deploys["app"]?.isRunning == false }
            }
        },
        Self(name: "failing server") {
            $0.toggle(.serverDown)
            $0.world.failingServers.formSymmetricDifference(["10.0.0.22"])
        },
        Self(name: "name") {
            $0.toggle(.nameMoved)
            $0.world.names["blog.test."] = [$0.model.blogHost]
        },
        Self(name: "handover") {
            try $0.waitAfterStarts()
            $0.connectClient()
            try $0.command(.handover(to: nil))
        },
        Self(name: "evacuate") { try $0.evacuate() },
        Self(name: "restart") {
            try $0.waitAfterStarts()
            let node = $0.pickNode()
            $0.connectClient()
            try $0.command(.change(.restart, ["node": node.id]))
            try $0.cluster.run("the restart of \(node.id)") { !node.isRunning }
        },
        Self(name: "stop") {
            try $0.waitAfterStarts()
            let node = $0.pickNode()
            $0.connectClient()
            try $0.stop(node)
            if !$0.cluster[node.id].isRunning { try $0.cluster.start(node.id) }
        },
    ]
}

extension DaemonSimulation {
    fileprivate func apply(sendsFile: Bool = false, editedFrom: String? = nil) throws {
        toggle(world.pick(SiteModel.Switch.settings))
        try command(.change(.plan, ["text": model.text, "overwrite": true]))
        let files = sendsFile ? [["path": "office", "base64": Data(model.office.utf8).base64EncodedString()]] : []
        var fields: [String: Any] = [
            "text": model.text, "files": files, "overwrite": true, "yes": true, "noCanary": true,
        ]
        fields["editedFrom"] = editedFrom
        let response = try command(.change(.apply, fields))
        recordRevision()
        if sendsFile {
            model.revisedFiles.append(["office": model.office])
            // The model doesn't follow files through a rollback.
            revisions = []
        }
        guard let number = response.firstMatch(of: /"revision": ?(\d+)/).flatMap({ Int($0.1) }) else { return }
        revisions.append((number, model.settings))
    }

    private func recordRevision() {
        model.applied = model.settings
        model.revisedFiles.append(["triad.json5": model.text])
    }

    fileprivate func rollBack() throws {
        let current = model.settings
        guard let revision = revisions.last(where: { $0.settings != current }) else {
            try apply()
            return try rollBack()
        }
        for name in SiteModel.Switch.settings where current.contains(name) != revision.settings.contains(name) {
            toggle(name)
        }
        recordRevision()
        try command(.change(.rollback, ["revision": revision.number, "overwrite": true, "yes": true]))
    }

    fileprivate func applyWithoutConsent() throws {
        let (right, wrong) = world.pick([("'single'", "'roundrobin'"), (":5432", ":8099"), (":7200", ":7299")])
        let status = try send(.change(.apply, ["text": model.text.replacing(right, with: wrong), "overwrite": true]))?
            .status
        if isDisturbed ? status ?? 503 < 300 : status != 409 {
            throw cluster.failure("harm needs consent: \(wrong) wasn't refused")
        }
    }

    fileprivate func canary() throws {
        var isDone = false
        defer { isDone = true }
        sendTraffic { !isDone }
        try cluster.run(for: .seconds(2))
        toggle(.timeout)
        recordRevision()
        let response = try command(.change(.apply, ["text": model.text, "overwrite": true, "yes": true]))
        if !isDisturbed, !response.contains("canary passed") {
            throw cluster.failure("commands succeed: the canary didn't pass")
        }
    }

    fileprivate func evacuate() throws {
        let id = pickNode().id
        var grant: UInt64?
        connectClient()
        try cluster.run(within: .seconds(60), "the evacuation of \(id)") {
            let response = try send(.evacuate(id, grant: grant))
            grant = response?.grant
            return response?.status == 200
        }
        cluster[id].kill(withFence: true)
        try cluster.run(for: .milliseconds(500))
        if !cluster[id].isRunning { try cluster.start(id) }
        try cluster.run(for: .seconds(2))
        try command(.restore(machine: id))
    }

    func reloadAll(_ file: String, _ text: String) throws {
        for node in present {
            node.write(file, text)
            try command(.reload, on: node.id)
        }
    }

    /// As upgrade.md tells operators, and as `triad restart` does: a node that has just started can delay a handover.
    fileprivate func waitAfterStarts() throws {
        if !isDisturbed { try cluster.run { cluster.nodes.allSatisfy { $0.view.uptime >= .seconds(2) } } }
    }

    /// Gives the owner a connection to drain.
    fileprivate func connectClient() {
        let dataPlane = cluster.owner?.dataPlane
        dataPlane?.connections = 1
        world.schedule(at: world.time(withinMs: 1_500)) { dataPlane?.connections = 0 }
    }

    /// Counts successful requests on the owner, and on the node that its fence diverts clients to.
    private func sendTraffic(while isWanted: @escaping () -> Bool) {
        guard isWanted() else { return }
        let target = cluster.owner?.fence?.splitOrder.selection?.target
        for node in cluster.running where node.fence?.hasAddresses == true {
            let count = node.ownsVIP ? 1_900 : node.start.me == target ? 100 : 0
            node.dataPlane.metrics.totals[.requests] += count
            node.dataPlane.metrics.totals[.accepted] += count
            node.dataPlane.metrics.frontends["http", default: Tally()][.responses2] += count
        }
        world.schedule(at: world.time(withinMs: 200)) { [unowned self] in sendTraffic(while: isWanted) }
    }
}

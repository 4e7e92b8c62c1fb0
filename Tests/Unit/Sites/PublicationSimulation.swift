// PublicationSimulation: two operators publish, go back and forget, while any step may bring a crash, a lost message or a
// write whose result is unknown. The real `Publication` runs on a model of the nodes and their log.

import Gossip
import Testing

@testable import CommonTestSupport
@testable import NodeSites

@Suite struct PublicationSimulationTests {
    @Test("a change takes effect at most once, and as its command reports") func invariantsHold() throws {
        for seed in Seeds.requested ?? Array(1...30) {
            let calm = try PublicationRun(seed: seed, faultAt: nil)
            #expect(calm.run() == nil, "TRIAD_SEED=\(seed)")
            for step in 0..<calm.steps {
                let violation = try PublicationRun(seed: seed, faultAt: step).run()
                try #require(violation == nil, "TRIAD_SEED=\(seed), a fault at step \(step)")
            }
        }
    }
}

private final class PublicationRun {
    private final class Node {
        let name: String
        var isUp = true
        /// Messages to an earlier run are lost.
        var run = 0
        var agreed = AgreedReleases()
        var whole: Set<Content> = []
        var fetching: Set<Content> = []
        var publications: [UInt64: Publication] = [:]

        init(_ name: String) { self.name = name }
    }

    private final class Command {
        let id: UInt64
        let order: ReleaseOrder
        var node: Node
        var isAlive = true
        var result: Result<PublishResponse.Outcome, PublishError>?
        /// The revisions that its writes have made.
        var revisions: [UInt64] = []

        init(id: UInt64, _ order: ReleaseOrder, at node: Node) {
            self.id = id
            self.order = order
            self.node = node
        }
    }

    private(set) var steps = 0
    private let faultAt: Int?
    private var random: SplitMix
    private let nodes: [Node]
    private var log = AgreedReleases()
    private var commands: [Command] = []
    private var agenda: [(ms: Int, action: () -> Void)] = []
    private var ms = 0
    /// Until this time, messages and writes are slow or lost.
    private var troubledUntil = 0
    private var violation: String?

    init(seed: UInt64, faultAt: Int?) throws {
        self.faultAt = faultAt
        random = SplitMix(seed: seed)
        nodes = (1...Int(seed % 3) + 1).map { Node("n\($0)") }
        let releases = try (0..<5).map { try ExampleBuild(texts: ["/a": "\($0)"]).release }
        for release in releases.prefix(3) { log.list?.publish(release) }
        log.revision = 1
        for node in nodes {
            node.agreed = log
            // A node may have to fetch the release that `--back` returns to.
            node.whole = Set(releases.prefix(3).dropFirst(below(3)).map(\.index))
        }
        for id in 1...2 {
            let order = [.publish(releases[2 + id]), .publish(releases[3]), .back, ReleaseOrder.forget][below(4)]
            let command = Command(id: UInt64(id), order, at: nodes[below(nodes.count)])
            commands.append(command)
            after(below(200)) { self.request(command) }
        }
    }

    func run() -> String? {
        while violation == nil, let next = agenda.indices.min(by: { agenda[$0].ms < agenda[$1].ms }), ms < 100_000 {
            let entry = agenda.remove(at: next)
            ms = entry.ms
            if steps == faultAt { injectFault() }
            steps += 1
            entry.action()
        }
        agenda = []
        for command in commands { judge(command) }
        return violation
    }

    private var now: Instant { Instant(nanoseconds: 0).advanced(by: .milliseconds(ms)) }
    private var isTroubled: Bool { ms < troubledUntil }
    private var hasQuorum: Bool { 2 * nodes.count(where: \.isUp) > nodes.count }

    private func below(_ limit: Int) -> Int { Int(random.next() % UInt64(limit)) }
    private func after(_ delay: Int, _ action: @escaping () -> Void) { agenda.append((ms + delay, action)) }
    private func latency() -> Int { 1 + below(isTroubled ? 600 : 20) }
    private func fail(_ text: String) { violation = violation ?? text }

    private func injectFault() {
        switch below(4) {
        case 0: commands[below(2)].isAlive = false
        case 1: troubledUntil = ms + 2_000
        default:
            let node = nodes[below(nodes.count)]
            node.isUp = false
            node.run += 1
            node.publications = [:]
            node.fetching = []
            troubledUntil = ms + below(2) * 1_000
            after(below(3_000)) {
                node.isUp = true
                self.replicate(to: node)
            }
        }
    }

    // MARK: Commands

    private func request(_ command: Command) {
        guard command.isAlive, command.result == nil else { return }
        after(100) { self.request(command) }
        guard command.node.isUp else {
            command.node = nodes[below(nodes.count)]
            return
        }
        let node = command.node
        if node.publications[command.id] == nil {
            node.publications[command.id] = Publication(id: command.id, command.order, by: "", view(node), now: now)
            tick(command, on: node, run: node.run)
        }
        step(command, on: node, .asked)
    }

    private func tick(_ command: Command, on node: Node, run: Int) {
        guard node.run == run, node.publications[command.id] != nil else { return }
        step(command, on: node, .tick)
        after(command.isAlive ? 50 : 1_000) { self.tick(command, on: node, run: run) }
    }

    private func judge(_ command: Command) {
        if command.revisions.count > 1 { fail("\(command.order) took effect twice") }
        switch command.result {
        case nil: if command.isAlive { fail("a command doesn't end") }
        case .success: if command.revisions.isEmpty { fail("a command succeeds without a commit") }
        case .failure(let error):
            let isOvertaken = command.order == .back && error.status == 409
            if faultAt == nil, !isOvertaken { fail("a healthy cluster refuses: \(error.text)") }
            // A 503 leaves the result of the requests to other nodes open.
            if error.status == 409, !command.revisions.isEmpty {
                fail("\(command.order) took effect, but its command says that nothing changed")
            }
        }
    }

    // MARK: Nodes

    private func view(_ node: Node) -> PublicationView {
        var view = PublicationView()
        view.nodes = nodes.filter(\.isUp).map(\.name)
        view.allNodes = nodes.map(\.name)
        view.lackOfQuorum = hasQuorum ? nil : "no quorum"
        view.agreed = node.agreed
        return view
    }

    private func step(_ command: Command, on node: Node, _ event: Publication.Event) {
        node.publications[command.id]?.step(event, view(node), now: now)
        while let effect = node.publications[command.id]?.nextEffect() {
            let run = node.run
            let reply = { (event: Publication.Event) in
                self.after(self.latency()) { if node.run == run { self.step(command, on: node, event) } }
            }
            switch effect {
            case .ask(let name, let index):
                after(latency()) { reply(.standing(node: name, self.standing(of: name, about: index))) }
            case .write(let list, let revision): write(list, replacing: revision, for: command, reply)
            case .finish(let result):
                node.publications[command.id] = nil
                if command.isAlive, command.node === node { command.result = result }
                if case .success(let outcome) = result { checkLive(command, outcome) }
            }
        }
    }

    private func standing(of name: String, about index: Content?) -> Result<SiteStanding, PublishError> {
        guard let node = nodes.first(where: { $0.name == name && $0.isUp }), !isTroubled || below(2) == 0 else {
            return .failure(PublishError(unanswered: "lost"))
        }
        let current = node.agreed.list?.current?.index
        for index in [index, current].compactMap(\.self) where node.fetching.insert(index).inserted {
            after(below(300)) { [run = node.run] in if node.run == run { node.whole.insert(index) } }
        }
        var standing = SiteStanding()
        standing.isWhole = index.map(node.whole.contains) ?? false
        standing.revision = node.agreed.revision
        standing.servesCurrent = current.map(node.whole.contains) ?? true
        return .success(standing)
    }

    private func checkLive(_ command: Command, _ outcome: PublishResponse.Outcome) {
        for node in nodes where node.isUp {
            if node.agreed.revision < command.revisions.first ?? .max { fail("\(node.name) hasn't switched yet") }
        }
    }

    // MARK: The log

    private func write(
        _ list: ReleaseList?, replacing revision: UInt64, for command: Command,
        _ reply: @escaping (Publication.Event) -> Void
    ) {
        if command.order != .forget, let index = list?.current?.index {
            for node in nodes where node.isUp && !node.whole.contains(index) { fail("\(node.name) lacks the release") }
        }
        let isUnacknowledged = isTroubled && below(2) == 0
        if isUnacknowledged { reply(.written(problem: "no acknowledgement")) }
        after(latency()) { [self] in
            let isTaken = hasQuorum && log.revision == revision && (!isTroubled || below(4) > 0)
            if isTaken {
                if command.order == .back, list?.releases != log.list.map({ Array($0.releases.dropFirst()) }) {
                    fail("--back doesn't return to the previous release")
                }
                log.list = list
                log.revision += 1
                command.revisions.append(log.revision)
                for node in nodes { replicate(to: node) }
            }
            if !isUnacknowledged { reply(.written(problem: isTaken ? nil : "refused")) }
        }
    }

    private func replicate(to node: Node) {
        after(latency()) { [log] in if node.isUp, log.revision > node.agreed.revision { node.agreed = log } }
    }
}

// Releases: keeps this node's store of published sites in step with the agreed lists, fetches what it lacks from the peers,
// and gives the data plane the sites. See Sites/DESIGN.md.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeSites
import NodeStatus
import NodeSupport
import Proxy

struct SiteState {
    /// By backend, as in the log.
    var agreed: [String: AgreedReleases] = [:]
    /// The result of the store's latest step, and the goals of that step.
    var reports: [String: SiteReport] = [:]
    var goals: [String: SiteGoal] = [:]

    /// This node has all of the backend's current release; nil if it hasn't looked, or if there is none.
    func hasCurrent(_ backend: String) -> Bool? {
        guard let current = goals[backend]?.agreed.list?.current, let report = reports[backend] else { return nil }
        return report.holdings[current.index]?.isWhole == true
    }
}

final class Releases: Component {
    private enum Limit {
        static let pins = 64
        /// How often the store looks for changed files, and asks again for content that no peer had.
        static let interval = Duration.seconds(2)
    }

    /// A release that is being published.
    private struct Pin {
        let backend: String
        let index: Content
        /// The command sends its content to this node.
        let isFed: Bool
        var until: Instant
    }

    private struct Delivery {
        let backend: String
        let blocks: [[UInt8]]
        /// nil: from a peer.
        let ticket: AdminTicket?

        /// Why the blocks must not be stored. A command on another machine can't recognize this node's secrets.
        func refusal(_ secrets: SecretSearch, _ shelf: SiteShelf) -> String? {
            for block in blocks {
                guard let secret = secrets.find(in: block), let path = shelf.path(ofFile: block, in: backend) else {
                    continue
                }
                return "nothing changed: \(path.printable) is \(secret); remove it from the folder"
            }
            return nil
        }
    }

    private let shelf: SiteShelf
    private let dataPlane: any DataPlaneDriver
    private let stepping: BackgroundTask<(step: SiteShelf.Step, goals: [String: SiteGoal], refusal: String?)>
    private let reading: BackgroundTask<(Query, [UInt8])>
    @Output private var state: SiteState
    private var pins: [Pin] = []
    private var deliveries: ArraySlice<Delivery> = []
    private var storing: Delivery?
    private var needsStep = false
    private var mayDelete = false
    private var inspectAt: Instant
    private var fetches = FetchSchedule()

    init(_ drivers: Drivers, _ output: Output<SiteState>) {
        shelf = drivers.sites
        dataPlane = drivers.dataPlane
        stepping = BackgroundTask("releases", on: drivers.tasks)
        reading = BackgroundTask("pieces", limit: 16, on: drivers.tasks)
        inspectAt = drivers.clock.now
        _state = output
    }

    override func deadline(now: Instant) -> Instant? { fetches.deadline }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            state.agreed = AgreedReleases.all(in: view.table.documents)
            needsStep = !shelf.isEmpty
        case .core(.documentsChanged): adoptLists(view)
        case .storePieces(let backend, let blocks, let ticket):
            deliveries.append(Delivery(backend: backend, blocks: blocks, ticket: ticket))
            needsStep = true
        case .query(let query) where query.node == view.node.id:
            if case .site(let bytes) = query.request { answer(query, SiteQuery(bytes: bytes), view) }
        case .answer(let query, let result):
            guard case .releases(let backend) = query.sender else { return }
            let blocks =
                if case .success(.content(let bytes)) = result { PieceBlocks.decode(bytes) } else { [[UInt8]]() }
            if blocks.isEmpty { return fetches.missed(now: view.now) }
            deliveries.append(Delivery(backend: backend, blocks: blocks, ticket: nil))
        case .tick:
            while let (query, bytes) = reading.take() { announce(.answer(query, .success(.content(bytes)))) }
            if let (step, goals, refusal) = stepping.take() { adopt(step, goals, refusal: refusal) }
            if needsStep || !state.reports.isEmpty { startStep(view) }
            fetch(view)
        default: break
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) { report.sites = sites(view) }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        guard view.uptime > PeerFact.settlingTime else { return }
        situation.facts += sites(view).map { $0 as any Fact }
    }

    // MARK: The store

    private func adoptLists(_ view: NodeView) {
        let former = exchange(&state.agreed, with: AgreedReleases.all(in: view.table.documents))
        guard former != state.agreed else { return }
        needsStep = true
        pins.removeAll { state.agreed[$0.backend]?.list?.contains($0.index) == true }
        for backend in Set(former.keys).union(state.agreed.keys).sorted() where former[backend] != state.agreed[backend]
        {
            let agreed = state.agreed[backend] ?? AgreedReleases()
            guard let list = agreed.list else { continue }
            let text = "\(backend): \(list.describeChange(from: former[backend]?.list))"
            record(.release, text)
            var event = view.event(.release, text)
            event.backend = backend
            keep(event, key: agreed.revision == 0 ? nil : AgreedReleases.journalKey(backend, agreed.revision))
        }
    }

    private func startStep(_ view: NodeView) {
        if pins.contains(where: { $0.until <= view.now }) {
            pins.removeAll { $0.until <= view.now }
            needsStep = true
        }
        if assign(view.hasCaughtUp, to: &mayDelete) { needsStep = true }
        let inspects = view.now >= inspectAt
        guard !stepping.isPending, needsStep || inspects || !deliveries.isEmpty else { return }
        var goals = view.isWitness(view.me) ? [:] : state.agreed.mapValues { SiteGoal($0, mayDelete: mayDelete) }
        for pin in pins {
            goals[pin.backend, default: SiteGoal(AgreedReleases(), mayDelete: mayDelete)].pinned.append(pin.index)
        }
        let delivery = deliveries.first
        let secrets = delivery?.ticket.map { _ in SecretSearch(view.configuration.secrets) }
        let isStarted = stepping.start { [shelf, goals, mayDelete] in
            let refusal = secrets.flatMap { delivery?.refusal($0, shelf) }
            let received = refusal == nil ? delivery.map { (backend: $0.backend, blocks: $0.blocks) } : nil
            return (shelf.step(goals, mayDelete: mayDelete, received: received, inspects: inspects), goals, refusal)
        }
        guard isStarted else { return }
        storing = deliveries.dequeue()
        needsStep = false
        if inspects { inspectAt = view.now.advanced(by: Limit.interval) }
    }

    private func adopt(_ step: SiteShelf.Step, _ goals: [String: SiteGoal], refusal: String?) {
        state.reports = step.reports
        state.goals = goals
        if step.hasWork { needsStep = true }
        if let sites = step.sites { dataPlane.publish(sites: sites) }
        for (backend, report) in step.reports.sorted(by: { $0.key < $1.key }) where !report.damaged.isEmpty {
            let text = "damaged or changed on this node's disk, and fetched again where needed"
            record(.release, "\(backend): \(text): \(report.damaged.listed(atMost: 3))", level: .warning)
        }
        guard let delivery = storing.take() else { return }
        if let ticket = delivery.ticket { announce(.piecesStored(ticket, refusal: refusal)) } else { fetches.stored() }
    }

    // MARK: Other nodes

    private func answer(_ query: Query, _ question: SiteQuery?, _ view: NodeView) {
        switch question {
        case nil: announce(.answer(query, .failure(PeerRequestError(description: "the request is malformed"))))
        case .pieces(let pieces, let backend):
            let isStarted = reading.start { [shelf] in (query, PieceBlocks.encode(shelf.read(pieces, of: backend))) }
            if !isStarted { announce(.answer(query, .failure(.busy))) }
        case .standing(let index, let backend):
            if let index, state.agreed[backend]?.list?.contains(index) != true {
                let isFed = if case .publication = query.sender { true } else { false }
                pin(Pin(backend: backend, index: index, isFed: isFed, until: view.now), view)
            }
            let goal = state.goals[backend] ?? SiteGoal(AgreedReleases(), mayDelete: false)
            let standing = SiteStanding(of: index, state.reports[backend] ?? SiteReport(), goal)
            announce(.answer(query, .success(.content(standing.bytes))))
        }
    }

    private func pin(_ pin: Pin, _ view: NodeView) {
        var pin = pin
        pin.until = view.now.advanced(by: Publication.Timeout.stall)
        if let known = pins.firstIndex(where: { $0.backend == pin.backend && $0.index == pin.index }) {
            pins[known] = pin
        } else if pins.count < Limit.pins {
            pins.append(pin)
            needsStep = true
        }
    }

    /// Asks one peer for one batch. The next waits until this one is on the disk, which leaves the link idle meanwhile.
    private func fetch(_ view: NodeView) {
        guard fetches.isIdle, !state.reports.isEmpty || fetches.deadline != nil else { return }
        var wants: [FetchSchedule.Want] = []
        for (backend, report) in state.reports.sorted(by: { $0.key < $1.key }) {
            for (index, holding) in report.holdings where !holding.wanted.isEmpty {
                let pin = pins.first { $0.backend == backend && $0.index == index }
                guard pin?.isFed != true else { continue }
                let isCurrent = state.agreed[backend]?.list?.current?.index == index
                wants.append(
                    FetchSchedule.Want(
                        backend: backend, index: index, pieces: holding.wanted,
                        urgency: isCurrent ? .current : pin != nil ? .publishing : .earlier))
            }
        }
        let peers = wants.isEmpty ? [] : view.possibleOwners.filter { $0 != view.me }.map(view.name)
        guard let (want, peer) = fetches.next(of: wants, from: peers, now: view.now) else { return }
        let request = PeerRequest.site(SiteQuery.pieces(want.pieces, backend: want.backend).bytes)
        announce(.query(Query(request: request, node: peer, sender: .releases(backend: want.backend))))
    }

    // MARK: The status

    private func sites(_ view: NodeView) -> [StatusReport.Site] {
        view.configuration.backends.filter { $0.files != nil }.map { backend in
            var site = StatusReport.Site(backend: backend.name)
            guard let list = (state.agreed[backend.name] ?? AgreedReleases()).list else {
                site.lack = "a later version of Triad has published it; upgrade this node"
                return site
            }
            site.releases = list.releases.map {
                StatusReport.Site.Release(name: $0.name, files: $0.files, bytes: $0.bytes, note: $0.note, atMs: $0.atMs)
            }
            guard let report = state.reports[backend.name] else { return site }
            site.served = report.served?.name ?? ""
            let holding = state.goals[backend.name]?.agreed.list?.current.flatMap { report.holdings[$0.index] }
            if !report.problem.isEmpty, holding?.isWhole != true {
                site.lack = report.problem
            } else if let holding, !holding.isWhole {
                site.lack =
                    holding.problem.isEmpty
                    ? "\(StatusText.size(holding.missingBytes)) have yet to come from another node; "
                        + "if none has them, publish the folder again"
                    : holding.problem
            }
            return site
        }
    }
}

extension AgreedReleases {
    /// The key of a change in the timeline, which all nodes record.
    static func journalKey(_ backend: String, _ revision: UInt64) -> String { "release \(backend) \(revision)" }
}

extension NodeView {
    /// This node has the current release of each configured site; nil without one.
    var hasCurrentReleases: Bool? {
        guard !sites.goals.isEmpty else { return nil }
        let results = configuration.backends.filter { $0.files != nil }.compactMap { sites.hasCurrent($0.name) }
        return results.isEmpty ? nil : !results.contains(false)
    }
}

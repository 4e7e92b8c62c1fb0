// Joins: admits joining machines (`POST /join`), and adds them to the cluster's file. `JoinServer` does the blocking work.
//
// A cluster is a pair or has an odd number of nodes. An admitted machine therefore polls, and as soon as enough are
// waiting, a file that lists them is applied as by `triad apply`.

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeRollout
import NodeStatus
import NodeSupport

final class Joins: Component {
    private static let requestsMax = 16
    /// An admission is retried if another machine was admitted at the same time.
    private static let attemptsMax = 5
    /// The pause after adding machines has failed.
    private static let backoff = Duration.seconds(30)

    private struct Request: Sendable {
        let ticket: AdminTicket
        let content: JoinServer.Request
        var attempt = 1
    }

    private let inspectors: Inspectors
    private let clock: any NodeClock
    private let requests: BackgroundTask<(Request, JoinServer.Reply)>
    private let drafting: BackgroundTask<Result<JoinServer.Growth?, any Error>>
    private var newcomers = Newcomers()
    /// The admissions that the cluster has yet to agree on.
    private var admitting: [AdminTicket: (Request, Newcomers.Exchange, StatusResponse)] = [:]
    private var growing: (procedure: UInt64, growth: JoinServer.Growth)?
    /// Why the waiting machines weren't added, and when that is tried again.
    private var failure: (text: String, retryAt: Instant)?

    init(_ drivers: Drivers) {
        (inspectors, clock) = (drivers.inspectors, drivers.clock)
        requests = BackgroundTask("join", limit: Self.requestsMax, on: drivers.tasks)
        drafting = BackgroundTask("grow", on: drivers.tasks)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.configuration(let request), let ticket) where request.verb == .join:
            do {
                let content = try server(view).authenticate(request.body, &newcomers, now: view.now)
                start(Request(ticket: ticket, content: content), view)
            } catch { emit(.respond(ticket, StatusResponse(error.status, error.description))) }
        case .documentWritten(_, .request(let ticket), let result): finishAdmission(ticket, result, view)
        case .procedureFinished(let id, let outcome) where id == growing?.procedure:
            endGrowth(outcome.status == 200 ? nil : growing?.growth.error(outcome.text), view)
        case .tick:
            while let (request, reply) = requests.take() { complete(request, reply, view) }
            if let draft = drafting.take() { apply(draft, view) }
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.facts.append(
            NewcomerFact(names: unlisted(view).map(\.id), problem: problem(view), areEnough: canGrow(view)))
    }

    private func server(_ view: NodeView) -> JoinServer {
        JoinServer(
            view.snapshot(inspectors), view.table.documents[Admissions.document],
            waiting: newcomers.present(now: view.now))
    }

    private func start(_ request: Request, _ view: NodeView) {
        let server = server(view)
        if admitting.count < Self.requestsMax, requests.start({ (request, server.reply(to: request.content)) }) {
            return
        }
        emit(.respond(request.ticket, .busy))
    }

    private func complete(_ request: Request, _ reply: JoinServer.Reply, _ view: NodeView) {
        switch reply {
        case .respond(let response): emit(.respond(request.ticket, response))
        case .welcome(let exchange, let response):
            newcomers.begin(exchange, now: view.now)
            emit(.respond(request.ticket, response))
        case .admit(let change, let exchange, let response):
            admitting[request.ticket] = (request, exchange, response)
            announce(.writeDocument(change, .request(request.ticket)))
        case .belongs(let id, let response):
            newcomers.forget(id)
            emit(.respond(request.ticket, response))
        case .waits(let presence, let error):
            let next = newcomers.record(presence, nextTicket: clock.uniqueID(), now: view.now)
            let server = server(view)
            let reason = error ?? progress(of: presence.newcomer, view)
            emit(.respond(request.ticket, server.response(.waits(ticket: next, problem: reason), to: presence)))
            let isBackingOff = failure.map { view.now < $0.retryAt } ?? false
            guard error == nil, canGrow(view), growing == nil, !isBackingOff else { return }
            drafting.start { Result { try server.growth() } }
        }
    }

    private func finishAdmission(_ ticket: AdminTicket, _ result: DocumentResult, _ view: NodeView) {
        guard let (request, exchange, response) = admitting.removeValue(forKey: ticket) else { return }
        guard case .failure(let problem) = result else { return emit(.respond(ticket, response)) }
        if problem.isOvertaken, request.attempt < Self.attemptsMax {
            return start(Request(ticket: ticket, content: request.content, attempt: request.attempt + 1), view)
        }
        let reason = problem.isOvertaken ? JoinServer.busy : "the cluster can't commit the admission now: \(problem)"
        emit(.respond(ticket, exchange.refusal(reason)))
    }

    // MARK: Adding machines

    private func apply(_ draft: Result<JoinServer.Growth?, any Error>, _ view: NodeView) {
        do {
            guard let growth = try draft.get() else { return endGrowth(nil, view) }
            let id = clock.uniqueID()
            growing = (id, growth)
            announce(.startProcedure(id, .apply(growth.order)))
        } catch { endGrowth("\(error)", view) }
    }

    private func endGrowth(_ error: String?, _ view: NodeView) {
        if let error, error != failure?.text { record(.reload, error, level: .error) }
        (growing, failure) = (nil, error.map { ($0, view.now.advanced(by: Self.backoff)) })
    }

    /// The waiting machines. A machine that was just added learns of it only at its next poll.
    private func unlisted(_ view: NodeView) -> [Newcomer] {
        newcomers.present(now: view.now).filter { newcomer in !view.file.nodes.contains { $0.id == newcomer.id } }
    }

    private func canGrow(_ view: NodeView) -> Bool {
        !Newcomers.addable(unlisted(view), to: view.file.nodes.count).isEmpty
    }

    /// Empty while the machine waits for another one.
    private func progress(of newcomer: Newcomer, _ view: NodeView) -> String {
        let waiting = unlisted(view).filter { $0.id != newcomer.id } + [newcomer]
        let isAdded = !Newcomers.addable(waiting, to: view.file.nodes.count).isEmpty
        return isAdded ? failure?.text ?? "the cluster is adding it" : ""
    }

    private func problem(_ view: NodeView) -> String { canGrow(view) ? failure?.text ?? "" : "" }
}

// DeployRequests: serves `/admin/deploy`. No request waits for the deploy: each gets its present state, and clients poll.
//
// Status 503 means that the same request may succeed in a moment. Repeating one is safe.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport
import Proxy

final class DeployRequests: Component {
    private static let repeatMs: Int64 = 3_600_000

    private let machine: any Machine

    init(_ machine: any Machine) { self.machine = machine }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.deploy(let request), let ticket): serve(request, ticket, view)
        case .decided(.deploy(let backend, let ticket?), let outcome):
            switch outcome {
            case .done: show(backend, ticket, view)
            case .refused(let reason): respond(ticket, WireText.isDeployConflict(reason) ? 503 : 409, reason)
            case .unacknowledged(let reason): respond(ticket, 503, reason)
            }
        default: break
        }
    }

    private func serve(_ request: DeployRequest, _ ticket: AdminTicket, _ view: NodeView) {
        let (name, last) = (request.backend, view.table.deploys[request.backend])
        if let scope = ticket.scope {
            guard scope.backends.contains(name) else {
                return respond(ticket, 403, "token \(scope.name) may deploy only \(scope.backends.listed(atMost: 10))")
            }
            if request.action == .forget { return respond(ticket, 403, "--forget needs the admin token") }
        }
        guard view.hasCaughtUp else { return respond(ticket, 503, view.lackOfQuorum) }
        let servesFiles = view.configuration.backends.contains { $0.name == name && $0.servesFiles }
        if servesFiles, request.action == .start || request.action == .back {
            return respond(ticket, 409, Configuration.Backend.refusalOfServers(for: name))
        }
        if request.action == .status && last != nil || !request.key.isEmpty && request.key == last?.plan.key {
            return show(name, ticket, view)
        }
        if let last, last.isRunning { return steer(last, request, ticket, view) }
        if let last, request.action == .forget {
            let text = "forgot the last deploy of \(name); its servers stay, as if from `triad add`"
            return announce(.propose(last.command(.forget), .client(ticket, code: 200, text: text)))
        }
        guard let index = view.servers.list.names.firstIndex(of: name) else {
            let known = ticket.scope == nil ? view.servers.list.names : []
            return respond(
                ticket, 404,
                "there is no backend \(name)" + (known.isEmpty ? "" : "; the backends are \(known.listed(atMost: 20))"))
        }
        switch request.action {
        case .status, .forget: show(name, ticket, view)
        case .abort, .finish: respond(ticket, 409, "no deploy of \(name) is running; --status shows the last one")
        case .start where last.map { isRepeated($0, by: request, backend: index, view) } == true:
            show(name, ticket, view)
        case .start: begin(request, to: request.servers, backend: index, ticket, view)
        case .back:
            if let last, last.progress.phase == .deployed, last.plan.origin == .back {
                return repeatBack(last, backend: index, ticket, view)
            }
            // An operator who is a moment too late to abort must not go back two versions.
            if let last, last.progress.phase != .deployed, last.plan.origin != .back, !last.previous.isEmpty {
                let command = "triad deploy \(name) \(last.previous.joined(separator: " "))"
                return respond(ticket, 409, "the last deploy is already undone; to go back further, run `\(command)`")
            }
            begin(request, to: (last?.previous ?? []).compactMap { SocketAddress($0) }, backend: index, ticket, view)
        }
    }

    /// After a `--back`, the previous servers are the version that the operator has rejected.
    private func repeatBack(_ last: Deploy, backend: Int, _ ticket: AdminTicket, _ view: NodeView) {
        let name = last.plan.backend
        if view.isBehindPeers { return respond(ticket, 503, "\(view.node.id) is catching up") }
        let inUse = view.servers.list.backends[backend].filter { !$0.isBackup }.map(\.address.description)
        if Set(inUse) == Set(last.plan.addresses(.new, .kept)) {
            return show(name, ticket, view, isAlreadyUndone: true)
        }
        respond(
            ticket, 409,
            "the last deploy is already undone, and the servers have changed since; name the servers: `triad deploy \(name) ADDRESS:PORT…`"
        )
    }

    /// A job that has missed the end of its deploy needs that result, including the old servers and any failure.
    private func isRepeated(_ last: Deploy, by request: DeployRequest, backend: Int, _ view: NodeView) -> Bool {
        let (servers, targets) = (view.servers.list.backends[backend].filter { !$0.isBackup }, Set(request.servers))
        return last.progress.phase == .deployed && last.plan.origin != .file
            && view.wallMs - last.progress.atMs < Self.repeatMs
            && Set(last.plan.addresses(.new, .kept).compactMap { SocketAddress($0) }) == targets
            && Set(servers.map(\.address)) == targets && servers.allSatisfy { $0.health == .up }
            && !view.isBehindPeers
    }

    private func begin(
        _ request: DeployRequest, to targets: [SocketAddress], backend: Int, _ ticket: AdminTicket, _ view: NodeView
    ) {
        if targets.isEmpty {
            return respond(ticket, 409, "no earlier servers of \(request.backend) are known; name their addresses")
        }
        for target in targets {
            let refusal = ticket.scope?.refusal(ofServer: target, in: view.configuration) { machine.has([$0]) }
            if let refusal { return respond(ticket, 403, refusal) }
        }
        let planner = view.deployPlanner(backend)
        if let refusal = planner.refusal(targets, request.options) { return respond(ticket, 409, refusal) }
        for target in targets where !view.servers.list.backends[backend].contains(where: { $0.address == target }) {
            guard let machine = view.servers.list.evacuatedHosts[target.at(0)] else { continue }
            return respond(
                ticket, 409, "\(target) is evacuated with \(machine); leave it out, or deploy after its return")
        }
        let others = view.nodesWithOtherBackends
        guard others.isEmpty else {
            return respond(
                ticket, 503,
                "the backends of \(others.listed) differ from those of \(view.node.id); run `triad apply` first")
        }
        guard view.servers.list.backends.reduce(targets.count, { $0 + $1.count }) <= Limits.serversMax else {
            return respond(
                ticket, 409, "the old and the new servers together would exceed the limit of \(Limits.serversMax)")
        }
        var plan = planner.plan(to: targets, origin: request.action == .back ? .back : .command)
        (plan.key, plan.token, plan.options) = (request.key, ticket.scope?.name ?? "", request.options)
        if !propose(plan, for: ticket, view) {
            respond(
                ticket, 409,
                "backend \(request.backend) has too many servers for a deploy; change them with `triad apply`")
        }
    }

    /// Serves a request about a running deploy.
    private func steer(_ deploy: Deploy, _ request: DeployRequest, _ ticket: AdminTicket, _ view: NodeView) {
        let (name, progress) = (request.backend, deploy.progress)
        let author = ticket.scope.map { "token \($0.name)" } ?? "an operator"
        guard let seen = view.running(deploy)?.seen else { return respond(ticket, 503, DeployChange.conflict) }
        switch request.action {
        case .start
        where Set(request.servers.map(\.description)) == Set(deploy.plan.addresses(.new, .kept))
            && deploy.plan.origin != .file,
            .back where deploy.plan.origin == .back:
            let others = deploy.plan.options.arguments(differingFrom: request.options)
            if others.isEmpty { return show(name, ticket, view) }
            respond(
                ticket, 409,
                "another deploy is running to these servers, with \(others.listed); repeat its options to follow it, or run `triad deploy \(name) --abort` and deploy again\n\(deploy.text)"
            )
        case .status: show(name, ticket, view)
        case .start where progress.phase == .halted:
            respond(ticket, 409, "another deploy must end first\n\(deploy.text)")
        case .start, .forget:
            respond(
                ticket, 409,
                "another deploy is running; wait for it, or run `triad deploy \(name) --abort`\n\(deploy.text)")
        case .abort, .back:
            if progress.phase == .returning { return show(name, ticket, view) }
            guard progress.phase == .checking || seen.canReturn else {
                return respond(ticket, 409, "no old server of \(name) is usable; start one, or let the deploy finish")
            }
            propose(progress.undone(because: "aborted by \(author)"), of: deploy, for: ticket, view)
        case .finish:
            if progress.phase == .draining { return show(name, ticket, view) }
            guard progress.percent > 0, seen.canFinish else {
                return respond(
                    ticket, 409, "--finish needs new servers that are usable and have clients\n\(deploy.text)")
            }
            propose(progress.finished(verdict: "finished by \(author)"), of: deploy, for: ticket, view)
        }
    }

    private func show(_ backend: String, _ ticket: AdminTicket, _ view: NodeView, isAlreadyUndone: Bool = false) {
        let status = view.deployStatus(of: backend)
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", true)
            writer.field("text", status?.summary ?? "backend \(backend) has no deploy")
            status?.write(to: &writer)
            writer.field("warning", view.table.deploys[backend].flatMap { warning(about: $0, view) })
            writer.field("alreadyUndone", isAlreadyUndone)
            writer.array("notes") { writer in for note in endingStates(in: backend, view) { writer.element(note) } }
            writer.array("inUse") { writer in
                for server in view.servers.site.servers(of: backend) where !server.isBackup {
                    writer.element(server.address.description)
                }
            }
            writer.array("nodes") { writer in
                for member in view.otherMembers { writer.element(view.configuration.statusURL(of: member)) }
            }
        }
        emit(.respond(ticket, StatusResponse(200, type: "application/json", body: writer.bytes + [10])))
    }

    /// The `maint` and `drain` of the servers that the running deploy replaces.
    private func endingStates(in backend: String, _ view: NodeView) -> [String] {
        guard let deploy = view.table.deploys[backend], deploy.isRunning, deploy.progress.phase != .returning
        else { return [] }
        let old = Set(deploy.plan.ids(.old))
        return view.servers.site.servers(of: backend).filter { $0.operatorState != .ready && old.contains($0.id) }
            .map { $0.endOfState(because: "the deploy replaces it; the new servers start as ready") }
    }

    private func warning(about deploy: Deploy, _ view: NodeView) -> String? {
        let texts = [deploy.progress.refusalWarning, sharingWarning(deploy.plan, view)].compactMap(\.self)
        return texts.isEmpty ? nil : texts.joined(separator: "; ")
    }

    private func sharingWarning(_ plan: Deploy.Plan, _ view: NodeView) -> String? {
        let old = Set(plan.addresses(.old).compactMap { SocketAddress($0) })
        return view.servers.list.firstServer(at: old, outside: plan.backend)
            .map {
                "backend \($0.id.backend) also uses \($0.address); deploy it too before you stop that server"
            }
    }
}

extension Deploy.Options {
    /// The options that make a deploy behave differently, as on the command line. The note has no effect.
    fileprivate func arguments(differingFrom other: Self) -> [String] {
        zip(arguments, other.arguments).filter { $0 != $1 }.map(\.0)
    }

    private var arguments: [String] {
        [
            steps.isEmpty ? "no --steps" : "--steps " + steps.map { "\($0)%" }.joined(separator: ","),
            "--step-time \(Quantity.text(stepTime))",
            "--watch \(Quantity.text(watch))",
            "--start-timeout \(Quantity.text(startTimeout))",
            "--drain-timeout \(Quantity.text(drainTimeout))",
            "--on-failure \(haltsOnFailure ? "stop" : "back")",
        ]
    }
}

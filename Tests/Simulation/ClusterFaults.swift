// ClusterFaults: injects a schedule's faults. Each lasts for its duration or until `repairAll`.

import Gossip

extension ClusterWorld {
    /// The node that is currently the target.
    func resolve(_ aim: Aim) -> Int {
        switch aim {
        case .node(let node): return node % nodes.count
        case .leader: return leader ?? 0
        case .other(let number):
            let others = nodes.indices.filter { $0 != leader }
            return others.isEmpty ? 0 : others[number % others.count]
        }
    }

    /// The directed links that a partition blocks.
    func directedLinks(of cut: Cut) -> [(from: Int, to: Int)] {
        var links: [(from: Int, to: Int)] = []
        func block(where isBlocked: (Int, Int) -> Bool) {
            for from in nodes.indices {
                for to in nodes.indices where from != to && isBlocked(from, to) { links.append((from, to)) }
            }
        }
        switch cut {
        case .isolated(let aim):
            let node = resolve(aim)
            block { $0 == node || $1 == node }
        case .link(let one, let other):
            let pair = [resolve(one), resolve(other)]
            block { pair.contains($0) && pair.contains($1) }
        case .oneWay(let from, let to):
            let (from, to) = (resolve(from), resolve(to))
            block { $0 == from && $1 == to }
        case .deaf(let aim):
            let node = resolve(aim)
            block { $1 == node }
        case .mute(let aim):
            let node = resolve(aim)
            block { from, _ in from == node }
        case .chain(let order):
            let position = nodes.indices.map { node in order.firstIndex(of: node) ?? 0 }
            block { abs(position[$0] - position[$1]) > 1 }
        case .star(let aim):
            let node = resolve(aim)
            block { $0 != node && $1 != node }
        case .halves(let half): block { half.contains($0) != half.contains($1) }
        }
        return links
    }

    /// Partitions the network for `span`, or indefinitely if nil.
    func apply(_ cut: Cut, span: UInt64?) {
        let links = directedLinks(of: cut)
        guard !links.isEmpty else { return }
        logEvent("cut: " + links.map { "n\($0.from)→n\($0.to)" }.joined(separator: " "))
        for (from, to) in links { blocked[from][to] += 1 }
        guard let span else { return }
        let era = era
        after(.nanoseconds(Int64(span))) { world in
            guard world.era == era else { return }
            for (from, to) in links { world.blocked[from][to] -= 1 }
            world.logEvent("healed: " + links.map { "n\($0.from)→n\($0.to)" }.joined(separator: " "))
        }
    }

    func healAll() {
        heal()
        era += 1
        for from in nodes.indices {
            for to in nodes.indices { blocked[from][to] = 0 }
        }
    }

    func perform(_ kind: FaultKind) {
        switch kind {
        case .fault(let aim, let down): meetFault(resolve(aim), down: down)
        case .faultAll(let down):
            for node in nodes.indices {
                after(.nanoseconds(Int64(random.below(100_000_000)))) { $0.meetFault(node, down: down) }
            }
        case .killMain, .killAll, .crash, .stop, .wipe, .powerCut, .killFence: end(kind)
        case .freeze(let aim, let whole, let span):
            let node = resolve(aim)
            freeze(node, whole: whole && settings.fencing != .trust)
            later(span) { $0.thaw(node) }
        case .stall(let aim, let span):
            let node = resolve(aim)
            stall(node)
            later(span) { $0.thaw(node) }
        case .stallAll(let span):
            for node in nodes.indices {
                stall(node)
                later(span) { $0.thaw(node) }
            }
        case .cut(let cut, let span): apply(cut, span: span)
        case .persist(let cut): apply(cut, span: nil)
        case .noise(let noise, let span):
            logEvent("the network is bad: \(noise)")
            let usual = usualNoise
            settings.noise = noise
            later(span) { $0.settings.noise = usual }
        case .slowDisk, .fullDisk, .hangingDisk: hurtDisk(kind)
        case .handover(let asked, let target):
            let node = resolve(asked)
            let chosen = target.map { resolve($0) }
            let member = chosen.flatMap { self.member($0, of: node) }
            logEvent("n\(node) is told to hand over to \(chosen.map { "n\($0)" } ?? "anyone")")
            if member != nil || chosen == nil { step(node, .requestHandover(to: member)) }
        case .unfit(let aim, let span):
            let node = resolve(aim)
            logEvent("n\(node) can't answer clients")
            step(node, .fitness(answersClients: false, reachesGateway: true))
            later(span) { $0.step(node, .fitness(answersClients: true, reachesGateway: true)) }
        case .observe(let aim, let server, let health):
            observe(settings.servers[server], health, at: resolve(aim))
        case .suspect(let aim, let server): step(resolve(aim), .suspect(settings.servers[server]))
        case .change(let aim, let commands):
            let node = resolve(aim)
            for command in commands { propose(command, at: node) }
        case .files(let choice): changeFiles(choice)
        }
    }

    private func later(_ span: UInt64, _ call: @escaping (ClusterWorld) -> Void) {
        after(.nanoseconds(Int64(span)), call)
    }

    /// Ends processes, machines or disks, and brings them back.
    private func end(_ kind: FaultKind) {
        switch kind {
        case .killMain(let aim, let down):
            let node = resolve(aim)
            killMain(node)
            later(down) { $0.start(node) }
        case .killAll(let aim, let down):
            let node = resolve(aim)
            // `trust` accepts two owners here.
            if settings.fencing == .trust { crash(node) } else { killAll(node) }
            later(down) { $0.start(node) }
        case .crash(let aim, let down):
            let node = resolve(aim)
            crash(node)
            later(down) { $0.start(node) }
        case .stop(let aim, let down):
            stop(resolve(aim), down: down)
        case .wipe(let aim, let down): wipe(resolve(aim), down: down)
        case .powerCut(let down):
            logEvent("power cut")
            for node in nodes.indices {
                crash(node)
                later(down + random.below(50_000_000)) { $0.start(node) }
            }
        case .killFence(let aim, let pause, let gateAfterwards):
            let node = resolve(aim)
            if settings.fencing == .auto, settings.gated[node] { losesGate[node] = !gateAfterwards }
            killFence(node, after: pause)
        default: break
        }
    }

    /// Graceful shutdown: the node resigns, then exits.
    private func stop(_ node: Int, down: UInt64) {
        guard nodes[node].member != nil, !nodes[node].isFrozen else { return }
        logEvent("n\(node) is stopped")
        nodes[node].isStopping = true
        step(node, .resign)
        let incarnation = nodes[node].incarnation
        later(20_000_000) { world in
            if world.nodes[node].incarnation == incarnation { world.killMain(node) }
        }
        later(20_000_000 + down) { $0.start(node) }
    }

    /// Wipes a disk, but only if there are other members and all are running and up to date.
    private func wipe(_ node: Int, down: UInt64) {
        let members = settings.spares > 0 ? voters.map { nodes[$0] } : nodes
        // While one node becomes three, the first one's disk is a majority of the former voters.
        guard mayWipe, members.count > 1, !nodes.contains(where: { $0.roster?.isChanging == true }),
            nodes.allSatisfy({ $0.member != nil && !$0.isFrozen && !$0.disk.refuses }),
            members.allSatisfy({
                $0.member?.commitIndex == UInt64(checks.committed.count)
                    && $0.member?.log.lastIndex == UInt64(checks.committed.count)
                    && $0.disk.pendingOperations == 0 && $0.member?.isRecovering == false
            })
        else { return }
        logEvent("n\(node)'s disk is replaced")
        // A rebuilt machine gets the current configuration.
        if let roster = nodes[node].roster, settings.spares > 0 { nodes[node].file.nodes = roster.nodes }
        crash(node)
        nodes[node].disk.replace()
        later(down) { $0.start(node) }
    }

    private func hurtDisk(_ kind: FaultKind) {
        switch kind {
        case .slowDisk(let aim, let worst, let span):
            let node = resolve(aim)
            logEvent("n\(node)'s disk takes up to \(worst / 1_000_000) ms")
            nodes[node].disk.slowness = worst / 10...worst
            later(span) { $0.nodes[node].disk.slowness = nil }
        case .fullDisk(let aim, let span):
            let node = resolve(aim)
            logEvent("n\(node)'s disk is full")
            nodes[node].disk.refuses = true
            later(span) { $0.nodes[node].disk.refuses = false }
        case .hangingDisk(let aim, let span):
            let node = resolve(aim)
            logEvent("n\(node)'s disk hangs")
            nodes[node].disk.hangs = true
            later(span) { $0.nodes[node].disk.hangs = false }
        default: break
        }
    }

    /// Ends all faults at once.
    func repairAll() {
        logEvent("everything is mended")
        isRepaired = true
        healAll()
        settings.noise = Noise()
        for node in nodes.indices {
            let soon = now + (nodes[node].disk.lasting ?? settings.diskNs).upperBound
            nodes[node].disk.recover(by: soon)
            if let ticket = nodes[node].disk.lastTicket {
                plan(.stored(node: node, incarnation: nodes[node].incarnation, ticket: ticket), at: soon)
            }
            losesGate[node] = false
            nodes[node].faultDown = nil
            thaw(node)
            if nodes[node].isStopping { killMain(node) }
            start(node)
        }
        repairFiles()
        // Runs after the thawed nodes' backlogs.
        after(.milliseconds(1)) { world in
            world.repairSelections()
            world.repairServices()
            for node in world.nodes.indices {
                if world.settings.spares > 0 { world.step(node, .wanted(world.nodes[node].file.nodes)) }
                if world.settings.spares > 0 { world.step(node, .vips(hasAny: true)) }
                world.step(node, .fitness(answersClients: true, reachesGateway: true))
                for server in world.settings.servers { world.observe(server, .up, at: node) }
            }
        }
    }
}

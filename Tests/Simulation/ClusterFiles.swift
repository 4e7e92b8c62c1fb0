// ClusterFiles: configuration changes during faults: membership, addresses, VIPs and timing. A new file reaches the
// nodes in any order, with or without a restart, and may miss some. Rollouts can overlap.
//
// A separate generator leaves other runs unchanged. Member IDs are local to a node: slots are reused, and a node with
// an empty disk numbers members by its file.

import Gossip

struct ClusterFile: Equatable {
    /// Sorted by name.
    var nodes: [Roster.Node]
    var timing: Timing

    /// The leases differ, but every heartbeat interval suits every election timeout.
    static let timings = [
        Timing(
            heartbeat: .milliseconds(15), lease: .milliseconds(75), electionTimeoutMin: .milliseconds(100),
            electionTimeoutMax: .milliseconds(150)),
        .standard,
        Timing(
            heartbeat: .milliseconds(30), lease: .milliseconds(350), electionTimeoutMin: .milliseconds(450),
            electionTimeoutMax: .milliseconds(600)),
    ]

    var summary: String { "\(nodes.map(\.name).joined(separator: " ")), lease \(timing.lease)" }
}

extension ClusterSettings {
    /// Machines that a file may name later.
    mutating func addSpares(_ seed: UInt64) {
        var random = SplitMix64(state: seed &* 86_028_121 &+ 9)
        spares = members == 1 ? 2 : members == 7 ? 2 : Int(random.within(2...4))
        gated += (0..<spares).map { _ in fencing != .auto || !random.happens(200) }
    }

    /// The longest timeouts that a node may use.
    var slowestTiming: Timing { spares > 0 ? ClusterFile.timings[2] : timing }
}

extension ClusterSchedule {
    /// New files, now and then.
    static func drawFiles(_ random: inout SplitMix64, episode: Int, trouble: UInt64) -> [Fault] {
        var drawn: [Fault] = []
        var at = random.within(100_000_000...1_500_000_000)
        while at < trouble {
            drawn.append(Fault(episode: episode, at: at, kind: .files(random.next())))
            at += random.within(300_000_000...3_000_000_000)
        }
        return drawn
    }
}

extension ClusterWorld {
    // MARK: Numbers and names

    /// The node that `node` knows by this member ID, if any.
    func node(_ member: MemberID, of node: Int) -> Int? {
        nodes[node].slots.indices.contains(member.index) ? nodes[node].slots[member.index] : nil
    }

    /// The member ID that `node` uses for `other`, if any.
    func member(_ other: Int, of node: Int) -> MemberID? {
        nodes[node].slots.firstIndex(of: other).map { MemberID($0) }
    }

    static func node(named name: String) -> Int? { Int(name.dropFirst()) }

    /// A process has just started, or members have changed for it.
    func updateSlots(_ node: Int) {
        guard let roster = nodes[node].member?.configuration.roster else { return }
        nodes[node].roster = roster
        nodes[node].slots = (0..<roster.count).map { Self.node(named: roster.name(MemberID($0))) }
        nodes[node].envelope?.name(Self.naming(roster))
    }

    static func naming(_ roster: Roster) -> Naming {
        Naming(cluster: "sim", members: (0..<roster.count).map { roster.name(MemberID($0)) })
    }

    /// Converts the leadership rules from node indices to slots.
    func rules(_ roster: Roster) -> LeadershipRules {
        var rules = settings.leadership
        if rules.votesOnly.isEmpty { return rules }
        rules.votesOnly = (0..<roster.count).map { slot in
            Self.node(named: roster.name(MemberID(slot))).map { settings.leadership.votesOnly(MemberID($0)) } ?? true
        }
        return rules
    }

    /// Reconfigures after a membership change, like the daemon.
    func updateRules(_ node: Int) {
        guard !settings.leadership.votesOnly.isEmpty, let roster = nodes[node].roster else { return }
        let event = Event.reconfigured(servers: settings.servers, digest: 7, sections: [], leadership: rules(roster))
        plan(.event(node: node, incarnation: nodes[node].incarnation, event), at: now)
    }

    /// Converts member IDs to node indices.
    func route(_ route: FlowRoute?, of node: Int) -> FlowRoute? {
        guard let route, let next = self.node(route.next, of: node) else { return nil }
        let overrides = route.overrides.compactMap { hop in
            self.node(hop.from, of: node).map { from in
                FlowRoute.NextHopOverride(
                    from: MemberID(from), to: hop.to.flatMap { self.node($0, of: node) }.map { MemberID($0) })
            }
        }
        return FlowRoute(MemberID(next), overrides: overrides)
    }

    /// The sender's member ID at `node`; nil if `node` ignores it.
    func sender(_ from: Int, at node: Int) -> MemberID? {
        if filesDecide, nodes[from].startFile != nodes[node].startFile { return nil }
        return member(from, of: node)
    }

    /// A process uses its startup file and accepts only peers with the same file.
    var filesDecide: Bool {
        #if TRIAD_BREAKAGES
            isBroken(.fileDecides)
        #else
            false
        #endif
    }

    // MARK: What operators do

    /// The voters, according to the node with the highest commit index.
    var voters: [Int] {
        let knowing = nodes.indices.filter { nodes[$0].member?.isRecovering == false }.max {
            (nodes[$0].member?.commitIndex ?? 0) < (nodes[$1].member?.commitIndex ?? 0)
        }
        guard let roster = knowing.flatMap({ nodes[$0].roster }) else { return Array(0..<settings.members) }
        return roster.voters.compactMap { Self.node(named: roster.name($0)) }
    }

    /// An operator has a new file.
    func changeFiles(_ choice: UInt64) {
        var random = SplitMix64(state: choice)
        guard let names = drawNodes(&random) else { return }
        let timing = random.happens(400) ? random.pick(ClusterFile.timings) : nil
        let missed: UInt64 = random.happens(300) ? 500 : 0
        let span = random.within(1_000_000...2_500_000_000)
        logEvent("a new file: \(names.map(\.name).joined(separator: " "))\(timing.map { ", lease \($0.lease)" } ?? "")")
        if random.happens(250) { removeVIPs(&random) }
        for node in nodes.indices where !random.happens(missed) {
            let file = ClusterFile(nodes: names, timing: timing ?? nodes[node].file.timing)
            let restarts = random.happens(500)
            let down = random.within(1_000_000...60_000_000)
            after(.nanoseconds(Int64(random.below(span)))) { world in
                if !world.isRepaired { world.give(file, to: node, restartsFor: restarts ? down : nil) }
            }
        }
    }

    /// Removes the last VIP and adds one again, at different times on each node.
    private func removeVIPs(_ random: inout SplitMix64) {
        for node in nodes.indices {
            let goes = random.below(300_000_000)
            for (at, hasAny) in [(goes, false), (goes + random.below(1_500_000_000), true)] {
                after(.nanoseconds(Int64(at))) { world in
                    guard !world.isRepaired else { return }
                    world.logEvent("n\(node) knows of \(hasAny ? "a" : "no") VIP")
                    world.step(node, .vips(hasAny: hasAny))
                }
            }
        }
    }

    /// Keeps at least two voters with intact disks, because only new machines would look like a new cluster.
    private func drawNodes(_ random: inout SplitMix64) -> [Roster.Node]? {
        var voters = voters.filter { nodes[$0].disk.durable.votesFromTerm != nil }
        let kept = min(2, self.voters.count)
        guard voters.count >= kept else { return nil }
        var chosen: [Int] = []
        while chosen.count < kept { chosen.append(voters.remove(at: Int(random.below(UInt64(voters.count))))) }
        let sizes = settings.members == 2 ? [2, 2, 2, 3, 5] : [1, 3, 3, 5, 5, 7]
        let size = random.pick(sizes.filter { $0 >= kept && $0 <= nodes.count }) ?? nodes.count
        var rest = nodes.indices.filter { !chosen.contains($0) }
        while chosen.count < size { chosen.append(rest.remove(at: Int(random.below(UInt64(rest.count))))) }
        let moved = random.happens(300) ? chosen.first : nil
        return chosen.sorted().map { node in
            let name = "n\(node)"
            let known = nodes[node].file.nodes.first { $0.name == name }?.address ?? []
            return Roster.Node(name: name, address: node == moved ? [UInt8(random.below(250))] : known)
        }
    }

    /// - Parameter down: the downtime; nil for a reload, which suffices for membership changes.
    private func give(_ file: ClusterFile, to node: Int, restartsFor down: UInt64?) {
        // A rebuilt node keeps the current file. With an older one it might found a separate cluster.
        if nodes[node].disk.wasReplaced, nodes[node].disk.durable.votesFromTerm == nil { return }
        nodes[node].file = file
        guard nodes[node].member != nil else { return }
        logEvent("n\(node) has the file: \(file.summary)")
        guard let down, !nodes[node].isFrozen else { return step(node, .wanted(file.nodes)) }
        killMain(node)
        after(.nanoseconds(Int64(down))) { $0.start(node) }
    }

    /// Gives all nodes the same node list, often that of the current members.
    func repairFiles() {
        guard settings.spares > 0 else { return }
        let known = voters.first.flatMap { nodes[$0].roster?.nodes } ?? nodes[0].file.nodes
        let names = random.happens(500) ? known : drawNodes(&random) ?? known
        for node in nodes.indices { nodes[node].file.nodes = names }
        logEvent("all have one file: \(nodes[0].file.summary)")
    }

    /// Whether all nodes in the file agree that exactly they are the members.
    var haveMembersConverged: Bool {
        guard settings.spares > 0, !filesDecide else { return true }
        let file = nodes[0].file.nodes
        guard let leader, file.contains(where: { $0.name == "n\(leader)" }) else { return false }
        return file.allSatisfy { named in
            guard let node = Self.node(named: named.name), let roster = nodes[node].roster, nodes[node].member != nil
            else {
                return false
            }
            return !roster.isChanging && roster.nodes == file
        }
    }
}

// KeepalivedReader: adds the VIPs, the nodes (from unicast peers) and their priorities from keepalived.conf to a draft.
// The file describes one node, so the other nodes' priorities become DECIDE comments.

import NodeConfiguration
import Proxy

struct KeepalivedReader {
    var draft: ImportDraft
    private(set) var notes: ImportNotes
    let statements: [KeepalivedStatement]
    /// The draft comes from an haproxy configuration.
    let replacesHAProxy: Bool
    /// A failed check put keepalived into the state FAULT, instead of only changing its priority.
    var canFault = false
    var checkNames = ImportNames()
    /// keepalived runs on exactly two machines, and the configuration allows a pair.
    private(set) var makesPair = false
    /// The address of the machine that the file belongs to.
    private var ownAddress: String?
    private var ownPriority: Int?
    /// This machine is assumed to have the highest priority.
    private var isPreferred = true
    private var peers: [String] = []
    private var knownPeers: Set<String> = []
    /// The VIPs seen so far.
    private(set) var vips: Set<String> = []
    private var states: Set<String> = []
    private var priorities: Set<Int> = []
    /// `default_interface`
    private var standardInterface: String?

    /// Reads all of `text` and adds it to `draft`.
    init(_ text: String, file: String, into draft: ImportDraft) throws(ImportError) {
        self.draft = draft
        notes = ImportNotes(file: file)
        replacesHAProxy = !draft.frontends.isEmpty
        statements = try KeepalivedBlocks.parse(text, file: file)
        for statement in statements { top(statement) }
        for statement in statements where ["vrrp_instance", "vrrp_sync_group"].contains(statement.keyword) {
            notifications(of: statement)
        }
        email()
        nodes()
        for statement in statements where statement.keyword == "virtual_server" { virtualServer(statement) }
        makePair()
    }

    /// Whether a file is keepalived's, as opposed to haproxy's.
    static func recognizes(_ text: String) -> Bool {
        let starts = [
            "global_defs", "vrrp_instance", "vrrp_script", "vrrp_sync_group", "virtual_server", "! Configuration",
        ]
        return text.split(whereSeparator: \.isNewline).contains { line in
            starts.contains { line.drop(while: \.isWhitespace).hasPrefix($0) }
        }
    }

    // MARK: Statements

    private mutating func top(_ statement: KeepalivedStatement) {
        switch statement.keyword {
        case "vrrp_instance": instance(statement)
        case "vrrp_script", "vrrp_track_process": script(statement)
        case "vrrp_sync_group":
            annotate(statement, taking: 1, .notNeeded("all VIPs move together"), entersBlock: false)
            for line in statement.block { member(line, interface: nil) }
        // Converted when all VIPs and nodes are known.
        case "virtual_server": break
        case "global_defs": for line in statement.block { global(line) }
        default: annotate(statement, in: "")
        }
    }

    private mutating func global(_ line: KeepalivedStatement) {
        if line.keyword == "default_interface" {
            standardInterface = line.argument
            return annotate(line, taking: 1, .converted("vip.interface"))
        }
        if !line.isAboutEmail { annotate(line, in: "global_defs") }
    }

    private mutating func instance(_ statement: KeepalivedStatement) {
        let named = statement.first("interface")?.argument ?? standardInterface
        let interface = named.flatMap { $0.contains("$") ? nil : $0 }
        annotate(statement, taking: 1, .converted("vip"), entersBlock: false)
        // Without a state an instance begins as BACKUP.
        let state = statement.first("state")?.argument ?? "BACKUP"
        for line in statement.block {
            switch line.keyword {
            case "interface": annotate(line, taking: 1, .converted("vip.interface"))
            case "virtual_ipaddress", "virtual_ipaddress_excluded":
                if line.words.count > 1 { annotate(line, taking: 0, .converted("vip"), entersBlock: false) }
                for address in line.block { vip(address, interface: interface) }
            case "unicast_src_ip", "mcast_src_ip":
                ownAddress = ownAddress ?? line.argument
                annotate(line, taking: 1, .converted("nodes: this machine's address"))
            case "unicast_peer":
                for peer in line.block { self.peer(peer) }
            case "priority": priority(line, state: state, neverPreempts: statement.first("nopreempt") != nil)
            case "preempt_delay":
                let seconds = line.argument.flatMap { Double($0) } ?? 0
                if seconds >= 1 { draft.preemptHold = Int(exactly: min(seconds, 3600).rounded(.down)) }
                annotate(
                    line, taking: 1,
                    seconds >= 1
                        ? .converted("leadership.preemptHold") : .notNeeded("leadership.preemptHold defaults to 10s"))
            case "state":
                states.insert(state)
                annotate(line, taking: 1, .notNeeded("the nodes elect a leader"))
            default: member(line, interface: interface)
            }
        }
    }

    /// Converts a statement that is valid in both `vrrp_instance` and `vrrp_sync_group`.
    private mutating func member(_ line: KeepalivedStatement, interface: String?) {
        if line.keyword.hasPrefix("notify") || line.keyword == "smtp_alert" { return }
        if line.keyword.hasPrefix("lvs_sync_daemon"), !statements.contains(where: { $0.keyword == "virtual_server" }) {
            return annotate(line, taking: line.words.count, .notNeeded("the file has no virtual_server"))
        }
        guard line.keyword == "track_interface" else { return annotate(line, in: "vrrp_instance") }
        for one in line.block {
            if one.keyword == interface {
                let count = one.argument == "weight" ? 2 : 0
                annotate(one, taking: count, .notNeeded("a node always releases the VIP when its link is down"))
            } else {
                track(interface: one)
            }
        }
    }

    // MARK: words

    /// Whether the line is conditional on the host (`@id`) or uses parameter substitution.
    static func isConditional(_ line: KeepalivedStatement) -> Bool {
        line.keyword.hasPrefix("@")
            || line.words.contains {
                $0.hasPrefix("$") || $0.contains("${") || $0.hasPrefix("~SEQ") || $0.hasPrefix("~LST")
            }
    }

    /// The line as it appears in notes, without possible secrets.
    private static func shown(_ line: KeepalivedStatement) -> String {
        let secrets: Set = ["auth_pass", "key", "password"]
        let count = line.words.prefix { !secrets.contains($0) }.count +| 1
        let text = line.words.prefix(count).joined(separator: " ")
        return text + (count < line.words.count ? " …" : "") + (line.hasBlock ? " { … }" : "")
    }

    mutating func annotate(_ line: KeepalivedStatement, in block: String) {
        annotate(line) { KeepalivedKnown.outcome(&$0, in: block) }
    }

    mutating func annotate(
        _ line: KeepalivedStatement, taking count: Int, _ outcome: ImportNote.Outcome, entersBlock: Bool = true
    ) {
        annotate(line, entersBlock: entersBlock) { words in
            for _ in 0..<count { _ = words.read() }
            return outcome
        }
    }

    /// Adds the notes for a statement and its leftover words, then for its block unless the statement isn't converted.
    /// - Parameter entersBlock: false if the caller reads the block itself.
    private mutating func annotate(
        _ line: KeepalivedStatement, entersBlock: Bool = true, _ outcome: (inout ImportWords) -> ImportNote.Outcome?
    ) {
        var words = ImportWords(ImportLine(number: line.number, words: line.words))
        words.shown = Self.shown(line)
        let known: ImportNote.Outcome? = Self.isConditional(line) ? .notConverted(Self.condition) : outcome(&words)
        let said = known ?? .notConverted("unknown statement")
        notes.annotate(words, said)
        if !entersBlock { return }
        if case .notConverted = said { return }
        for one in line.block { annotate(one, in: line.keyword) }
    }

    private static let condition =
        "conditional lines and variables aren't supported; write the line as keepalived expands it on this machine"

    /// Converts `priority`. `state` is only the initial state: the highest priority owns the VIP unless `nopreempt` is
    /// set.
    private mutating func priority(_ line: KeepalivedStatement, state: String, neverPreempts: Bool) {
        guard let number = Int(line.argument ?? ""), (1...1000).contains(number) else {
            return annotate(line, taking: 0, .notConverted("the priority must be a number from 1 to 1000"))
        }
        priorities.insert(number)
        // keepalived ignores `nopreempt` in state MASTER.
        if neverPreempts, state != "MASTER" {
            let why = "with nopreempt there is no preemption, which is Triad's default without nodes[].priority"
            return annotate(line, taking: 1, .notNeeded(why))
        }
        ownPriority = number
        isPreferred = state == "MASTER"
        let others =
            isPreferred
            ? "the other nodes have no priority unless you set one"
            : "copy the other nodes' priorities from their own files"
        annotate(line, taking: 1, .converted("nodes[].priority of this machine; \(others)"))
    }

    private mutating func vip(_ line: KeepalivedStatement, interface: String?) {
        let parts = line.keyword.split(separator: "/", omittingEmptySubsequences: false)
        guard let address = parts.first.flatMap({ SocketAddress(address: String($0), port: 0) }) else {
            return annotate(line, taking: 0, .notConverted("not an IP address"))
        }
        let longest = address.isIPv6 ? 128 : 32
        let prefix = parts.count > 1 ? parts.last.flatMap { Int(String($0)) } ?? 0 : longest
        guard (1...longest).contains(prefix), address.unusableKind == nil else {
            return annotate(
                line, taking: 0,
                .notConverted("invalid prefix length, or an address that can't be assigned to a machine"))
        }
        guard !Self.isConditional(line), vips.insert(address.host).inserted else {
            return annotate(line, taking: line.words.count, .notNeeded("this VIP is already listed"))
        }
        var (device, label) = (interface, "")
        annotate(line) { words in
            while let option = words.read() {
                switch option {
                case "dev": device = words.read() ?? device
                case "label": label = words.read().map { "; the label \($0) isn't set" } ?? ""
                // The kernel's defaults cover these options.
                case "scope", "brd", "broadcast": _ = words.read()
                default: words.leave(option)
                }
            }
            let key = "vip: \(address.host)/\(prefix)"
            return label.isEmpty ? .converted(key) : .differs("\(key)\(label)")
        }
        draft.vips.append(ImportDraft.VIP(address: "\(address.host)/\(prefix)", interface: device))
    }

    private mutating func peer(_ line: KeepalivedStatement) {
        guard let address = SocketAddress(address: line.keyword, port: 0), address.unusableKind == nil else {
            return annotate(line, taking: 0, .notConverted("not an IP address; add this peer to nodes manually"))
        }
        if !Self.isConditional(line), knownPeers.insert(address.host).inserted { peers.append(address.host) }
        annotate(line, taking: 0, .converted("nodes"))
    }

    // MARK: Nodes

    private mutating func nodes() {
        if states.count > 1 || priorities.count > 1 {
            notes.add(
                1, "instances that prefer different machines",
                .differs("the leader owns all VIPs, so one machine carries all their traffic"))
        }
        var known = peers.filter { $0 != ownAddress }
        if let ownAddress { known.insert(ownAddress, at: 0) }
        // Prefer haproxy's peers, which have names, unless keepalived lists more machines.
        if draft.nodes.isEmpty || known.count > draft.nodes.count {
            draft.nodes = known.enumerated().map { ImportDraft.Machine(id: "n\($0 + 1)", address: $1) }
        }
        guard let ownPriority else { return }
        if !isPreferred {
            // Give all nodes the same priority until the operator fills in the real ones.
            for index in draft.nodes.indices where draft.nodes[index].address != ownAddress {
                draft.nodes[index].priority = ownPriority
                draft.nodes[index].comment = "DECIDE: this node's priority, from its own keepalived.conf"
            }
        }
        if let own = draft.nodes.firstIndex(where: { $0.address == ownAddress && ownAddress != nil }) {
            draft.nodes[own].priority = ownPriority
        } else {
            let asked = "DECIDE: set priority: \(ownPriority) on the node that this keepalived.conf came from"
            if draft.nodes.isEmpty { draft.nodes = [ImportDraft.Machine(id: "n1")] }
            draft.nodes[0].comment = asked
        }
    }

    /// With multicast, only haproxy's `peers` can tell how many machines there are.
    private mutating func makePair() {
        let machines = peers.isEmpty ? draft.nodes.count : peers.count { $0 != ownAddress } +| 1
        guard machines == 2, draft.nodes.count <= 2, !draft.vips.isEmpty,
            !draft.backends.contains(where: { $0.balance == "single" })
        else { return }
        notes.add(1, "two machines", .differs(Configuration.pairCosts.joined(separator: " ")))
        makesPair = true
    }
}

extension ImportDraft {
    /// Adds placeholder nodes until there are two for a pair, or else an odd number of at least three.
    mutating func completeNodes(isPair: Bool) {
        var names = ImportNames()
        for node in nodes { _ = names.add(node.id) }
        while isPair ? nodes.count < 2 : nodes.count < 3 || nodes.count % 2 == 0 {
            nodes.append(Machine(id: names.add("n\(nodes.count +| 1)")))
        }
    }
}

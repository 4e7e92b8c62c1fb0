// Envelope: signs and authenticates gossip datagrams, and rejects replays.
//
// This value type never inspects the payload, uses no clock and allocates nothing per peer at run time. The
// control thread and the fence process each have their own.
//
//   offset  bytes
//        0      4  "TRIA"
//        4      1  version, 1
//        5      1  sender's index
//        6      1  receiver's index
//        7      8  tag: 5 bytes hash the names of cluster, sender and receiver, 3 the sender's member numbering
//       15      8  sender's boot id
//       23      8  receiver's boot id as the sender knows it, 0 if unknown
//       31      8  sequence; top bit: from the fence, which has its own counter; next bit: always set
//       39      n  payload, may be empty (a hello)
//     39+n     16  first half of the HMAC-SHA256 of all preceding bytes
//
// Sender and receiver are identified by name, because configurations may differ and members change.
//
// Replay protection needs no clocks. Each run of a process has a higher boot id. A datagram is accepted only if it
// names the receiver's current boot id, which rejects anything recorded before the receiver started. Such a datagram
// may raise the sender's known boot id; a lower id comes from an earlier run. Within a run, each sequence number is
// accepted once, and at most 63 behind the highest one seen.
//
// Peers may know a run of this node that the node itself doesn't: `namedBoot` if its disk lost that run, `elsewhere` if
// another process runs as this node. The node then continues under a still higher boot id (`raiseBoot`); in the second
// case, only once the duplicate is gone.
//
// Two nodes learn each other's boot ids through the results of `open` for an authentic datagram:
//
//   names our boot | payload | result
//   no             | any     | hello: reply with `hello(to:boot:)`, which names the sender's boot; change nothing
//   a later one    | any     | elsewhere, if the sender has named ours before
//   yes            | none    | introduced: the sender's boot is now known; no reply, so hellos never loop
//   yes            | some    | message

/// Why a datagram was dropped. The cases are in the order in which they are tested.
public enum DropReason: Int, CaseIterable, Sendable {
    /// Shorter than the header and the authentication tag.
    case tooShort
    /// Longer than a datagram may be (`Limits.datagramBytesMax`).
    case tooLong
    /// Lacks the magic bytes, so it comes from another protocol or a scanner.
    case badMagic
    /// Has an unsupported envelope version, or comes from a release that doesn't address by name.
    case otherVersion
    /// Comes from a cluster with a different name, or with different members.
    case otherCluster
    /// Never occurs. Nodes exchange the raw values, and the status has a counter for each case.
    case unknownSender
    /// Claims to come from this node: a reflected datagram, or two nodes run with the same id.
    case fromOurselves
    /// Addressed to another member: reflected, or the configured addresses are mixed up.
    case notForMe
    /// The sender's boot id is lower than the known one: replayed or delayed from an earlier run.
    case oldBoot
    /// This sequence was seen before in this boot: duplicated by the network, or replayed.
    case replayed
    /// Too far behind the highest sequence to tell whether it was seen.
    case tooLate
    /// No configured key verifies the authentication tag: the datagram is forged or damaged, or the keys differ.
    case badMAC
}

/// The result of opening a datagram.
public enum Opened: Equatable, Sendable {
    /// Authentic, fresh and not a duplicate. `payload` is not empty.
    case message(from: MemberID, boot: UInt64, payload: [UInt8], fromFence: Bool)
    /// Authentic, but it doesn't name our boot, so it may be old: send `hello(to:boot:)` back and change nothing.
    case hello(from: MemberID, boot: UInt64)
    /// Authentic, and addressed to a later boot id of this node although the sender knew the current one. Another
    /// process runs or ran as this node. The payload may be empty, and may be as old as that boot.
    case elsewhere(boot: UInt64, payload: [UInt8])
    /// A fresh hello: the sender's boot is known from now on. Nothing to do.
    case introduced(from: MemberID, boot: UInt64)
    /// Rejected. Only the drop counter changed.
    case dropped(DropReason)
}

public struct Envelope: Sendable {
    static let magic: [UInt8] = Array("TRIA".utf8)
    static let version: UInt8 = 1
    static let headerBytes = 39
    static let macBytes = 16
    /// The size of a datagram without a payload.
    static let helloBytes = headerBytes &+ macBytes
    /// The size of the replay window, in sequence numbers.
    static let windowWidth: UInt64 = 64
    public static let payloadBytesMax = Limits.datagramBytesMax &- helloBytes
    /// Set in every sequence of a fence, so that it and its main process can sign with one boot.
    public static let fenceSequenceBit: UInt64 = 1 << 63

    /// Set in every sequence number, except by releases that don't address peers by name.
    static let namedSequenceBit: UInt64 = 1 << 62

    /// By member index.
    private var addressing: [Addressing] = []
    /// The tags of datagrams between two other members.
    private var foreignTags: [UInt64] = []
    /// A hash of this node's member numbering.
    private var seating: UInt64 = 0
    /// Whether the sender of the last authentic datagram gives members the same numbers as this one.
    public private(set) var countsAlike = true
    public let me: MemberID
    private var boot: UInt64
    private var keys: [HMAC]
    private var sequence: UInt64
    private var peers: [PeerSession]
    private var dropCounts: [UInt64]
    /// The highest boot id of this node, other than the current one, that a peer has named; 0 for none. A later id
    /// counts only from a peer that hasn't named the current one. However old the datagram is, it proves that such a
    /// run existed. If this exceeds the current id, peers drop all of this node's datagrams.
    public private(set) var namedBoot: UInt64 = 0

    /// - Parameters:
    ///   - memberCount: indices from 0 up to this are members; `me` is one of them.
    ///   - boot: this run's boot id, greater than 0 and than those of earlier runs.
    ///   - keys: the first one signs, and all verify. Empty only in a single-node cluster.
    ///   - sequenceStart: the first datagram's sequence. A fence passes `fenceSequenceBit` or-ed with something that
    ///     no earlier fence of the same boot has reached, such as its clock's nanoseconds.
    ///   - knownBoots: the members' boot ids by index, 0 for unknown. A fence gets them from its main process.
    public init(
        _ naming: Naming, me: MemberID, memberCount: Int, boot: UInt64, keys: [[UInt8]],
        sequenceStart: UInt64 = 1, knownBoots: [UInt64] = []
    ) {
        self.me = me
        // 0 means unknown, so every peer that doesn't know this boot id would appear to name it.
        self.boot = max(1, boot)
        self.keys = []
        sequence = sequenceStart | Self.namedSequenceBit
        peers = Array(repeating: PeerSession(), count: memberCount)
        dropCounts = Array(repeating: 0, count: DropReason.allCases.count)
        name(naming)
        use(keys: keys)
        learn(boots: knownBoots)
    }

    /// Sets the members.
    public mutating func name(_ naming: Naming) {
        let known = addressing
        seating = naming.seating
        let own = naming.name(me.index)
        addressing = peers.indices.map { index in
            var entry = Addressing(name: naming.name(index))
            if known.indices.contains(index), known[index].name == entry.name { return known[index] }
            if index != me.index, index < known.count { peers[index] = PeerSession() }
            guard !entry.name.isEmpty else { return entry }
            entry.outboundTag = naming.tag(from: own, to: entry.name)
            entry.inboundTag = naming.tag(from: entry.name, to: own)
            return entry
        }
        let others = naming.members.filter { !$0.isEmpty && $0 != own }
        foreignTags = others.flatMap { from in others.filter { $0 != from }.map { naming.tag(from: from, to: $0) } }
    }

    /// The member's name. Empty for an unused index.
    public func name(_ index: Int) -> String { addressing.indices.contains(index) ? addressing[index].name : "" }

    /// Signs with the first key from now on, and verifies with all of them. Boot ids and replay windows are kept.
    /// Without a key, this node can neither send nor receive authentic datagrams.
    public mutating func use(keys: [[UInt8]]) {
        self.keys = keys.map { HMAC(key: $0) }
        for index in peers.indices { peers[index].key = nil }
    }

    /// The index of the key that verified the member's last authentic datagram; nil before the first one.
    public func key(of member: MemberID) -> Int? { peers[member.index].key }

    /// All members' boot ids by index, including this node's; 0 for unknown. The main process sends them to its fence.
    public var knownBoots: [UInt64] {
        peers.indices.map { $0 == me.index ? boot : peers[$0].boot }
    }

    /// Adopts the boot ids that the main process knows, including this node's. Lower ones are ignored.
    public mutating func learn(boots: [UInt64]) {
        for (index, known) in boots.prefix(peers.count).enumerated() {
            if index == me.index {
                raiseBoot(to: known)
            } else if known > peers[index].boot {
                peers[index] = PeerSession(boot: known, key: peers[index].key, hasNamedUs: peers[index].hasNamedUs)
            }
        }
    }

    /// Continues under a higher, unused boot id. Lower ones are ignored.
    public mutating func raiseBoot(to later: UInt64) { boot = max(boot, later) }

    /// Datagrams dropped for `reason` so far.
    public func drops(_ reason: DropReason) -> UInt64 { dropCounts[reason.rawValue] }

    /// The unauthenticated sender fields of a datagram, for diagnostics. nil if it is malformed or comes from a fence.
    public static func claim(of datagram: [UInt8]) -> (sender: Int, boot: UInt64, sequence: UInt64)? {
        guard case .success(let header) = Header.parse(datagram), !header.isFence else { return nil }
        return (header.sender, header.boot, header.sequence)
    }

    // MARK: sending

    /// Builds the datagram that carries `payload` (1…`payloadBytesMax` bytes) to `receiver`. Until the receiver's boot
    /// id is known, the datagram acts only as a hello, and the reply supplies the id. An oversized payload doesn't
    /// trap, because data from peers can make a message longer; the receiver drops it as `tooLong`.
    public mutating func seal(_ payload: [UInt8], to receiver: MemberID) -> [UInt8] {
        sign(payload, to: receiver, naming: peers[receiver.index].boot)
    }

    /// Builds the reply to `.hello(from:boot:)`. It names the boot id from the hello, which need not be the sender's
    /// current one, so a replayed hello gains an attacker nothing.
    public mutating func hello(to receiver: MemberID, boot: UInt64) -> [UInt8] {
        sign([], to: receiver, naming: boot)
    }

    private mutating func sign(_ payload: [UInt8], to receiver: MemberID, naming receiverBoot: UInt64) -> [UInt8] {
        var writer = ByteWriter(reserving: Self.helloBytes &+ payload.count)
        writer.raw(Self.magic)
        writer.byte(Self.version)
        writer.byte(UInt8(truncatingIfNeeded: me.index))
        writer.byte(UInt8(truncatingIfNeeded: receiver.index))
        writer.fixed64(addressing[receiver.index].outboundTag | seating)
        writer.fixed64(boot)
        writer.fixed64(receiverBoot)
        writer.fixed64(sequence)
        writer.raw(payload)
        if let key = keys.first { writer.raw(key.tag(writer.bytes.span).prefix(Self.macBytes)) }
        sequence += 1
        return writer.bytes
    }

    // MARK: receiving

    /// Decides what `datagram` is, remembers its sequence, and counts it when it is dropped. Never traps.
    public mutating func open(_ datagram: [UInt8]) -> Opened {
        let opened = decide(datagram)
        if case .dropped(let reason) = opened { dropCounts[reason.rawValue] += 1 }
        return opened
    }

    private mutating func decide(_ datagram: [UInt8]) -> Opened {
        var header: Header
        switch Header.parse(datagram) {
        case .success(let parsed): header = parsed
        case .failure(let reason): return .dropped(reason)
        }
        // The cheap tests come first, so that a flood of unrelated datagrams costs no hashing.
        if let reason = refusal(of: &header) { return .dropped(reason) }
        // Staleness needs no authentication, so a flood of replayed datagrams costs no hashing either.
        if let reason = staleness(header) { return .dropped(reason) }
        guard let key = verifyingKey(datagram) else { return .dropped(.badMAC) }
        peers[header.sender].key = key
        countsAlike = header.clusterTag & Naming.seatingMask == seating
        return process(header, payload: datagram.dropFirst(Self.headerBytes).dropLast(Self.macBytes))
    }

    /// Why the header doesn't describe a datagram from a member to this node. If it does, returns nil and sets
    /// `header.sender` to the local index of the named sender.
    private func refusal(of header: inout Header) -> DropReason? {
        guard header.isNamed else { return .otherVersion }
        let tag = header.clusterTag & ~Naming.seatingMask
        if let sender = addressing.firstIndex(where: { $0.inboundTag == tag && !$0.name.isEmpty }), sender != me.index {
            header.sender = sender
            return nil
        }
        if addressing.contains(where: { $0.outboundTag == tag && !$0.name.isEmpty }) { return .fromOurselves }
        return foreignTags.contains(tag) ? .notForMe : .otherCluster
    }

    /// The key that made the authentication tag.
    private func verifyingKey(_ datagram: [UInt8]) -> Int? {
        let bytes = datagram.span
        let signed = bytes.extracting(droppingLast: Self.macBytes)
        let mac = bytes.extracting(last: Self.macBytes)
        for (index, key) in keys.enumerated() where key.verifies(signed, tag: mac) { return index }
        return nil
    }

    /// Rejects an old boot id or a replayed sequence number. The header isn't authenticated yet.
    private func staleness(_ header: Header) -> DropReason? {
        let peer = peers[header.sender]
        // Nobody has boot 0: it stands for "unknown" in a receiver field.
        if header.boot == 0 || header.boot < peer.boot { return .oldBoot }
        guard header.receiverBoot == boot, header.boot == peer.boot else { return nil }
        return (header.isFence ? peer.fence : peer.main).refusal(of: header.sequence)
    }

    /// Acts on an authentic datagram that isn't stale.
    private mutating func process(_ header: Header, payload: ArraySlice<UInt8>) -> Opened {
        let sender = MemberID(header.sender)
        if header.receiverBoot != boot {
            // Ignore an id outside the valid range, because no higher one could be chosen.
            let isBoot = header.receiverBoot < 1 << 62
            if isBoot, header.receiverBoot > boot, peers[header.sender].hasNamedUs {
                return .elsewhere(boot: header.receiverBoot, payload: Array(payload))
            }
            // A peer may still name an earlier boot id after the first hello. A fence's ids are as old as its last
            // hold, and it speaks only when its node has died, which is when this node's vote is needed.
            if isBoot, !header.isFence { namedBoot = max(namedBoot, header.receiverBoot) }
            return .hello(from: sender, boot: header.boot)
        }
        if header.boot > peers[header.sender].boot {
            peers[header.sender] = PeerSession(boot: header.boot, key: peers[header.sender].key)
        }
        peers[header.sender].hasNamedUs = true
        if header.isFence {
            peers[header.sender].fence.markSeen(header.sequence)
        } else {
            peers[header.sender].main.markSeen(header.sequence)
        }
        if payload.isEmpty { return .introduced(from: sender, boot: header.boot) }
        return .message(from: sender, boot: header.boot, payload: Array(payload), fromFence: header.isFence)
    }
}

/// How one member is addressed.
private struct Addressing: Sendable {
    let name: String
    /// The tags of datagrams to and from the member.
    var outboundTag: UInt64 = 0
    var inboundTag: UInt64 = 0
}

/// The fixed header of every datagram.
private struct Header {
    var sender = 0
    var clusterTag: UInt64 = 0
    var boot: UInt64 = 0
    var receiverBoot: UInt64 = 0
    var sequence: UInt64 = 0

    var isFence: Bool { sequence & Envelope.fenceSequenceBit != 0 }
    var isNamed: Bool { sequence & Envelope.namedSequenceBit != 0 }

    enum Parsed {
        case success(Header)
        case failure(DropReason)
    }

    static func parse(_ datagram: [UInt8]) -> Parsed {
        if datagram.count < Envelope.helloBytes { return .failure(.tooShort) }
        if datagram.count > Limits.datagramBytesMax { return .failure(.tooLong) }
        var reader = ByteReader(datagram)
        if reader.raw(Envelope.magic.count) != Envelope.magic { return .failure(.badMagic) }
        if reader.byte() != Envelope.version { return .failure(.otherVersion) }
        var header = Header()
        header.sender = Int(clamping: reader.byte())
        // The receiver's index. The tag names the receiver.
        _ = reader.byte()
        header.clusterTag = reader.fixed64()
        header.boot = reader.fixed64()
        header.receiverBoot = reader.fixed64()
        header.sequence = reader.fixed64()
        return .success(header)
    }
}

/// Replay state for a peer's current boot id. `key` and `hasNamedUs` outlast the peer's restart.
private struct PeerSession: Sendable {
    /// 0 for unknown.
    var boot: UInt64 = 0
    /// The key that verified last.
    var key: Int?
    /// The peer has named this node's current boot id.
    var hasNamedUs = false
    var main = ReplayWindow()
    /// Apart from `main`, since the top bit would otherwise push everything else out of the window.
    var fence = ReplayWindow()
}

/// Which of the last 64 sequences were seen (as in RFC 4303, appendix A2, with whole sequence numbers).
private struct ReplayWindow: Sendable {
    private var highest: UInt64 = 0
    /// Bit n stands for `highest - n`.
    private var seen: UInt64 = 0

    /// Why `sequence` can't be accepted; nil when it can.
    func refusal(of sequence: UInt64) -> DropReason? {
        if sequence > highest { return nil }
        let behind = highest &- sequence
        if behind >= Envelope.windowWidth { return .tooLate }
        return seen & (1 &<< behind) != 0 ? .replayed : nil
    }

    /// Marks `sequence` as seen. `refusal(of:)` must have accepted it.
    mutating func markSeen(_ sequence: UInt64) {
        if sequence > highest {
            let ahead = sequence &- highest
            seen = ahead < Envelope.windowWidth ? seen &<< ahead | 1 : 1
            highest = sequence
        } else {
            seen |= 1 &<< (highest &- sequence)
        }
    }
}

/// The names by which members address each other.
public struct Naming: Equatable, Sendable {
    public let cluster: String
    /// Names by member index; empty for an unused index.
    public let members: [String]

    public init(cluster: String, members: [String]) {
        self.cluster = cluster
        self.members = members
    }

    public func name(_ index: Int) -> String { members.indices.contains(index) ? members[index] : "" }

    /// The bits of a tag that hash the member numbering.
    fileprivate static let seatingMask: UInt64 = 0xff_ffff

    fileprivate var seating: UInt64 {
        let count = members.lastIndex { !$0.isEmpty }.map { $0 + 1 } ?? 0
        return Self.hash(Array(members.prefix(count))) & Self.seatingMask
    }

    /// The tag that binds a datagram to its sender and receiver, regardless of their indices.
    fileprivate func tag(from sender: String, to receiver: String) -> UInt64 {
        Self.hash([cluster, sender, receiver]) & ~Self.seatingMask
    }

    private static func hash(_ names: [String]) -> UInt64 {
        var writer = ByteWriter()
        for name in names { writer.string(name) }
        var reader = ByteReader(SHA256.digest(writer.bytes))
        return reader.fixed64()
    }
}

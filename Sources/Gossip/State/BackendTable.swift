// BackendTable: the replicated state machine. It holds the agreed server state that isn't in the configuration file.
//
// `apply` depends only on the table and the command, so equal logs give equal tables on every node, whatever their
// configurations. Records are sorted. `digest` is an incrementally updated sum of the records' hashes, so that nodes
// can compare whole tables by eight bytes.

/// The source that defines a server and its address.
public enum RecordOrigin: Equatable, Sendable {
    /// The configuration file, which each node reads for itself.
    case file
    /// An operator, at run time (`triad add`).
    case `operator`
    /// A host name in the configuration, which the leader resolves.
    case name
}

/// The agreed state of one server. A configured server without a record has these defaults.
///
/// An operator sets admin state and weight by server name, whatever the server's origin. They persist while no source lists
/// the server. An operator's `remove` or `add` clears them, and `endOverride` clears the weight.
public struct ServerRecord: Equatable, Sendable {
    public let id: ServerID
    /// `ADDRESS:PORT`, if the server was added at run time or resolved from a host name.
    public internal(set) var address: String?
    /// The address was resolved from a host name.
    var isLocated = false
    /// Removed at run time. This overrides the configuration.
    public internal(set) var isRemoved = false
    /// This server was added at run time under the id of a removed one. Removing it must keep a record with
    /// `isRemoved`, or a server with that id in the configuration file would come back.
    var isReplacement = false
    public internal(set) var admin = AdminState.ready
    /// Overrides the configured weight.
    public internal(set) var weight: Int?
    public internal(set) var health = Health.unknown
    public internal(set) var reason = ""
    /// When the health last changed, by the leader's wall clock, in milliseconds since 1970.
    public internal(set) var sinceMs: Int64 = 0

    init(id: ServerID) { self.id = id }

    public var origin: RecordOrigin { address == nil ? .file : isLocated ? .name : .operator }
    /// An operator has removed the server or set its admin state or weight.
    public var hasOrders: Bool { isRemoved || admin != .ready || weight != nil }
    /// A command has set something that the file could also say.
    public var hasOverride: Bool { isRemoved || origin == .operator || weight != nil }
}

/// How many servers one backend should have.
public struct ScalingRecord: Equatable, Sendable {
    public let backend: String
    public let scaling: Scaling
}

public struct BackendTable: Equatable, Sendable {
    /// Sorted by id.
    public private(set) var records: [ServerRecord] = []
    /// The desired server counts of autoscaled backends, sorted by name.
    public private(set) var scalings: [ScalingRecord] = []
    public private(set) var documents = DocumentTable()
    public private(set) var selections = SelectionTable()
    public private(set) var evacuations = EvacuationTable()
    public private(set) var capacity = TableCapacity.initial
    public private(set) var bans = BanTable()
    public private(set) var deploys = DeployTable()
    /// The digest of `records` and `scalings`.
    private var ownDigest: UInt64 = 0
    /// Equal tables have equal digests.
    public var digest: UInt64 {
        ownDigest &+ documents.digest &+ deploys.digest &+ selections.digest &+ bans.digest &+ evacuations.digest
            &+ (capacity == .large ? 1 : 0)
    }
    /// The last request applied for each origin, so that a repeated proposal changes nothing.
    private var lastRequests: [RequestID] = []
    /// Health that this member applies locally while it can't be committed, sorted by id. It isn't replicated state, so
    /// it is in neither the digest nor a snapshot.
    private(set) var presumed: [ServerRecord] = []

    public init() {}

    /// The server's effective record on this member, including presumed health.
    public subscript(id: ServerID) -> ServerRecord? {
        guard !presumed.isEmpty else { return agreed(id) }
        let position = presumed.partitioningIndex { $0.id < id }
        guard position < presumed.count, presumed[position].id == id else { return agreed(id) }
        var record = agreed(id) ?? presumed[position]
        let verdict = presumed[position]
        (record.health, record.reason, record.sinceMs) = (verdict.health, verdict.reason, verdict.sinceMs)
        return record
    }

    /// Whether the table has a record of the server, or room for one.
    func hasRoom(for id: ServerID) -> Bool { records.count < capacity.records || agreed(id) != nil }

    /// The server's committed record.
    func agreed(_ id: ServerID) -> ServerRecord? {
        let position = position(of: id)
        return position < records.count && records[position].id == id ? records[position] : nil
    }

    /// Overrides a server's health locally until `endPresumptions`.
    mutating func presume(_ id: ServerID, _ health: Health, reason: String, atMs: Int64) {
        var record = ServerRecord(id: id)
        (record.health, record.reason, record.sinceMs) = (health, reason, atMs)
        let position = presumed.partitioningIndex { $0.id < id }
        let isThere = position < presumed.count && presumed[position].id == id
        presumed.replaceSubrange(position..<(isThere ? position + 1 : position), with: [record])
    }

    /// - Returns: the backends of the servers whose health was presumed.
    mutating func endPresumptions() -> [String] {
        defer { presumed = [] }
        return presumed.map(\.id.backend).sortedWithoutRepeats()
    }

    /// The backends whose records or deploy differ from those in a decoded snapshot, sorted.
    func backends(differingFrom snapshot: BackendTable) -> [String] {
        var names = presumed.map(\.id.backend)
        for (one, other) in [(self, snapshot), (snapshot, self)] {
            var walk = SortedWalk(other.records)
            for record in one.records where walk.find(record.id, { $0 == record }) != true {
                names.append(record.id.backend)
            }
            for deploy in one.deploys.all where other.deploys[deploy.plan.backend] != deploy {
                names.append(deploy.plan.backend)
            }
        }
        return names.sortedWithoutRepeats()
    }

    /// How many servers a backend should have; nil while that isn't decided.
    public func scaling(of backend: String) -> Scaling? { scalings.first { $0.backend == backend }?.scaling }

    /// The servers that were added at run time or resolved from host names, sorted.
    public var added: [ServerRecord] {
        let added = records.filter { $0.origin != .file && !$0.isRemoved }
        return presumed.isEmpty ? added : added.compactMap { self[$0.id] }
    }

    /// The backend of each record that has an override.
    public var overriddenBackends: [String] { records.filter(\.hasOverride).map(\.id.backend) }

    /// One backend's records, including presumed health, sorted.
    public func records(of backend: String) -> [ServerRecord] {
        let start = records.partitioningIndex { $0.id.backend < backend }
        let own = records.dropFirst(start).prefix { $0.id.backend == backend }
        return presumed.isEmpty ? Array(own) : own.compactMap { self[$0.id] }
    }

    /// The servers in use, sorted: the configured and the added ones, without the removed ones.
    /// - Parameter configured: sorted.
    public func servers(configured: [ServerID]) -> [ServerID] {
        let removed = records.filter(\.isRemoved).map(\.id)
        let kept = removed.isEmpty ? configured : configured.filter { !removed.hasSorted($0) }
        let extra = added.map(\.id).filter { !kept.hasSorted($0) }
        return extra.isEmpty ? kept : [kept, extra].joined().sorted()
    }

    /// This request, or a later one of the same origin, has been applied.
    func hasApplied(_ request: RequestID) -> Bool {
        lastRequests.contains {
            $0.origin == request.origin && (request.boot, request.number) <= ($0.boot, $0.number)
        }
    }

    /// This very request is the last one that was applied for the named node. A joining node's requests carry a slot
    /// that may be another member's, so `hasApplied` proves nothing to their proposer.
    func isLast(_ request: RequestID, of node: String) -> Bool {
        let isOwnSlot = documents.roster.map { $0.name(request.origin) == node } ?? true
        return isOwnSlot && lastRequests.contains(request)
    }

    /// Forgets the last request of each reassigned slot, because its new member has made none.
    private mutating func forgetRequests(after former: Roster?) {
        guard let former, let roster = documents.roster else { return }
        lastRequests.removeAll { former.name($0.origin) != roster.name($0.origin) }
    }

    /// Applies one entry; repeated requests are `done` again without effect.
    package mutating func apply(_ entry: Entry) -> Outcome {
        if let request = entry.request {
            if hasApplied(request) { return .done }
            lastRequests.removeAll { $0.origin == request.origin }
            lastRequests.append(request)
            lastRequests.sort { $0.origin < $1.origin }
        }
        return apply(entry.command, at: entry.index)
    }

    private mutating func apply(_ command: Command, at index: UInt64) -> Outcome {
        switch command {
        case .establish: return .done
        case .bans(let change): return bans.apply(change)
        case .deploy(let change): return apply(change, at: index)
        case .setAdmin(let id, let state): return change(id) { $0.admin = state }
        case .setWeight(let id, let weight): return change(id) { $0.weight = weight }
        case .verdict(let id, let health, let reason, let atMs):
            return change(id) {
                $0.health = health
                $0.reason = reason
                $0.sinceMs = atMs
            }
        case .add(let id, let address):
            if let record = agreed(id), record.origin != .file, !record.isRemoved {
                return .refused("\(id) already exists, at \(record.address ?? "")")
            }
            // A server that comes back under an old name is a new server: nothing of the old one applies to it.
            return change(id) {
                let isReplacement = $0.isRemoved
                $0 = ServerRecord(id: id)
                $0.address = address
                $0.isReplacement = isReplacement
            }
        case .remove(let id):
            if let deploy = deploys[id.backend], deploy.isRunning, deploy.plan.ids(.new, .kept, .old).contains(id) {
                return .refused(
                    "\(id) is part of a running deploy; wait for it, or run `triad deploy \(id.backend) --abort`")
            }
            // Leave no record of a server that was added at run time, or unused names would fill the table.
            if let record = agreed(id), record.origin == .operator, !record.isReplacement { return forget(id) }
            return change(id) {
                $0 = ServerRecord(id: id)
                $0.isRemoved = true
            }
        case .scale(let backend, let scaling): return set(scaling, of: backend)
        case .locate(let id, let address): return locate(id, address)
        case .select(let backend, let server): return selections.set(server, of: backend, at: index)
        case .stage(let piece) where piece.name == Roster.document:
            let former = documents.roster
            defer { forgetRequests(after: former) }
            return documents.stage(piece, within: capacity)
        case .stage(let piece): return documents.stage(piece, within: capacity)
        case .publish(let name, let upload, let replaced):
            return documents.publish(name, upload: upload, replacing: replaced, at: index)
        case .discard(let name, let revision): return documents.discard(name, revision: revision)
        case .evacuation(let change): return evacuations.apply(change, basis: evacuationBasis, at: index)
        case .endOverride(let id, let override): return end(override, of: id)
        case .enlarge:
            capacity = .large
            return .done
        }
    }

    /// The server keeps its health and its admin state, as in any change of the file.
    private mutating func end(_ override: Override, of id: ServerID) -> Outcome {
        guard let record = agreed(id), deploys[id.backend]?.isRunning != true else { return .done }
        switch override {
        case .address(let address) where record.origin == .operator && record.address == address:
            return change(id) {
                $0.address = nil
                $0.isReplacement = false
            }
        case .weight(let weight) where record.weight == weight: return change(id) { $0.weight = nil }
        case .removal(let name) where record.isRemoved:
            guard let name, let predecessor = agreed(ServerID(backend: id.backend, server: name)) else {
                return forget(id)
            }
            return change(id) {
                $0 = ServerRecord(id: id)
                $0.admin = predecessor.admin
                $0.weight = predecessor.weight
            }
        default: return .done
        }
    }

    /// Applies a DNS result. An operator's settings are kept, and `add` and `remove` take precedence.
    private mutating func locate(_ id: ServerID, _ address: String?) -> Outcome {
        let record = agreed(id)
        if let record, record.isRemoved || record.origin == .operator { return .done }
        if address == nil {
            guard let record else { return .done }
            if !record.hasOrders { return forget(id) }
        }
        return change(id) {
            $0.address = address
            $0.isLocated = address != nil
            // If the server returns, it must pass a health check first.
            if address == nil { ($0.health, $0.reason, $0.sinceMs) = (.unknown, "", 0) }
        }
    }

    /// Whether `locate` would change anything. Called once a second for each server that has a host name.
    package func isChanged(_ result: LocatedServer) -> Bool {
        guard let record = agreed(result.server) else {
            return result.address != nil && records.count < capacity.records
        }
        if record.isRemoved || record.origin == .operator { return false }
        guard let address = result.address else {
            return !record.hasOrders || record.origin == .name || record.health != .unknown || !record.reason.isEmpty
                || record.sinceMs != 0
        }
        return record.address != address
    }

    private mutating func set(_ scaling: Scaling?, of backend: String) -> Outcome {
        let position = scalings.partitioningIndex { $0.backend < backend }
        if position < scalings.count, scalings[position].backend == backend {
            ownDigest &-= scalings.remove(at: position).hash
        }
        guard let scaling else { return .done }
        guard scalings.count < Limits.scalingsMax else {
            return .refused("the limit of \(Limits.scalingsMax) autoscaled backends is reached")
        }
        scalings.insert(ScalingRecord(backend: backend, scaling: scaling), at: position)
        ownDigest &+= scalings[position].hash
        return .done
    }

    private mutating func change(_ id: ServerID, _ body: (inout ServerRecord) -> Void) -> Outcome {
        let position = position(of: id)
        if position == records.count || records[position].id != id {
            guard records.count < capacity.records else {
                return .refused("the server table is full (\(capacity.records) servers)")
            }
            records.insert(ServerRecord(id: id), at: position)
        } else {
            ownDigest &-= records[position].hash
        }
        body(&records[position])
        ownDigest &+= records[position].hash
        return .done
    }

    private mutating func forget(_ id: ServerID) -> Outcome {
        ownDigest &-= records.remove(at: position(of: id)).hash
        return .done
    }

    /// Where a record is, or where it would be inserted.
    private func position(of id: ServerID) -> Int { records.partitioningIndex { $0.id < id } }
}

// MARK: - Deploys

extension BackendTable {
    /// A deploy's servers are ordinary records, like those of `add` and `remove`. So they outlast the deploy's own record,
    /// and older versions can read them.
    private mutating func apply(_ request: DeployChange, at index: UInt64) -> Outcome {
        let last = deploys[request.backend]
        let isCurrent = last?.revision ?? 0 == request.revision
        switch request.action {
        case .begin(let document, let digest, let atMs):
            let bytes = documents.bytes(ofUnfinished: document) ?? []
            _ = documents.discard(document, revision: 0)
            guard isCurrent, bytes.fnv == digest, let plan = Deploy.Plan(bytes), plan.backend == request.backend else {
                break
            }
            var deploy = Deploy(plan: plan, progress: Deploy.Progress(), id: index, revision: index)
            deploy.progress.atMs = atMs
            return begin(deploy)
        case .advance(let progress):
            guard isCurrent, var deploy = last, deploy.isRunning else { break }
            (deploy.progress, deploy.revision) = (progress, index)
            deploys[request.backend] = deploy
            if deploy.isRunning { return .done }
            for id in deploy.plan.ids(progress.phase == .deployed ? .old : .new) { _ = apply(.remove(id), at: index) }
            for id in deploy.plan.ids(.obsolete) where progress.phase == .deployed && agreed(id)?.isRemoved == true {
                _ = forget(id)
            }
            return .done
        case .forget:
            guard isCurrent else { break }
            deploys[request.backend] = nil
            return .done
        }
        return .refused(DeployChange.conflict)
    }

    private mutating func begin(_ deploy: Deploy) -> Outcome {
        let plan = deploy.plan
        guard deploys.hasRoom(for: plan) else {
            return .refused("the cluster can't store more deploys; remove some with `triad deploy BACKEND --forget`")
        }
        guard records.count &+ plan.servers.count <= capacity.records else {
            return .refused("the server table is full (\(capacity.records) servers)")
        }
        deploys[plan.backend] = deploy
        for server in plan.servers where server.role == .new {
            _ = change(ServerID(backend: plan.backend, server: server.name)) {
                $0 = ServerRecord(id: $0.id)
                $0.address = server.isConfigured ? nil : server.address
            }
        }
        return .done
    }
}

extension Array {
    /// Binary search for the first element that fails `belongsBefore`. All elements that satisfy it must come first.
    func partitioningIndex(where belongsBefore: (Element) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low &+ high) / 2
            if belongsBefore(self[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

extension [String] {
    fileprivate func sortedWithoutRepeats() -> [String] {
        sorted().reduce(into: []) { names, name in
            if name != names.last { names.append(name) }
        }
    }
}

extension [ServerID] {
    /// `contains` by binary search. The array must be sorted.
    func hasSorted(_ id: ServerID) -> Bool {
        let position = partitioningIndex { $0 < id }
        return position < count && self[position] == id
    }
}

// MARK: - Bytes (snapshots)

extension BackendTable {
    func encode() -> [UInt8] {
        var writer = ByteWriter(reserving: 64 &* records.count)
        writer.varint(wireVersion)
        writer.list(lastRequests) { $1.write(to: &$0) }
        writer.list(records) { $1.write(to: &$0) }
        if wireVersion >= SnapshotVersion.scalings { writer.list(scalings) { $1.write(to: &$0) } }
        if wireVersion >= SnapshotVersion.locatedServers {
            writer.list(records.indices.filter { records[$0].isLocated }) { $0.varint($1) }
        }
        if wireVersion >= SnapshotVersion.documents { documents.write(to: &writer) }
        if wireVersion >= SnapshotVersion.bans {
            writer.flag(capacity == .large)
            selections.write(to: &writer)
            bans.write(to: &writer)
        }
        if wireVersion >= SnapshotVersion.deploys {
            deploys.write(to: &writer)
            evacuations.write(to: &writer)
        }
        return writer.bytes
    }

    /// Whether this version can decode a snapshot. Check this before creating a member from it.
    public static func isReadable(_ bytes: [UInt8]) -> Bool { decode(bytes) != nil }

    /// nil when the bytes aren't exactly one well-formed table.
    static func decode(_ bytes: [UInt8]) -> BackendTable? {
        var reader = ByteReader(bytes)
        var table = BackendTable()
        let version = reader.count(limit: WireVersion.current)
        guard version > 0 else { return nil }
        table.lastRequests = reader.list { RequestID(from: &$0) }
        table.records = reader.list { ServerRecord(from: &$0) }
        if version >= SnapshotVersion.scalings { table.scalings = reader.list { ScalingRecord(from: &$0) } }
        if version >= SnapshotVersion.locatedServers {
            for position in reader.list({ $0.count(limit: TableCapacity.large.records) }) {
                guard table.records.indices.contains(position), table.records[position].address != nil else {
                    return nil
                }
                table.records[position].isLocated = true
            }
        }
        if version >= SnapshotVersion.documents { table.documents = DocumentTable(from: &reader) }
        if version >= SnapshotVersion.bans {
            if reader.flag() { table.capacity = .large }
            table.selections = SelectionTable(from: &reader)
            table.bans = BanTable(from: &reader)
        }
        if version >= SnapshotVersion.deploys {
            table.deploys = DeployTable(from: &reader)
            table.evacuations = EvacuationTable(from: &reader)
        }
        guard reader.finished, table.records.count <= table.capacity.records, table.documents.fits(table.capacity),
            table.scalings.count <= Limits.scalingsMax,
            table.wireVersion == version
        else { return nil }
        for (left, right) in zip(table.records, table.records.dropFirst()) where left.id >= right.id { return nil }
        for (left, right) in zip(table.scalings, table.scalings.dropFirst()) where left.backend >= right.backend {
            return nil
        }
        for record in table.records { table.ownDigest &+= record.hash }
        for record in table.scalings { table.ownDigest &+= record.hash }
        return table
    }
}

extension [UInt8] {
    /// The 64-bit FNV-1a hash. It distinguishes tables and is not cryptographic.
    package var fnv: UInt64 {
        reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64(truncatingIfNeeded: $1)) &* 0x100_0000_01b3 }
    }
}

extension ScalingRecord {
    fileprivate var hash: UInt64 {
        var writer = ByteWriter(reserving: 128)
        // No server's record begins with an empty name.
        writer.string("")
        write(to: &writer)
        return writer.bytes.fnv
    }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.string(backend)
        scaling.write(to: &writer)
    }

    fileprivate init(from reader: inout ByteReader) {
        backend = reader.name()
        scaling = Scaling(from: &reader)
    }
}

extension ServerRecord {
    fileprivate var hash: UInt64 {
        var writer = ByteWriter(reserving: 128)
        write(to: &writer)
        if isLocated { writer.flag(true) }
        return writer.bytes.fnv
    }

    fileprivate func write(to writer: inout ByteWriter) {
        id.write(to: &writer)
        writer.string(address ?? "")
        writer.flag(isRemoved)
        writer.flag(isReplacement)
        admin.write(to: &writer)
        writer.varint(weight.map { $0 + 1 } ?? 0)
        health.write(to: &writer)
        writer.string(reason)
        writer.varint(UInt64(clamping: sinceMs))
    }

    fileprivate init(from reader: inout ByteReader) {
        id = ServerID(from: &reader)
        let address = reader.string(limit: Limits.addressBytesMax)
        self.address = address.isEmpty ? nil : address
        isRemoved = reader.flag()
        isReplacement = reader.flag()
        admin = AdminState(from: &reader)
        let weight = reader.count(limit: Limits.weightMax + 1)
        self.weight = weight == 0 ? nil : weight - 1
        health = Health(from: &reader)
        reason = reader.string(limit: Limits.reasonBytesMax)
        sinceMs = Int64(clamping: reader.varint())
    }
}

// Command: what the replicated log carries, and the log entry around it.
//
// Every node applies the same commands in the same order to its backend table (BackendTable.swift). A command is
// small: it fits a datagram with room to spare, which `Limits` guarantees.

/// Names one server of one backend, as in `api/api_1`.
public struct ServerID: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let backend: String
    public let server: String

    public init(backend: String, server: String) {
        self.backend = backend
        self.server = server
    }

    /// Parses `BACKEND/SERVER`; nil unless both parts are valid names.
    public init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, parts.allSatisfy({ Limits.isName($0) }) else { return nil }
        self.init(backend: String(parts[0]), server: String(parts[1]))
    }

    public var description: String { "\(backend)/\(server)" }

    public static func < (left: ServerID, right: ServerID) -> Bool {
        (left.backend, left.server) < (right.backend, right.server)
    }
}

/// A server's administrative state, set by an operator.
public enum AdminState: String, Sendable, CaseIterable {
    /// Receives requests while it is up.
    case ready
    /// Receives no new requests. Requests in progress finish.
    case drain
    /// Maintenance: like `drain`, and health checks are ignored.
    case maint
}

/// A server's health, as the cluster agreed or as one node observes it.
public enum Health: String, Sendable, CaseIterable {
    case unknown, up, down
    /// The server works but asks for no new requests. Unlike the admin state, this ends when the server stops asking.
    case drain

    /// The server responded to its health check.
    public var answers: Bool { self == .up || self == .drain }
}

/// How many servers a backend should have for the load it has (autoscale).
public struct Scaling: Equatable, Sendable {
    public let desired: Int
    public let reason: String
    /// The time of the decision by the leader's wall clock, in milliseconds since 1970.
    public let atMs: Int64

    public init(desired: Int, reason: String, atMs: Int64) {
        self.desired = desired
        self.reason = Limits.cut(reason)
        self.atMs = atMs
    }
}

/// One change of the backend table.
public enum Command: Equatable, Sendable {
    /// A new leader's first entry: commits what earlier terms left (Raft, 5.4.2).
    case establish
    case setAdmin(ServerID, AdminState)
    /// - Parameter weight: 0…256; 0 means no new request.
    case setWeight(ServerID, weight: Int)
    /// - Parameter address: `ADDRESS:PORT`, validated by the proposer.
    case add(ServerID, address: String)
    case remove(ServerID)
    /// Sets a server's agreed health. The leader derives it from a majority of the live members' views.
    case verdict(ServerID, Health, reason: String, atMs: Int64)
    /// The leader's autoscaling decision for a backend; nil ends autoscaling.
    case scale(backend: String, Scaling?)
    /// A server's address as the leader resolved it; nil if no host name resolves to it any more.
    /// - Parameter address: `ADDRESS:PORT`.
    case locate(ServerID, address: String?)
    /// Uploads one piece of a document (`DocumentTable`).
    case stage(DocumentPiece)
    /// Publishes the staged pieces, if the document's current revision is still `replacing` (0: it doesn't exist).
    case publish(document: String, upload: UInt64, replacing: UInt64)
    /// - Parameter revision: the revision to delete; 0 deletes only the staged pieces.
    case discard(document: String, revision: UInt64)
    /// Raises the table's capacity to `TableCapacity.large`.
    case enlarge
    /// The leader's choice of the one server that a backend uses; nil lifts that limit.
    case select(backend: String, SelectedServer?)
    /// Bans or unbans clients, and removes the bans that have expired.
    case bans(BanChange)
    /// Begins, advances or forgets a deploy.
    case deploy(DeployChange)
    /// Takes a machine out of service, or puts it back.
    case evacuation(EvacuationChange)
    /// Lets the configuration file decide again.
    case endOverride(ServerID, Override)
}

/// A DNS result for one server; see `Command.locate`.
public struct LocatedServer: Equatable, Sendable {
    public let server: ServerID
    public let address: String?

    public init(_ server: ServerID, address: String?) { (self.server, self.address) = (server, address) }
}

/// Identifies the request behind a log entry, so that a repeated proposal is applied only once.
public struct RequestID: Hashable, Sendable {
    /// The node that received the request.
    public let origin: MemberID
    /// That node's boot id, so that numbers can begin at 1 after each start.
    public let boot: UInt64
    public let number: UInt64

    public init(origin: MemberID, boot: UInt64, number: UInt64) {
        self.origin = origin
        self.boot = boot
        self.number = number
    }
}

/// A member's index (slot) in the roster. Initially this is its position among the configured nodes, sorted by id.
public struct MemberID: Hashable, Comparable, Sendable {
    public let index: Int

    public init(_ index: Int) { self.index = index }

    public static func < (left: MemberID, right: MemberID) -> Bool { left.index < right.index }
}

/// One entry of the replicated log.
public struct Entry: Equatable, Sendable {
    public let index: UInt64
    public let term: UInt64
    /// nil for entries that the leader itself proposes, such as `verdict` and `establish`.
    public let request: RequestID?
    public let command: Command

    public init(index: UInt64, term: UInt64, request: RequestID?, command: Command) {
        self.index = index
        self.term = term
        self.request = request
        self.command = command
    }

    /// Bytes for the wire and the disk; `decode` reads them back.
    public func encode() -> [UInt8] {
        var writer = ByteWriter(reserving: 64)
        write(to: &writer)
        return writer.bytes
    }

    /// nil when the bytes aren't exactly one well-formed entry.
    public static func decode(_ bytes: [UInt8]) -> Entry? {
        var reader = ByteReader(bytes)
        let entry = Entry(from: &reader)
        return reader.finished ? entry : nil
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(index)
        writer.varint(term)
        writer.flag(request != nil)
        if let request { request.write(to: &writer) }
        command.write(to: &writer)
    }

    init(from reader: inout ByteReader) {
        index = reader.ordinal()
        term = reader.ordinal()
        request = reader.flag() ? RequestID(from: &reader) : nil
        command = Command(from: &reader)
    }
}

extension RequestID {
    func write(to writer: inout ByteWriter) {
        writer.varint(origin.index)
        writer.varint(boot)
        writer.varint(number)
    }

    init(from reader: inout ByteReader) {
        origin = MemberID(from: &reader)
        boot = reader.varint()
        number = reader.varint()
    }
}

extension MemberID {
    init(from reader: inout ByteReader) { self.init(reader.count(limit: Limits.memberSlotsMax - 1)) }
}

extension ServerID {
    func write(to writer: inout ByteWriter) {
        writer.string(backend)
        writer.string(server)
    }

    init(from reader: inout ByteReader) {
        backend = reader.name()
        server = reader.name()
    }
}

extension ByteReader {
    /// Reads a string that must satisfy `Limits.isName`.
    mutating func name() -> String {
        let name = string(limit: Limits.nameBytesMax)
        if !Limits.isName(name) { fail() }
        return name
    }
}

extension Scaling {
    func write(to writer: inout ByteWriter) {
        writer.varint(desired)
        writer.string(reason)
        writer.varint(UInt64(clamping: atMs))
    }

    init(from reader: inout ByteReader) {
        self.init(
            desired: reader.count(limit: Limits.scaledServersMax), reason: reader.string(limit: Limits.reasonBytesMax),
            atMs: Int64(clamping: reader.varint()))
    }
}

extension Health {
    func write(to writer: inout ByteWriter) {
        switch self {
        case .unknown: writer.byte(0)
        case .up: writer.byte(1)
        case .down: writer.byte(2)
        case .drain: writer.byte(3)
        }
    }

    init(from reader: inout ByteReader) {
        switch reader.byte() {
        case 0: self = .unknown
        case 1: self = .up
        case 2: self = .down
        case 3: self = .drain
        default:
            reader.fail()
            self = .unknown
        }
    }
}

extension AdminState {
    func write(to writer: inout ByteWriter) {
        switch self {
        case .ready: writer.byte(0)
        case .drain: writer.byte(1)
        case .maint: writer.byte(2)
        }
    }

    init(from reader: inout ByteReader) {
        switch reader.byte() {
        case 0: self = .ready
        case 1: self = .drain
        case 2: self = .maint
        default:
            reader.fail()
            self = .ready
        }
    }
}

extension Command {
    func write(to writer: inout ByteWriter) {
        switch self {
        case .establish: writer.byte(0)
        case .deploy(let change):
            writer.byte(14)
            change.write(to: &writer)
        case .bans(let change):
            writer.byte(change.sparesOthers ? 13 : 12)
            change.write(to: &writer)
        case .setAdmin(let id, let state):
            writer.byte(1)
            id.write(to: &writer)
            state.write(to: &writer)
        case .setWeight(let id, let weight):
            writer.byte(2)
            id.write(to: &writer)
            writer.varint(weight)
        case .add(let id, let address):
            writer.byte(3)
            id.write(to: &writer)
            writer.string(address)
        case .remove(let id):
            writer.byte(4)
            id.write(to: &writer)
        case .verdict(let id, let health, let reason, let atMs):
            writer.byte(5)
            id.write(to: &writer)
            health.write(to: &writer)
            writer.string(Limits.cut(reason))
            writer.varint(UInt64(clamping: atMs))
        case .scale(let backend, let scaling):
            writer.byte(6)
            writer.string(backend)
            writer.flag(scaling != nil)
            scaling?.write(to: &writer)
        case .locate(let id, let address):
            writer.byte(7)
            id.write(to: &writer)
            writer.string(address ?? "")
        case .stage(let piece):
            writer.byte(8)
            piece.write(to: &writer)
        case .publish(let document, let upload, let replaced):
            writer.byte(9)
            writer.string(document)
            writer.fixed64(upload)
            writer.varint(replaced)
        case .discard(let document, let revision):
            writer.byte(10)
            writer.string(document)
            writer.varint(revision)
        case .evacuation(let change):
            writer.byte(17)
            change.write(to: &writer)
        case .endOverride(let id, let override):
            writer.byte(21)
            id.write(to: &writer)
            override.write(to: &writer)
        case .enlarge: writer.byte(20)
        case .select(let backend, let server):
            writer.byte(11)
            writer.string(backend)
            writer.flag(server != nil)
            server?.write(to: &writer)
        }
    }

    init(from reader: inout ByteReader) {
        switch reader.byte() {
        case 0: self = .establish
        case 1:
            let id = ServerID(from: &reader)
            self = .setAdmin(id, AdminState(from: &reader))
        case 2:
            let id = ServerID(from: &reader)
            self = .setWeight(id, weight: reader.count(limit: Limits.weightMax))
        case 3:
            let id = ServerID(from: &reader)
            self = .add(id, address: reader.string(limit: Limits.addressBytesMax))
        case 4: self = .remove(ServerID(from: &reader))
        case 5:
            let id = ServerID(from: &reader)
            let health = Health(from: &reader)
            let reason = reader.string(limit: Limits.reasonBytesMax)
            self = .verdict(id, health, reason: reason, atMs: Int64(clamping: reader.varint()))
        case 6:
            let backend = reader.name()
            self = .scale(backend: backend, reader.flag() ? Scaling(from: &reader) : nil)
        case 7:
            let id = ServerID(from: &reader)
            let address = reader.string(limit: Limits.addressBytesMax)
            self = .locate(id, address: address.isEmpty ? nil : address)
        case 8: self = .stage(DocumentPiece(from: &reader))
        case 9:
            let document = reader.name()
            let upload = reader.fixed64()
            self = .publish(document: document, upload: upload, replacing: reader.ordinal())
        case 10:
            let document = reader.name()
            self = .discard(document: document, revision: reader.ordinal())
        case 17: self = .evacuation(EvacuationChange(from: &reader))
        case 20: self = .enlarge
        case 21:
            let id = ServerID(from: &reader)
            self = .endOverride(id, Override(from: &reader))
        case 11:
            let backend = reader.name()
            self = .select(backend: backend, reader.flag() ? SelectedServer(from: &reader) : nil)
        case 12: self = .bans(BanChange(from: &reader, sparesOthers: false))
        case 13: self = .bans(BanChange(from: &reader, sparesOthers: true))
        case 14: self = .deploy(DeployChange(from: &reader))
        default:
            reader.fail()
            self = .establish
        }
    }
}

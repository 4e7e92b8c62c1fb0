// Override: a command's change of a server that the configuration file doesn't have, and the log entry that ends it.
// The runtime decides when an override ends (Node/Rollout/Deploy/FileFollower.swift).

/// An override with the value that the proposer saw, so that its end can't undo a later command.
public enum Override: Equatable, Sendable {
    case address(String)
    case weight(Int)
    /// - Parameter predecessor: the server of the same backend whose admin state and weight the returning one takes.
    case removal(predecessor: String?)

    var noun: String {
        switch self {
        case .address: "address"
        case .weight: "weight"
        case .removal: "removal"
        }
    }

    func write(to writer: inout ByteWriter) {
        switch self {
        case .address(let address):
            writer.byte(0)
            writer.string(address)
        case .weight(let weight):
            writer.byte(1)
            writer.varint(weight)
        case .removal(let predecessor):
            writer.byte(2)
            writer.flag(predecessor != nil)
            if let predecessor { writer.string(predecessor) }
        }
    }

    init(from reader: inout ByteReader) {
        switch reader.count(limit: 2) {
        case 0: self = .address(reader.string(limit: Limits.addressBytesMax))
        case 1: self = .weight(reader.count(limit: Limits.weightMax))
        default: self = .removal(predecessor: reader.flag() ? reader.name() : nil)
        }
    }
}

/// What the file last said about a server that has an override. A file that says something else is the later instruction.
public struct FileBaseline: Equatable, Sendable {
    /// Only staged, like the roster. A leader of an older version discards it, so it can't become outdated there.
    static let document = "baselines"

    /// A hash of the server's id. Hashes let the document hold more than 1,600 servers.
    public let key: UInt64
    /// A hash of the server's address or host name in the file; nil if the file didn't list the server.
    public var target: UInt64?
    public var weight = 1
    /// The server was added at an address that the file has for another server.
    public var isDuplicate = false

    public init(of id: ServerID) { key = Self.key(of: id) }

    public static func key(of id: ServerID) -> UInt64 { Array(id.description.utf8).fnv }

    fileprivate var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.fixed64(key)
        writer.flag(target != nil)
        if let target { writer.fixed64(target) }
        writer.varint(weight)
        writer.flag(isDuplicate)
        return writer.bytes
    }

    fileprivate init(from reader: inout ByteReader) {
        key = reader.fixed64()
        target = reader.flag() ? reader.fixed64() : nil
        weight = reader.count(limit: Limits.weightMax)
        isDuplicate = reader.flag()
    }
}

extension BackendTable {
    private var baselineBytes: [UInt8] { documents.bytes(ofUnfinished: FileBaseline.document) ?? [] }

    /// The stored baselines. An interrupted write leaves the first ones.
    public var baselines: [FileBaseline] {
        var reader = ByteReader(baselineBytes)
        var all: [FileBaseline] = []
        while reader.remaining > 0 {
            let baseline = FileBaseline(from: &reader)
            if reader.failed { break }
            all.append(baseline)
        }
        return all
    }

    /// The entries that store as many of these baselines as fit; none if they are stored.
    public func commands(storing baselines: [FileBaseline]) -> [Command] {
        let bytes = Array(baselines.flatMap(\.bytes).prefix(Limits.documentBytesMax))
        if bytes == baselineBytes { return [] }
        if bytes.isEmpty { return [.discard(document: FileBaseline.document, revision: 0)] }
        return DocumentPiece.pieces(of: bytes, name: FileBaseline.document, upload: bytes.fnv).map(Command.stage)
    }
}

// JoinMessages: the messages between a joining machine and a node, encoded as the bodies of `POST /join` and its
// responses.
//
//     machine                                             node
//     hello: the code's id, a fresh key, a proof    ──▶   a fresh key of its own, a proof
//     request, sealed                               ──▶   its name, keys and file, sealed
//     presence, sealed with the gossip key          ──▶   the file that names it, or that it has to wait
//
// A proof is an HMAC of both sides' ephemeral keys (`KeyExchange`) under the code's secret, and later messages
// are encrypted for those keys. The secret is never sent, and neither an eavesdropper nor a man in the middle learns
// anything, even with the code later on.

import Gossip
import NodeSupport
import Proxy

enum JoinMessage: Sendable, Equatable {
    /// Proves knowledge of the code with this id.
    case hello(code: UInt64, key: [UInt8], proof: [UInt8])
    /// A `JoinRequest` from the machine that said hello with this key.
    case request(key: [UInt8], sealed: [UInt8])
    /// A `Presence`.
    case presence(sealed: [UInt8])

    private static let layout: UInt8 = 1
    private static let sealedBytesMax = 4_096

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 512)
        writer.byte(Self.layout)
        switch self {
        case .hello(let code, let key, let proof):
            writer.byte(1)
            writer.fixed64(code)
            writer.raw(key)
            writer.raw(proof)
        case .request(let key, let sealed):
            writer.byte(2)
            writer.raw(key)
            writer.block(sealed)
        case .presence(let sealed):
            writer.byte(3)
            writer.block(sealed)
        }
        return writer.bytes
    }

    /// nil: malformed, or from a later version.
    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Self.layout else { return nil }
        switch reader.byte() {
        case 1:
            self = .hello(
                code: reader.fixed64(), key: reader.raw(KeyExchange.keyBytes), proof: reader.raw(SHA256.digestBytes))
        case 2:
            self = .request(key: reader.raw(KeyExchange.keyBytes), sealed: reader.block(limit: Self.sealedBytesMax))
        case 3: self = .presence(sealed: reader.block(limit: Self.sealedBytesMax))
        default: return nil
        }
        if !reader.finished { return nil }
    }
}

/// The side that proves knowledge of a code's secret.
enum JoinSide: String {
    case machine, node

    /// - Parameter keys: the machine's, and the node's as soon as there is one.
    func proof(_ secret: [UInt8], code: UInt64, keys: [[UInt8]]) -> [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.string("triad join \(rawValue)")
        writer.fixed64(code)
        for key in keys { writer.block(key) }
        return HMAC(key: secret).tag(writer.bytes)
    }
}

/// A machine's request for admission, sent after the handshake.
struct JoinRequest: Sendable, Equatable {
    /// The machine's own address.
    var address: String
    /// 0.2.2059 sends no such flag.
    var supportsPairs = true

    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.string(address)
        writer.flag(supportsPairs)
        return writer.bytes
    }

    init(address: String) { self.address = address }

    /// Trailing bytes are allowed, for later versions.
    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        address = reader.string(limit: 64)
        supportsPairs = reader.remaining > 0 && reader.flag()
        if reader.failed { return nil }
    }
}

/// The response to a `JoinRequest`.
package struct Admission: Sendable, Equatable {
    /// Why the machine isn't admitted; empty: it is.
    var problem = ""
    /// The machine's node id.
    package var node = ""
    /// Another machine has to join before this one can take part.
    package var waits = false
    package var makesPair = false
    package var file = SharedFile()

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 4_096)
        writer.string(problem)
        writer.string(node)
        writer.flag(waits)
        writer.block(file.bytes)
        // 0.2.2059 refuses an admission without this flag.
        writer.flag(true)
        writer.flag(makesPair)
        return writer.bytes
    }

    init() {}

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        problem = reader.string(limit: 4_096)
        (node, waits) = (reader.string(limit: Limits.nameBytesMax), reader.flag())
        guard let file = SharedFile(reader.block(limit: SharedFile.bytesMax)), !reader.failed,
            Limits.isName(node) || !problem.isEmpty
        else { return nil }
        self.file = file
        makesPair = reader.remaining > 1 && reader.raw(2).last == 1
    }
}

/// The cluster's configuration with what belongs to it: keys, and files that came with revisions.
package struct SharedFile: Sendable, Equatable {
    static let bytesMax = 15 << 20

    package var text: [UInt8] = []
    package var others = CarriedFiles([CarriedFile]())

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 4_096)
        writer.block(text)
        writer.block(others.bytes)
        return writer.bytes
    }

    init() {}

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        text = reader.block(limit: JSON5.Limit.bytes)
        guard let others = CarriedFiles(reader.block(limit: Self.bytesMax)), !reader.failed else { return nil }
        self.others = others
    }
}

/// An admitted machine, as an entry for `nodes`.
package struct Newcomer: Sendable, Equatable {
    package var id: String
    package var address: String
    /// `nodes[].interface` as JSON5; empty: the machine uses the VIPs' default interface names.
    package var interface = ""
    package var isWitness = false
    /// Its code was from `triad invite --pair`.
    package var makesPair = false

    package init(id: String, address: String, interface: String = "", isWitness: Bool = false, makesPair: Bool = false)
    {
        (self.id, self.address, self.interface) = (id, address, interface)
        self.isWitness = isWitness
        self.makesPair = makesPair
    }

    var entry: String {
        let own = isWitness ? ", votesOnly: true" : interface.isEmpty ? "" : ", interface: \(interface)"
        return "{ id: \"\(id)\", address: \"\(address)\"\(own) }"
    }
}

/// A waiting machine's poll, which shows that it is still running.
package struct Presence: Sendable, Equatable {
    package var newcomer: Newcomer
    /// The ticket from the node's previous response; 0: there was none. It makes a replayed poll useless.
    var ticket: UInt64
    /// A nonce that binds the response to this poll.
    var number = UInt64.random(in: 1...UInt64.max)

    var bytes: [UInt8] {
        var writer = ByteWriter()
        for text in [newcomer.id, newcomer.address, newcomer.interface] { writer.string(text) }
        writer.fixed64(ticket)
        writer.fixed64(number)
        writer.flag(newcomer.isWitness)
        writer.flag(newcomer.makesPair)
        return writer.bytes
    }

    package init(_ newcomer: Newcomer, ticket: UInt64) { (self.newcomer, self.ticket) = (newcomer, ticket) }

    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        newcomer = Newcomer(
            id: reader.string(limit: Limits.nameBytesMax), address: reader.string(limit: 64),
            interface: reader.string(limit: 512))
        (ticket, number) = (reader.fixed64(), reader.fixed64())
        newcomer.isWitness = reader.remaining > 0 && reader.flag()
        newcomer.makesPair = reader.remaining > 0 && reader.flag()
        if reader.failed || !Limits.isName(newcomer.id) || SocketAddress(address: newcomer.address, port: 0) == nil {
            return nil
        }
    }
}

/// The response to a `Presence`.
package enum PresenceResponse: Sendable, Equatable {
    /// The cluster's file lists the machine.
    case belongs(SharedFile)
    /// - Parameter problem: that the waiting machines are being added, or why that failed; empty: too few are waiting.
    case waits(ticket: UInt64, problem: String)

    var bytes: [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .belongs(let file):
            writer.byte(1)
            writer.block(file.bytes)
        case .waits(let ticket, let problem):
            writer.byte(2)
            writer.fixed64(ticket)
            writer.string(problem)
        }
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        switch reader.byte() {
        case 1:
            guard let file = SharedFile(reader.block(limit: SharedFile.bytesMax)) else { return nil }
            self = .belongs(file)
        case 2: self = .waits(ticket: reader.fixed64(), problem: reader.string(limit: 1 << 20))
        default: return nil
        }
        if reader.failed { return nil }
    }
}

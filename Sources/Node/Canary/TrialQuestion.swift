// TrialQuestion: what nodes ask each other in a trial, as a part of PeerRequest. An answer begins with why it can't be; empty: it can.

import Gossip
import Proxy

enum TrialQuestion: Sendable, Equatable {
    /// The VIPs' owner: who could borrow clients, and what these ask for.
    case prospects
    /// To take packets for the VIPs, for some seconds. Answered with what clients have met there.
    case borrow
    /// To make requests at its own frontends.
    case run([Errand], after: [Reception])
    /// The owner: to lend clients to a node, for some seconds. Answered with what the others have met.
    case lend(to: String, seed: UInt32)
    /// The trial is over. The node that tried keeps the text for a moment if the cluster takes it.
    case end(keepsText: Bool)
    /// Whether the node could start anew, and which version it would be then.
    case program
    /// To do so.
    case restart
    /// Whether it has everything that it needs to do its part: its version, and how far its log is.
    case standing

    func write(to writer: inout ByteWriter) {
        switch self {
        case .prospects: writer.byte(1)
        case .borrow: writer.byte(2)
        case .run(let errands, let before):
            writer.byte(3)
            writer.varint(errands.count)
            for errand in errands { errand.write(to: &writer) }
            writer.receptions(before)
        case .lend(let node, let seed):
            writer.byte(4)
            writer.string(node)
            writer.varint(Int(clamping: seed))
        case .end(let keepsText):
            writer.byte(5)
            writer.flag(keepsText)
        case .program: writer.byte(6)
        case .restart: writer.byte(7)
        case .standing: writer.byte(8)
        }
    }

    /// nil: a later version asks this.
    init?(from reader: inout ByteReader) {
        switch reader.byte() {
        case 1: self = .prospects
        case 2: self = .borrow
        case 3: self = .run(reader.errands(), after: reader.receptions())
        case 4:
            let node = reader.string(limit: Limits.nameBytesMax)
            guard let seed = UInt32(exactly: reader.varint()) else { return nil }
            self = .lend(to: node, seed: seed)
        case 5: self = .end(keepsText: reader.flag())
        case 6: self = .program
        case 7: self = .restart
        case 8: self = .standing
        default: return nil
        }
        if reader.failed { return nil }
    }
}

/// What the VIPs' owner says before a trial.
struct Prospects: Sendable, Equatable {
    /// Nodes that could take clients, by id; none: `hindrance` says why.
    var borrowers: [String] = []
    /// Why no clients can be lent to them all the same; empty: they can.
    var hindrance = ""
    var errands: [Errand] = []

    func write(to writer: inout ByteWriter) {
        writer.strings(borrowers)
        writer.string(hindrance)
        writer.varint(errands.count)
        for errand in errands { errand.write(to: &writer) }
    }

    init(borrowers: [String] = [], hindrance: String = "", errands: [Errand] = []) {
        (self.borrowers, self.hindrance, self.errands) = (borrowers, hindrance, errands)
    }

    init(from reader: inout ByteReader) {
        borrowers = reader.strings(countMax: Limits.membersMax)
        hindrance = reader.string(limit: 4_096)
        errands = reader.errands()
    }
}

extension ByteWriter {
    mutating func receptions(_ receptions: [Reception]) {
        varint(receptions.count)
        for reception in receptions { reception.write(to: &self) }
    }
}

extension ByteReader {
    mutating func errands() -> [Errand] {
        let count = count(limit: Errands.Limit.count)
        var errands: [Errand] = []
        while errands.count < count, !failed {
            if let errand = Errand(from: &self) { errands.append(errand) } else { fail() }
        }
        return errands
    }

    mutating func receptions() -> [Reception] {
        let count = count(limit: Errands.Limit.count)
        return (0..<count).map { _ in Reception(from: &self) }
    }
}

// PeerRequest: what nodes ask each other about changes of the configuration, over their status ports.
//
//     POST /nodes     sealed: a number, the start of the node that is asked, the question
//     200             sealed for that number: the answer
//
// Texts may hold secrets, and the status port may speak clear HTTP. So both are sealed with a key that follows from the gossip key, and
// whoever records them can neither read them nor use them again: a question counts once, for one start of one node, and an answer for one
// question.

import Gossip
import NodeBase
import NodeConfiguration
import NodeReport
import Proxy

enum PeerRequest: Sendable, Equatable {
    /// For a text or files, by their hash.
    case content(String, History.Kind)
    /// Whether it could run by a text.
    case examine(Proposal)
    /// To run by a text for a moment, and say how that went.
    case attempt(text: String)
    /// How far it is.
    case progress
    case trial(TrialQuestion)

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 512)
        switch self {
        case .content(let hash, let kind):
            writer.byte(1)
            writer.string(hash)
            writer.string(kind.rawValue)
        case .examine(let proposal):
            writer.byte(2)
            for text in [proposal.text, proposal.files ?? "", proposal.asker, proposal.name] { writer.string(text) }
            writer.strings(proposal.known)
            writer.flag(proposal.isAtOnce)
            writer.flag(proposal.isLocal)
        case .attempt(let hash):
            writer.byte(3)
            writer.string(hash)
        case .progress: writer.byte(4)
        case .trial(let question):
            writer.byte(5)
            question.write(to: &writer)
        }
        return writer.bytes
    }

    /// nil: a later version asks this.
    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        let kind = reader.byte()
        let hash = kind >= 4 ? "" : reader.string(limit: History.hashLength)
        guard kind >= 4 || History.isHash(hash) else { return nil }
        switch kind {
        case 1:
            guard let kind = History.Kind(rawValue: reader.string(limit: 16)) else { return nil }
            self = .content(hash, kind)
        case 2:
            let files = reader.string(limit: History.hashLength)
            self = .examine(
                Proposal(
                    text: hash, files: files.isEmpty ? nil : files, asker: reader.string(limit: Limits.nameBytesMax),
                    name: reader.string(limit: 4_096), known: reader.strings(countMax: 8),
                    isAtOnce: reader.flag(), isLocal: reader.flag()))
            if !files.isEmpty, !History.isHash(files) { return nil }
        case 3: self = .attempt(text: hash)
        case 4: self = .progress
        case 5:
            guard let question = TrialQuestion(from: &reader) else { return nil }
            self = .trial(question)
        default: return nil
        }
        if !reader.finished { return nil }
    }
}

/// How far a node is.
struct Progress: Sendable, Equatable {
    /// The last revision that it took.
    var taken = 0
    /// The hash of the text that it runs by.
    var running = ""
    /// Why it doesn't run by the cluster's; empty: nothing hinders it.
    var problem = ""

    init(taken: Int, running: String, problem: String) {
        (self.taken, self.running, self.problem) = (taken, running, problem)
    }

    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.varint(taken)
        writer.string(running)
        writer.string(problem)
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        taken = reader.count(limit: 1 << 40)
        running = reader.string(limit: History.hashLength)
        problem = reader.string(limit: 1 << 20)
        if reader.failed { return nil }
    }
}

// MARK: - Asking

/// Why another node gave no answer.
struct NodeProblem: Error, Sendable, Equatable, CustomStringConvertible {
    var description: String
    /// It has begun anew since it was last heard.
    var isStale = false
    /// Nobody answers there.
    var isSilent = false
}

extension NodeSnapshot.Peer {
    /// Waits for the answer. Any thread but the control thread.
    func answer(to question: PeerRequest, in snapshot: NodeSnapshot, timeoutMs: Int) throws(NodeProblem) -> [UInt8] {
        let number = UInt64.random(in: 1...UInt64.max)
        var writer = ByteWriter(reserving: 512)
        writer.fixed64(number)
        writer.fixed64(boot)
        writer.block(question.bytes)
        guard let address, let sealed = snapshot.vault.seal(writer.bytes, as: "question to \(id)") else {
            throw NodeProblem(description: "it can't be asked without OpenSSL and a gossip key")
        }
        let answer: HTTPAnswer
        do {
            answer = try HTTPCall.post(
                sealed, to: ChangeRequest.nodesPath, at: address, usesTLS: snapshot.configuration.status.usesTLS,
                timeoutMs: timeoutMs)
        } catch {
            throw NodeProblem(
                description: "its status port (\(address)), which nodes need for this, gives no answer: \(error)",
                isSilent: true)
        }
        switch answer.status {
        case 200: break
        case 404: throw NodeProblem(description: "its version of triad can't take part in this: upgrade it first")
        default:
            let text = StatusCommand.firstLine(answer.text)
            throw NodeProblem(description: "it answers \(answer.status): \(text)", isStale: answer.status == 409)
        }
        guard let bytes = snapshot.vault.open(answer.body, as: "answer to \(number)") else {
            throw NodeProblem(description: "its answer is sealed with another gossip key")
        }
        return bytes
    }
}

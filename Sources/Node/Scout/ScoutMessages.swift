// ScoutMessages: the messages between the main process and the scout. Both run the same binary, so there is no version,
// but malformed messages are still rejected. Passwords and keys travel here, never in arguments or the environment.

import Gossip
import NodeCertificates
import NodeSupport
import Proxy

/// Main process to scout.
enum ScoutCommand: Sendable, Equatable {
    /// The first message: this node's index and the number of nodes.
    case begin(node: Int, of: Int)
    /// Add these checks, or replace those with their IDs, and end the `removed` ones.
    /// - Parameter known: the previous scout's results for them.
    case check([ProbeTarget], removed: [String] = [], known: [ProbeView])
    /// The leadership checks: the IDs of all of them, and those that are commands. The others are targets of `check`.
    case checkMachine([String], commands: [CommandTarget], known: [ProbeView])
    /// Run the leadership checks at once.
    case recheckMachine
    /// Something suggests that this server isn't well: check it at once.
    case suspect(String)
    /// Look exactly these names up from now on.
    /// - Parameter known: as for `check`.
    case lookUp([HostName], asking: [SocketAddress], known: [HostName: NameAnswer])
    /// The agreed documents that are new or changed, and those that have gone.
    case documents([Document], gone: [String], gossipKeys: [[UInt8]])
    /// The certificates that this node has to order if it leads.
    case order(CertificateOrders.Duty)
    /// The result of a `change`.
    case written(UInt64, Result<WrittenDocument, DocumentError>)

    func encoded() -> [UInt8] {
        var coder: ScoutCoder
        switch self {
        case .begin(var node, var count):
            coder = ScoutCoder(kind: 1)
            coder.number(&node)
            coder.number(&count)
        case .check(var targets, var removed, var known):
            coder = ScoutCoder(kind: 2)
            coder.targets(&targets)
            coder.texts(&removed)
            coder.views(&known)
        case .suspect(var id):
            coder = ScoutCoder(kind: 3)
            coder.text(&id)
        case .lookUp(var names, var resolvers, var known):
            coder = ScoutCoder(kind: 4)
            coder.list(&names, HostName(name: "")) { $0.name(&$1) }
            coder.addresses(&resolvers)
            coder.found(&known)
        case .documents(var documents, var gone, var keys):
            coder = ScoutCoder(kind: 5)
            coder.documents(&documents)
            coder.texts(&gone)
            coder.list(&keys, []) { $0.block(&$1) }
        case .order(var duty):
            coder = ScoutCoder(kind: 6)
            coder.duty(&duty)
        case .written(var number, var result):
            coder = ScoutCoder(kind: 7)
            coder.number(&number)
            coder.result(&result)
        case .checkMachine(var ids, var commands, var known):
            coder = ScoutCoder(kind: 8)
            coder.texts(&ids)
            coder.commands(&commands)
            coder.views(&known)
        case .recheckMachine: coder = ScoutCoder(kind: 9)
        }
        return coder.bytes
    }

    /// nil for a malformed message.
    static func decoded(_ bytes: [UInt8]) -> ScoutCommand? {
        var coder = ScoutCoder(bytes)
        let command = read(&coder)
        return coder.isComplete ? command : nil
    }

    private static func read(_ coder: inout ScoutCoder) -> ScoutCommand? {
        switch coder.kind {
        case 1:
            var (node, count) = (0, 0)
            coder.number(&node)
            coder.number(&count)
            return .begin(node: node, of: count)
        case 2:
            var (targets, known): ([ProbeTarget], [ProbeView]) = ([], [])
            var removed: [String] = []
            coder.targets(&targets)
            coder.texts(&removed)
            coder.views(&known)
            return .check(targets, removed: removed, known: known)
        case 3:
            var id = ""
            coder.text(&id)
            return .suspect(id)
        case 4:
            var (names, resolvers, known): ([HostName], [SocketAddress], [HostName: NameAnswer]) = ([], [], [:])
            coder.list(&names, HostName(name: "")) { $0.name(&$1) }
            coder.addresses(&resolvers)
            coder.found(&known)
            return .lookUp(names, asking: resolvers, known: known)
        case 5:
            var (documents, gone, keys): ([Document], [String], [[UInt8]]) = ([], [], [])
            coder.documents(&documents)
            coder.texts(&gone)
            coder.list(&keys, []) { $0.block(&$1) }
            return .documents(documents, gone: gone, gossipKeys: keys)
        case 6:
            var duty = CertificateOrders.Duty()
            coder.duty(&duty)
            return .order(duty)
        case 7:
            var number: UInt64 = 0
            var result: Result<WrittenDocument, DocumentError> = .failure(DocumentError(description: ""))
            coder.number(&number)
            coder.result(&result)
            return .written(number, result)
        case 8:
            var (ids, commands, known): ([String], [CommandTarget], [ProbeView]) = ([], [], [])
            coder.texts(&ids)
            coder.commands(&commands)
            coder.views(&known)
            return .checkMachine(ids, commands: commands, known: known)
        case 9: return .recheckMachine
        default: return nil
        }
    }
}

/// Scout to main process.
enum ScoutAnswer: Sendable, Equatable {
    /// Check results: sent at once when a server's health changed or a leadership check has run, and otherwise once a
    /// second, even if empty, as a heartbeat.
    case checked([ProbeView])
    /// All DNS answers, sent when one of them changed.
    case found([HostName: NameAnswer])
    /// A request to change an agreed document.
    case change(DocumentChange)
    /// The result of a certificate order.
    case ordered(CertificateOrders.Outcome)

    func encoded() -> [UInt8] {
        var coder: ScoutCoder
        switch self {
        case .checked(var views):
            coder = ScoutCoder(kind: 1)
            coder.views(&views)
        case .found(var names):
            coder = ScoutCoder(kind: 2)
            coder.found(&names)
        case .change(var change):
            coder = ScoutCoder(kind: 3)
            coder.change(&change)
        case .ordered(var outcome):
            coder = ScoutCoder(kind: 4)
            coder.text(&outcome.text)
            coder.flag(&outcome.isGood)
        }
        return coder.bytes
    }

    /// nil for a malformed message.
    static func decoded(_ bytes: [UInt8]) -> ScoutAnswer? {
        var coder = ScoutCoder(bytes)
        let answer = read(&coder)
        return coder.isComplete ? answer : nil
    }

    private static func read(_ coder: inout ScoutCoder) -> ScoutAnswer? {
        switch coder.kind {
        case 1:
            var views: [ProbeView] = []
            coder.views(&views)
            return .checked(views)
        case 2:
            var names: [HostName: NameAnswer] = [:]
            coder.found(&names)
            return .found(names)
        case 3:
            var change = DocumentChange(number: 0, name: "", bytes: nil, replaced: 0)
            coder.change(&change)
            return .change(change)
        case 4:
            var outcome = CertificateOrders.Outcome(text: "", isGood: false)
            coder.text(&outcome.text)
            coder.flag(&outcome.isGood)
            return .ordered(outcome)
        default: return nil
        }
    }
}

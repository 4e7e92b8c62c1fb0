// Component: one feature of a running node. Control thread.
//
// A component has private state, and no reference to the loop or to another component. It gets every event, reads the
// node through `NodeView`, and acts through effects and through the drivers that it was given. It never blocks.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeStatus
import NodeSupport

class Component {
    private var effects: ArraySlice<NodeEffect> = []

    /// The loop carries out the effects after this returns, so `view` doesn't show their results yet.
    func step(_ event: NodeEvent, _ view: NodeView) {}

    final func nextEffect() -> NodeEffect? { effects.dequeue() }

    /// When the component needs a `tick` at the latest. It gets one at least once a second.
    func deadline(now: Instant) -> Instant? { nil }

    /// Adds the facts from which problems are derived.
    func addFacts(to situation: inout Situation, _ view: NodeView) {}

    /// Adds to the status. The reporter's thread adds everything that grows with the number of servers.
    func addStatus(to report: inout StatusReport, _ view: NodeView) {}

    /// Adds to the metrics that this node sends to its peers once a second.
    func addMetrics(to row: inout NodeRow, _ view: NodeView) {}

    /// Cleans up after the last turn. This alone may block, for a bounded time.
    func shutDown(_ exit: NodeExit, _ view: NodeView) {}

    // MARK: Effects

    final func emit(_ effect: NodeEffect) { effects.append(effect) }
    final func feed(_ event: Event) { emit(.feed(event)) }
    final func announce(_ event: NodeEvent) { emit(.announce(event)) }
    final func send(_ bulletin: Bulletin, to members: [MemberID]) { emit(.send(bulletin.encode(), to: members)) }
    final func record(_ kind: EventKind, _ text: String, about subject: EventSubject? = nil, level: LogLevel = .info) {
        record(kind, marked: MarkedText(text), about: subject, level: level)
    }
    final func record(
        _ kind: EventKind, marked text: MarkedText, about subject: EventSubject? = nil, level: LogLevel = .info
    ) {
        emit(.record(kind, text, level, about: subject))
    }
    final func log(_ level: LogLevel, _ text: String) { emit(.log(level, text)) }
    final func respond(_ ticket: AdminTicket, _ code: Int, _ text: String) {
        emit(.respond(ticket, .admin(code, text)))
    }
}

/// The part of a component's state that the others can read in `NodeView`. Only that component gets the reference.
@propertyWrapper
final class Output<Value> {
    var wrappedValue: Value

    init(_ value: Value) { wrappedValue = value }
}

extension ArraySlice {
    /// Like `popFirst`, but releases the storage with the last element. A slice keeps removed elements alive.
    mutating func dequeue() -> Element? {
        guard let first = popFirst() else { return nil }
        if isEmpty { self = [] }
        return first
    }
}

typealias LogLevel = Configuration.LogSection.Level

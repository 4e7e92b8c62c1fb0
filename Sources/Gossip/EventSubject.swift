// EventSubject: what an event is about, so that no reader has to parse its text. It isn't sent to other nodes.

public enum EventSubject: Equatable, Sendable {
    /// What an operator can change about a server.
    public enum Setting: Sendable { case presence, state, weight }

    case vip, leader, thisNode
    case node(String)
    case machine(String)
    case frontend(String)
    case backend(String)
    case server(ServerID)
    case setting(Setting, of: ServerID)
    /// A leadership check.
    case check(String)
    case interface(String)
    case problem(String)

    public var backendName: String? {
        switch self {
        case .backend(let name): name
        case .server(let id), .setting(_, let id): id.backend
        case .vip, .leader, .thisNode, .node, .machine, .frontend, .check, .interface, .problem: nil
        }
    }
}

extension EvacuationChange {
    var subject: EventSubject? {
        switch self {
        case .grant(let record, _): .machine(record.machine)
        case .advance(let machine, _, _, _), .end(let machine, _, _), .restore(let machine, _): .machine(machine)
        // It doesn't change the machine's phase.
        case .pin: nil
        }
    }
}

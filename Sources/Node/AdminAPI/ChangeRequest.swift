// ChangeRequest: a request about the cluster's configuration, sent to the status port by an operator or another node.
// The body can be large, so the control thread passes it unparsed to the thread that executes the request.

package struct ChangeRequest: Sendable, Equatable {
    package enum Verb: String, Sendable, CaseIterable {
        case apply, rollback, confirm, show, restart, invite, plan, explain, cancel, forget
        /// A request from another node. It is sealed and needs no token.
        case question
        /// A request from a joining machine. It needs an invitation code.
        case join

        /// The path components below `/admin/`.
        package static let admin = allCases.filter { ![.question, .join].contains($0) }.map(\.rawValue)
    }

    /// The path for requests between nodes.
    package static let nodesPath = "/nodes"
    /// The path for requests from joining machines.
    package static let joinPath = "/join"
    /// The size limit for a configuration with its attached files. Only authorized clients may send this much.
    package static let bytesMax = 24 << 20
    /// The timeout of a change: all nodes validate it, a canary runs for up to a minute, and all nodes apply it.
    package static let timeoutNs: UInt64 = 180_000_000_000

    package var verb: Verb
    package var body: [UInt8]

    package init(verb: Verb, body: [UInt8] = []) { (self.verb, self.body) = (verb, body) }
}

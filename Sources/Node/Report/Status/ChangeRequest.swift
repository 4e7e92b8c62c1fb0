// ChangeRequest: what operators and other nodes ask of the cluster's configuration, as it comes to the status port. A file may be long, so
// the control thread leaves the body to the thread that carries it out.

package struct ChangeRequest: Sendable, Equatable {
    package enum Verb: String, Sendable, CaseIterable {
        case apply, rollback, confirm, show, restart, invite, plan, explain, cancel
        /// Another node's, which is sealed and needs no token.
        case question
        /// A machine's that joins, which needs a code.
        case join

        /// Words of the paths below `/admin/`.
        package static let admin = allCases.filter { ![.question, .join].contains($0) }.map(\.rawValue)
    }

    /// Where nodes ask each other.
    package static let nodesPath = "/nodes"
    /// Where machines ask that join.
    package static let joinPath = "/join"
    /// A configuration, and files that travel with it: only from those who may change it.
    package static let bytesMax = 8 << 20
    /// All nodes look at a file, one tries it with clients for a minute at most, and all take it.
    package static let patienceNs: UInt64 = 180_000_000_000

    package var verb: Verb
    package var body: [UInt8]

    package init(verb: Verb, body: [UInt8] = []) { (self.verb, self.body) = (verb, body) }
}

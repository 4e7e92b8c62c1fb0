// ResponseText: the sentences of the status port that commands recognize. They are a wire format: nodes and commands of
// other versions write and read them, so they must not be reworded.

package enum ResponseText {
    /// The body of `/ready` on a node without a quorum.
    package static let noQuorum = "no quorum: this node can't reach a majority of the cluster"
    /// Begins the response to a path below `/admin/` that the node doesn't have.
    package static let unknownRoute = "no such change"

    /// The response to an admin request with a field that the node doesn't know.
    package static func unknownField(_ name: String) -> String { "unknown key \"\(name)\"" }
}

// PeerProblemsFact: problems that another node reports because only it can see them, such as its files, its disk, or
// the clients that it rejects.

package struct PeerProblemsFact: Fact {
    var node: String
    /// The problems in that node's words.
    package var reported: [Problem]
    /// A frontend of that node to which most clients can't connect.
    package var shutOut: String?

    package init(node: String, reported: [Problem] = [], shutOut: String? = nil) {
        (self.node, self.reported, self.shutOut) = (node, reported, shutOut)
    }

    package var problems: [Problem] { problems(besides: []) }

    /// - Parameter known: this node's own problems. A problem that both nodes have is listed once.
    func problems(besides known: Set<Problem.ID>) -> [Problem] {
        var all = reported
        if let shutOut, !all.contains(where: { $0.level == .outage }) {
            let why = "TLS handshakes with node \(node) fail; see its status for the cause"
            all.append(Problem(.outage, .handshakesFail, of: shutOut, "\(HandshakeFact.what(shutOut)): \(why)"))
        }
        return all.map(naming).filter { !known.contains($0.id) }.map(attributing)
    }

    private func naming(_ problem: Problem) -> Problem {
        var named = problem.reworded(Problem.naming(node, in: problem.text))
        if named.id.node == Problem.thisNode { named.id.node = node }
        return named
    }

    /// Adds the node to a text that doesn't name it. An outage is the cluster's, so its headline is the same on all nodes.
    private func attributing(_ problem: Problem) -> Problem {
        if problem.id.node == node { return problem }
        if problem.level == .outage { return problem.reworded("\(problem.text); reported by node \(node)") }
        return problem.reworded("on node \(node), \(problem.text)").affecting([node])
    }
}

extension Problem {
    fileprivate func reworded(_ text: String) -> Problem {
        Problem(level, id.kind, node: id.node, of: id.subject, text)
    }
}

// PeerProblemsFact: problems that another node reports because only it can see them, such as its files, its disk, or
// the clients that it rejects.

package struct PeerProblemsFact: Fact {
    var node: String
    /// The problems in that node's words.
    package var reported: [Problem]
    /// A frontend of that node to which most clients can't connect. The oldest versions report only this.
    package var shutOut: String?

    package init(node: String, reported: [Problem] = [], shutOut: String? = nil) {
        (self.node, self.reported, self.shutOut) = (node, reported, shutOut)
    }

    package var problems: [Problem] { problems(besides: []) }

    /// - Parameter known: the `what` of this node's own problems. A problem that both nodes have is listed once.
    func problems(besides known: Set<String>) -> [Problem] {
        var all = reported
        if let shutOut, !all.contains(where: { $0.level == .outage }) {
            let why = "TLS handshakes with node \(node) fail; see its status for the cause"
            all.append(Problem(.outage, "\(HandshakeFact.what(shutOut)): \(why)"))
        }
        return all.map(naming).filter { !known.contains($0.what) }.map { problem in
            // An outage is the cluster's, so its `what` is the same on all nodes. Other problems belong to one node.
            let isOutage = problem.level == .outage
            let words = (isOutage ? problem.text : problem.what).split { " ,;:'".contains($0) }
            if zip(words, words.dropFirst()).contains(where: { $0 == "node" && $1 == node }) { return problem }
            return Problem(
                problem.level,
                isOutage ? "\(problem.text); reported by node \(node)" : "on node \(node), \(problem.text)")
        }
    }

    private func naming(_ problem: Problem) -> Problem {
        Problem(problem.level, Problem.naming(node, in: problem.text))
    }
}

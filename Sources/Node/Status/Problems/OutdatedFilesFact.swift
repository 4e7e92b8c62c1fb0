// OutdatedFilesFact: this node uses files that a revision has replaced, and other nodes don't.

import NodeSupport
import Proxy

package struct OutdatedFilesFact: Fact {
    var paths: [String]
    /// The nodes that have newer files.
    var peers: [String]

    package let isOwn = true

    package init(paths: [String], peers: [String]) {
        self.paths = paths
        self.peers = peers
    }

    package var problems: [Problem] {
        if paths.isEmpty { return [] }
        let text =
            "this node uses an outdated file: unlike \(peers.listed), it has a version of \(paths.listed(atMost: 3).printable) that "
            + "a revision has replaced; if you undid that change by hand, as by deleting a user, its version is the right one; "
            + "copy the right version to every node, and run `triad reload` there"
        return [Problem(.warning, .fileOutdated, node: Problem.thisNode, text)]
    }
}

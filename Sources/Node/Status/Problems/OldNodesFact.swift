// OldNodesFact: nodes that run a release which this version can't work beside.

import NodeSupport

package struct OldNodesFact: Fact {
    var nodes: [String]

    package init(nodes: [String]) { self.nodes = nodes }

    package var problems: [Problem] {
        guard !nodes.isEmpty else { return [] }
        let text = "a release before \(Version.previous) runs on \(nodes.listed): \(Version.upgradeRemedy)"
        return [Problem(.warning, .releaseTooOld, text)]
    }
}

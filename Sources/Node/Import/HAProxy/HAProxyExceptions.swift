// HAProxyExceptions: the requests that `allow` and `accept` lines exempt from the later rules. A trie of their paths
// spares each later rule the comparison with all of them. It only selects candidates: `Conditions.excludes` decides.

import NodeConfiguration

struct HAProxyExceptions {
    private struct Edge: Hashable {
        let parent: Int
        let character: Character
    }

    /// A node of the trie, with positions in `all`.
    private struct Node {
        /// The exceptions with a path that ends here.
        var ending: [Int] = []
        /// The exceptions with a path that continues below.
        var continuing: [Int] = []
    }

    /// In the order of their lines.
    private(set) var all: [Configuration.Conditions] = []
    /// The first is the root, where the exceptions without a path end.
    private var nodes = [Node()]
    private var children: [Edge: Int] = [:]

    mutating func append(_ exceptions: [Configuration.Conditions]) {
        for exception in exceptions {
            for path in Self.paths(of: exception) { insert(path, position: all.count) }
            all.append(exception)
        }
    }

    /// At least those exceptions that a request of the condition can match, in order.
    func candidates(for condition: HAProxyCondition) -> [Configuration.Conditions] {
        let alternatives = [HAProxyMatch.Bound.above, .near].flatMap { condition.match($0)?.alternatives ?? [] }
        let paths = Set(alternatives.flatMap { Self.paths(of: $0.conditions) })
        return Set(paths.flatMap(positions)).sorted().map { all[$0] }
    }

    private static func paths(of conditions: Configuration.Conditions) -> [String] {
        let starts = conditions.pathStarts
        return starts.isEmpty ? [""] : starts
    }

    private mutating func insert(_ path: String, position: Int) {
        var node = 0
        for character in path {
            nodes[node].continuing.append(position)
            let edge = Edge(parent: node, character: character)
            node = children[edge] ?? nodes.count
            if node == nodes.count {
                children[edge] = node
                nodes.append(Node())
            }
        }
        nodes[node].ending.append(position)
    }

    /// The exceptions with a path that begins with this one, or with which this one begins.
    private func positions(along path: String) -> [Int] {
        var node = 0
        var found = nodes[node].ending
        for character in path {
            guard let child = children[Edge(parent: node, character: character)] else { return found }
            node = child
            found += nodes[node].ending
        }
        return found + nodes[node].continuing
    }
}

// RuleScopeIndex: finds the rules whose hosts and paths may overlap with a guard's, without comparing all with all. Pure.

import Proxy

/// Hosts or paths as sorted keys. Two patterns overlap if the key of one begins with that of the other.
struct PrefixSet {
    /// Ends the key of an exact text, so that no other key begins with it.
    fileprivate static let end = "\0"

    fileprivate let keys: [String]

    /// A host's key is its name, backwards. nil stands for all hosts.
    init(hosts: [TextPattern]?) {
        let keys = hosts?.map {
            String(decoding: $0.text.utf8.reversed(), as: UTF8.self) + ($0.fit == .exact ? Self.end : "")
        }
        self.keys = keys?.sorted() ?? [""]
    }

    /// Case and a trailing slash don't count, as in a guard. nil stands for all paths.
    init(paths: [TextPattern]?) {
        let keys = paths?.map { path in
            let text = path.text.lowercased()
            return path.fit == .beginning ? text : "\(text.withoutFinalSlash)/\(path.fit == .exact ? Self.end : "")"
        }
        self.keys = keys?.sorted() ?? [""]
    }

    func overlaps(_ other: PrefixSet) -> Bool {
        var own = keys[...]
        var theirs = other.keys[...]
        while let left = own.first, let right = theirs.first {
            if left.utf8.starts(with: right.utf8) || right.utf8.starts(with: left.utf8) { return true }
            if left < right { own.removeFirst() } else { theirs.removeFirst() }
        }
        return false
    }
}

struct RuleScopeIndex {
    private typealias Entries = ArraySlice<(key: String, rule: Int)>

    /// The keys of one part of all rules.
    private struct Column {
        private let entries: Entries
        /// The lengths of the keys with which a longer one can begin.
        private let lengths: Set<Int>

        init(_ sets: [(rule: Int, set: PrefixSet)]) {
            entries =
                sets.flatMap { rule, set in set.keys.map { (key: $0, rule: rule) } }.sorted { $0.key < $1.key }[...]
            lengths = Set(entries.lazy.filter { !$0.key.hasSuffix(PrefixSet.end) }.map(\.key.utf8.count))
        }

        func entries(overlapping set: PrefixSet) -> [Entries] {
            var found: [Entries] = []
            var shorter: Set<String> = []
            for key in set.keys {
                found.append(run(from: key) { $0.hasPrefix(key) })
                for length in lengths where length < key.utf8.count {
                    shorter.insert(String(decoding: key.utf8.prefix(length), as: UTF8.self))
                }
            }
            return found + shorter.sorted().map { key in run(from: key) { $0 == key } }
        }

        private func run(from key: String, while belongs: (String) -> Bool) -> Entries {
            let rest = entries[Self.end(of: entries) { $0 < key }...]
            return rest[..<Self.end(of: rest, while: belongs)]
        }

        /// A binary search for the first entry that fails a test.
        private static func end(of entries: Entries, while passes: (String) -> Bool) -> Int {
            var range = entries.indices
            while !range.isEmpty {
                let middle = range.lowerBound + range.count / 2
                range = passes(entries[middle].key) ? middle + 1..<range.upperBound : range.lowerBound..<middle
            }
            return range.lowerBound
        }
    }

    private let hosts: Column
    private let paths: Column

    init(_ rules: [(rule: Int, hosts: PrefixSet, paths: PrefixSet)]) {
        hosts = Column(rules.map { ($0.rule, $0.hosts) })
        paths = Column(rules.map { ($0.rule, $0.paths) })
    }

    /// Tests the rules that overlap with the scope in their hosts or in their paths, whichever are fewer.
    /// - Returns: up to `limit` of those that pass, in ascending order.
    func rules(near scope: RuleScope, limit: Int, where passes: (Int) -> Bool) -> [Int] {
        let byHost = hosts.entries(overlapping: scope.hosts)
        let byPath = paths.entries(overlapping: scope.paths)
        let fewer = byHost.reduce(0) { $0 + $1.count } < byPath.reduce(0) { $0 + $1.count } ? byHost : byPath
        var tested: Set<Int> = []
        var found: [Int] = []
        for (_, rule) in fewer.joined() where tested.insert(rule).inserted && passes(rule) {
            found.append(rule)
            if found.count == limit { break }
        }
        return found.sorted()
    }
}

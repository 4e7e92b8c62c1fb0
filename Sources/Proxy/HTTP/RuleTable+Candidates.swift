// RuleTable+Candidates: finds the rules of a long list that a request may match, by its host and path. It only selects;
// RuleTable+Conditions decides. Pure; no allocation per request.
//
// A rule is filed under an end of the host and a beginning of the path, both in lower case. Either is empty unless a
// condition demands it. An exact text counts as an end or a beginning, so letter case, trailing slashes and parameters
// need no care. Keys are hashes, and a collision only adds candidates.

struct RuleIndex {
    /// Shorter lists are quicker to scan.
    static let rulesMin = 16
    /// A rule with more pairs of a host and a path is filed by its paths alone.
    private static let pairsMax = 256

    /// The index of one list.
    fileprivate struct Part {
        /// A range in `slots`, of a power of two.
        let slots: TablePart
        /// Ranges in `lengths`.
        let hostLengths: TablePart
        let pathLengths: TablePart
    }

    /// FNV-1a of a host from its end, and then of a path.
    fileprivate struct Key: Hashable {
        static let noHost = Key(value: 0xcbf2_9ce4_8422_2325)
        /// Every rule with a host is also filed under this one, for requests whose host has several readings.
        static let anyHost = Key(value: 0x9e37_79b9_7f4a_7c15)

        var value: UInt64

        mutating func add(_ byte: UInt8) {
            value = (value ^ UInt64(truncatingIfNeeded: Bytes.lowercased(byte))) &* 0x100_0000_01b3
        }

        var slot: Int { Int(truncatingIfNeeded: (value &* 0x9e37_79b9_7f4a_7c15) >> 40) }
    }

    fileprivate var parts: ContiguousArray<Part> = []
    /// Hash tables with linear probing. Each entry has a range in `rules`; a host's own key is there even without any.
    private var slots: ContiguousArray<(key: Key, rules: TablePart)?> = []
    /// Indexes into `RuleTable.rules`, ascending for each key.
    fileprivate var rules: ContiguousArray<Int32> = []
    /// The lengths of the filed texts, ascending for each list.
    fileprivate var lengths: ContiguousArray<Int> = []

    /// - Parameter filed: the texts of which one must end the host, and those of which one must begin the path.
    /// - Returns: the value for `RuleList.index`.
    fileprivate mutating func append(_ filed: [(rule: Int, hosts: [[UInt8]], paths: [[UInt8]])]) -> Int32 {
        var byKey: [Key: [Int32]] = [:]
        for (rule, hosts, paths) in filed {
            var hostKeys = [Key.noHost]
            if !hosts.isEmpty, hosts.count &* paths.count <= Self.pairsMax {
                hostKeys = hosts.map { $0.reversed().reduce(into: Key.noHost) { $0.add($1) } } + [.anyHost]
            }
            for hostKey in hostKeys {
                if byKey[hostKey] == nil { byKey[hostKey] = [] }
                for path in paths.isEmpty ? [[]] : paths {
                    byKey[path.reduce(into: hostKey) { $0.add($1) }, default: []].append(Int32(clamping: rule))
                }
            }
        }
        let (first, size) = (slots.count, 2 << (Int.bitWidth &- byKey.count.leadingZeroBitCount))
        slots += repeatElement(nil, count: size)
        for (key, found) in byKey {
            var slot = key.slot
            while slots[first &+ (slot & (size &- 1))] != nil { slot &+= 1 }
            slots[first &+ (slot & (size &- 1))] = (key, TablePart(rules.count..<rules.count &+ found.count))
            rules += found
        }
        let hostLengths = append(lengthsOf: filed.flatMap(\.hosts))
        let pathLengths = append(lengthsOf: filed.flatMap(\.paths))
        parts.append(Part(slots: TablePart(first..<slots.count), hostLengths: hostLengths, pathLengths: pathLengths))
        return Int32(clamping: parts.count &- 1)
    }

    private mutating func append(lengthsOf texts: [[UInt8]]) -> TablePart {
        let first = lengths.count
        lengths += Set(texts.map(\.count)).subtracting([0]).sorted()
        return TablePart(first..<lengths.count)
    }

    private func find(_ key: Key, in part: Part) -> TablePart? {
        let (first, mask) = (part.slots.range.lowerBound, part.slots.range.count &- 1)
        var slot = key.slot
        while let entry = slots[first &+ (slot & mask)] {
            if entry.key == key { return entry.rules }
            slot &+= 1
        }
        return nil
    }

    /// Adds the rules that are filed under a host and a beginning of the path.
    fileprivate func collect(_ host: Key, _ path: Span<UInt8>, in part: Part, into candidates: inout RuleCandidates) {
        guard let own = find(host, in: part) else { return }
        candidates.add(own)
        var (key, at) = (host, 0)
        for index in part.pathLengths.range {
            guard lengths[index] <= path.count else { return }
            while at < lengths[index] {
                key.add(path[at])
                at &+= 1
            }
            if let rules = find(key, in: part) { candidates.add(rules) }
        }
    }
}

/// Some rules of a list, in its order.
struct RuleCandidates {
    /// The rules that are left if the index isn't used.
    fileprivate var all: Range<Int>
    /// Ranges in `RuleIndex.rules`. `count` exceeds their number if the request has more keys.
    fileprivate var found = InlineArray<8, TablePart>(repeating: TablePart())
    fileprivate var count = 0

    fileprivate mutating func add(_ rules: TablePart) {
        guard rules.count > 0 else { return }
        if count < found.count { found[count] = rules }
        count &+= 1
    }
}

extension RuleTable {
    /// Builds the index of a list whose rules are in the table.
    mutating func addIndex(to list: inout RuleList, _ pool: borrowing BufferPool) {
        guard list.rules.range.count >= RuleIndex.rulesMin else { return }
        let filed = list.rules.range.map { rule in
            (
                rule, texts(of: rule, on: .host, [.exact, .end], pool),
                texts(of: rule, on: .path, [.exact, .beginning, .segments], pool)
            )
        }
        list.index = index.append(filed)
    }

    /// The texts of the rule's first condition on this part whose patterns all fit in one of these ways.
    private func texts(of rule: Int, on part: Condition.Part, _ fits: [TextPattern.Fit], _ pool: borrowing BufferPool)
        -> [[UInt8]]
    {
        for condition in conditions[rules[rule].conditions] where condition.part == part && !condition.isExpression {
            guard patterns[condition.choices].allSatisfy({ fits.contains($0.fit) }) else { continue }
            var texts: [[UInt8]] = []
            for pattern in patterns[condition.choices] {
                texts.append(pool.bytes(pattern.text) { bytes in (0..<bytes.count).map { bytes[$0] } })
            }
            return texts
        }
        return []
    }

    /// Includes every rule whose conditions may hold for the request's current path, by any server's reading.
    @inline(__always) func candidates(
        in list: RuleList, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> RuleCandidates {
        var candidates = RuleCandidates(all: list.rules.range)
        if list.index >= 0, request.head.hasBuffer { narrow(&candidates, by: list.index, request, fields, pool) }
        return candidates
    }

    private func narrow(
        _ candidates: inout RuleCandidates, by number: Int32, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) {
        let part = index.parts[Int(truncatingIfNeeded: number)]
        pool.bytes(request.path) { path in
            index.collect(.noHost, path, in: part, into: &candidates)
            guard part.hostLengths.count > 0 else { return }
            if hasOtherHosts(request, fields, pool) {
                return index.collect(.anyHost, path, in: part, into: &candidates)
            }
            pool.bytes(request.head.part(request.host)) { host in
                var (key, taken) = (RuleIndex.Key.noHost, 0)
                for at in part.hostLengths.range where index.lengths[at] <= host.count {
                    while taken < index.lengths[at] {
                        taken &+= 1
                        key.add(host[host.count &- taken])
                    }
                    index.collect(key, path, in: part, into: &candidates)
                }
            }
        }
        if candidates.count <= candidates.found.count { candidates.all = 0..<0 } else { candidates.count = 0 }
    }

    /// Removes the first candidate, and returns its index in `rules`.
    @inline(__always) func next(_ candidates: inout RuleCandidates) -> Int? {
        candidates.count == 0 ? candidates.all.popFirst() : nextFound(&candidates)
    }

    private func nextFound(_ candidates: inout RuleCandidates) -> Int? {
        var least = Int32.max
        for at in 0..<candidates.count where candidates.found[at].count > 0 {
            least = min(least, index.rules[Int(truncatingIfNeeded: candidates.found[at].first)])
        }
        for at in 0..<candidates.count {
            while candidates.found[at].count > 0,
                index.rules[Int(truncatingIfNeeded: candidates.found[at].first)] == least
            {
                candidates.found[at].first &+= 1
                candidates.found[at].count &-= 1
            }
        }
        return least == .max ? nil : Int(truncatingIfNeeded: least)
    }
}

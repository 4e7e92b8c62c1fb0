// RouteTable: selects the backend for a request by host and path, or for a TLS connection by its server name (SNI).
// Pure; lookups don't allocate.
//
// A frontend's routes are evaluated in order, and the first match wins. Hosts are compared without case, port and
// trailing dot (RFC 9110, 4.2.3). Paths are compared byte by byte and by whole segments: `/v1` matches `/v1`, `/v1/…`
// and `/v1?…`, but not `/v10`. Nothing is decoded; RouteTable+Readings checks the other readings of a path.
//
// The routes with the same host form a list, which a hash table finds. A lookup visits the lists of the request's host,
// of each wildcard above it, and of the routes without a host. The earliest match in any of them wins.

/// Sends matching requests to another backend than the frontend's default.
public struct RouteRule: Sendable, Equatable {
    /// In lower case, without a port. `*.example.com` stands for every name below `example.com`. nil: any, or none.
    public var host: String?
    /// Begins with `/`. nil: any.
    public var path: String?
    /// `segments`, `beginning` or `exact`.
    public var fit: TextPattern.Fit
    /// An index into `ProxySettings.backends`.
    public var backend: Int

    public init(host: String? = nil, path: String? = nil, fit: TextPattern.Fit = .segments, backend: Int) {
        self.host = host
        self.path = path
        self.fit = fit
        self.backend = backend
    }
}

/// The routes of all frontends, laid out flat.
struct RouteTable {
    private struct Entry: BitwiseCopyable {
        /// The offset of the host in `text`. The path follows it, as written and then normalized.
        var start: Int32
        var hostCount: Int32
        /// The host is a wildcard's suffix, including its leading dot. An empty suffix matches any host.
        var isSuffix: Bool
        var fit: TextPattern.Fit
        /// The path has several readings itself, as with `%2F`, so it matches only as it is written.
        var isLiteral: Bool
        /// 0: any path.
        var pathCount: Int32
        var normalPathCount: Int32
        var backend: Int32
        /// The frontend's next route with the same host.
        var next = RouteTable.noEntry
    }

    /// Greater than the index of any entry.
    private static var noEntry: Int32 { .max }

    private var entries: ContiguousArray<Entry> = []
    /// Two for each entry, so a frontend's range of entries also locates its hash table. Each holds the first entry of
    /// a host. Collisions are resolved by linear probing.
    private var buckets: ContiguousArray<Int32> = []
    private var text: ContiguousArray<UInt8> = []
    /// The length of the longest suffix, if any entry has one. It bounds the work for a request.
    private var suffixBytesMax: Int?

    var count: Int { entries.count }

    /// Adds the routes of one frontend.
    /// - Parameter backends: the slot of each route's backend.
    mutating func append(_ routes: [RouteRule], backends: [Int]) {
        let first = entries.count
        var hosts: [[UInt8]] = []
        for (route, backend) in zip(routes, backends) {
            let isSuffix = route.host?.hasPrefix("*") ?? true
            let (host, path) = (Array((route.host ?? "").utf8.dropFirst(isSuffix ? 1 : 0)), (route.path ?? "").utf8)
            let normalPath = (route.path.map(RequestPath.normalized) ?? "").utf8
            entries.append(
                Entry(
                    start: Int32(clamping: text.count), hostCount: Int32(clamping: host.count), isSuffix: isSuffix,
                    fit: route.fit, isLiteral: Self.isLiteral(route.path ?? "/"),
                    pathCount: Int32(clamping: path.count), normalPathCount: Int32(clamping: normalPath.count),
                    backend: Int32(clamping: backend)))
            text.append(contentsOf: host)
            text.append(contentsOf: path)
            text.append(contentsOf: normalPath)
            if isSuffix { suffixBytesMax = max(suffixBytesMax ?? 0, host.count) }
            hosts.append(host)
        }
        buckets.append(contentsOf: repeatElement(Self.noEntry, count: 2 &* hosts.count))
        // The last route comes first, so that each list is in the order of the routes.
        for (index, host) in zip(first..<count, hosts).reversed() {
            let position = bucket(host.span, 0..<host.count, isSuffix: entries[index].isSuffix, of: first..<count)
            entries[index].next = buckets[position]
            buckets[position] = Int32(clamping: index)
        }
    }

    private static func isLiteral(_ path: String) -> Bool {
        let bytes = Array(path.utf8)
        let hasOneReading = RequestPath.ambiguities(bytes.span)?.isEmpty ?? false
        let hasEmptySegment = zip(bytes, bytes.dropFirst()).contains { $0 == UInt8(ascii: "/") && $1 == $0 }
        return !hasOneReading || hasEmptySegment || bytes.contains(UInt8(ascii: ";"))
    }

    /// The backend of the first matching route among `rules`; nil if none matches.
    /// - Parameters:
    ///   - bytes: the request's head, with which `head` was parsed.
    ///   - rules: the entries of one frontend.
    func backend(_ bytes: Span<UInt8>, _ head: RequestHead, of rules: Range<Int>) -> Int32? {
        let host = Self.name(bytes, head.namedHost)
        return backend(bytes, host: host, of: rules) { fitsPath(bytes, head.path, $0, isNormal: false) }
    }

    /// The same for a path that `RequestPath` has normalized.
    /// - Parameter sent: the path as it stands in `bytes`, for literal routes; nil if `..` may lead out of them.
    func backend(
        _ bytes: Span<UInt8>, host: Range<Int>, normalPath path: Span<UInt8>, sent: Range<Int>?, ignoresCase: Bool,
        of rules: Range<Int>
    ) -> Int32? {
        backend(bytes, host: host, of: rules) { entry in
            guard entry.isLiteral else {
                return fitsPath(path, 0..<path.count, entry, isNormal: true, ignoresCase: ignoresCase)
            }
            guard let sent else { return false }
            return fitsPath(bytes, sent, entry, isNormal: false, ignoresCase: ignoresCase)
        }
    }

    /// Whether a route of this host takes only some of the paths in a directory.
    /// - Parameter directory: a normalized path that ends with a slash.
    func splits(directory: Span<UInt8>, _ bytes: Span<UInt8>, host: Range<Int>, of rules: Range<Int>) -> Bool {
        let index = firstEntry(bytes, host: host, of: rules) { takesAll(of: directory, $0) || lies($0, in: directory) }
        if index == Self.noEntry { return false }
        return !takesAll(of: directory, entries[Int(truncatingIfNeeded: index)])
    }

    /// Whether a route of this host leads some path in a directory to a wanted backend, if case is ignored.
    func leads(
        inAnyCase directory: Span<UInt8>, _ bytes: Span<UInt8>, host: Range<Int>, of rules: Range<Int>,
        to isWanted: (Int32) -> Bool
    ) -> Bool {
        let found = backend(bytes, host: host, of: rules) {
            takesAll(of: directory, $0, ignoresCase: true)
                || lies($0, in: directory, ignoresCase: true) && isWanted($0.backend)
        }
        guard let found else { return false }
        return isWanted(found)
    }

    private func takesAll(of directory: Span<UInt8>, _ entry: Entry, ignoresCase: Bool = false) -> Bool {
        if entry.pathCount == 0 { return true }
        return entry.fit != .exact && !entry.isLiteral
            && fitsPath(directory, 0..<directory.count, entry, isNormal: true, ignoresCase: ignoresCase)
    }

    private func lies(_ entry: Entry, in directory: Span<UInt8>, ignoresCase: Bool = false) -> Bool {
        guard entry.normalPathCount >= directory.count else { return false }
        let from = Int(truncatingIfNeeded: entry.start &+ entry.hostCount &+ entry.pathCount)
        for offset in 0..<directory.count where directory[offset] != text[from &+ offset] {
            guard ignoresCase, Bytes.lowercased(directory[offset]) == Bytes.lowercased(text[from &+ offset]) else {
                return false
            }
        }
        return true
    }

    /// The backend of the first route that matches a TLS connection's server name.
    func backend(forHost host: Span<UInt8>, of rules: Range<Int>) -> Int32? {
        backend(host, host: 0..<host.count, of: rules) { fitsPath(host, 0..<0, $0, isNormal: false) }
    }

    @inline(__always)
    private func backend(_ bytes: Span<UInt8>, host: Range<Int>, of rules: Range<Int>, fits: (Entry) -> Bool) -> Int32?
    {
        let index = firstEntry(bytes, host: host, of: rules, fits: fits)
        return index == Self.noEntry ? nil : entries[Int(truncatingIfNeeded: index)].backend
    }

    /// - Parameter fits: whether the path of a route that has one matches.
    @inline(__always)
    private func firstEntry(_ bytes: Span<UInt8>, host: Range<Int>, of rules: Range<Int>, fits: (Entry) -> Bool)
        -> Int32
    {
        if rules.isEmpty { return Self.noEntry }
        var best = Self.noEntry
        // The whole host comes first, then the suffix at each dot, and then the empty suffix.
        var start = host.lowerBound
        while true {
            let isSuffix = start > host.lowerBound || host.isEmpty
            let first = buckets[bucket(bytes, start..<host.upperBound, isSuffix: isSuffix, of: rules)]
            best = firstMatch(from: first, before: best, fits)
            guard start < host.upperBound, let suffixBytesMax else { return best }
            let rest = max(start + 1, host.upperBound -| suffixBytesMax)..<host.upperBound
            start = Bytes.find(UInt8(ascii: "."), bytes, rest) ?? host.upperBound
        }
    }

    /// The bucket that has this host, or the empty one in which it belongs.
    private func bucket(_ bytes: Span<UInt8>, _ host: Range<Int>, isSuffix: Bool, of rules: Range<Int>) -> Int {
        let hash = Bytes.hash(bytes, host, seed: 0, ignoresCase: true)
        let (first, size) = (2 &* rules.lowerBound, 2 &* rules.count)
        var offset = Int(truncatingIfNeeded: hash.multipliedFullWidth(by: UInt64(truncatingIfNeeded: size)).high)
        while buckets[first &+ offset] != Self.noEntry {
            let entry = entries[Int(truncatingIfNeeded: buckets[first &+ offset])]
            if entry.isSuffix == isSuffix, hasHost(entry, bytes, host) { break }
            offset = offset &+ 1 == size ? 0 : offset &+ 1
        }
        return first &+ offset
    }

    /// The first entry of a host's list whose path matches; `limit` if there is none before it.
    @inline(__always) private func firstMatch(from first: Int32, before limit: Int32, _ fits: (Entry) -> Bool) -> Int32
    {
        var index = first
        while index < limit {
            let entry = entries[Int(truncatingIfNeeded: index)]
            if entry.pathCount == 0 || fits(entry) { return index }
            index = entry.next
        }
        return limit
    }

    /// The host of an authority, without its port and trailing dot.
    static func name(_ bytes: Span<UInt8>, _ authority: Range<Int>) -> Range<Int> {
        // The colons of an IPv6 address stand in brackets.
        let isBracketed = !authority.isEmpty && bytes[authority.lowerBound] == UInt8(ascii: "[")
        let delimiter = isBracketed ? UInt8(ascii: "]") : UInt8(ascii: ":")
        var end = Bytes.find(delimiter, bytes, authority) ?? authority.upperBound
        if isBracketed, end < authority.upperBound { end += 1 }
        if end > authority.lowerBound, bytes[end - 1] == UInt8(ascii: ".") { end -= 1 }
        return authority.lowerBound..<end
    }

    private func hasHost(_ entry: Entry, _ bytes: Span<UInt8>, _ host: Range<Int>) -> Bool {
        let count = Int(truncatingIfNeeded: entry.hostCount)
        guard host.count == count else { return false }
        let start = Int(truncatingIfNeeded: entry.start)
        return Bytes.equal(bytes, host, lowercase: text.span.extracting(start..<start +| count))
    }

    private func fitsPath(
        _ bytes: Span<UInt8>, _ path: Range<Int>, _ entry: Entry, isNormal: Bool, ignoresCase: Bool = false
    ) -> Bool {
        let from = Int(truncatingIfNeeded: entry.start &+ entry.hostCount &+ (isNormal ? entry.pathCount : 0))
        let count = Int(truncatingIfNeeded: isNormal ? entry.normalPathCount : entry.pathCount)
        // An absolute target may have no path, or only a query: that is the root (RFC 9110, 4.2.3).
        if path.isEmpty || bytes[path.lowerBound] == UInt8(ascii: "?") {
            return count == 1 && text[from] == UInt8(ascii: "/")
        }
        guard path.count >= count else { return false }
        for offset in 0..<count where bytes[path.lowerBound &+ offset] != text[from &+ offset] {
            guard ignoresCase,
                Bytes.lowercased(bytes[path.lowerBound &+ offset]) == Bytes.lowercased(text[from &+ offset])
            else { return false }
        }
        if path.count == count || entry.fit == .beginning { return true }
        let next = bytes[path.lowerBound &+ count]
        if next == UInt8(ascii: "?") { return true }
        return entry.fit == .segments && (next == UInt8(ascii: "/") || text[from &+ count - 1] == UInt8(ascii: "/"))
    }
}

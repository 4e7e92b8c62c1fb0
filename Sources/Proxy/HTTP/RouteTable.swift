// RouteTable: selects the backend for a request by host and path, or for a TLS connection by its server name (SNI).
// Pure; lookups don't allocate.
//
// A frontend's routes are evaluated in order, and the first match wins. Hosts are compared without case, port and
// trailing dot (RFC 9110, 4.2.3). Paths are compared byte by byte and by whole segments: `/v1` matches `/v1`, `/v1/…`
// and `/v1?…`, but not `/v10`. Nothing is decoded, because routes select servers and don't control access.

/// Sends matching requests to another backend than the frontend's default.
public struct RouteRule: Sendable, Equatable {
    /// In lower case, without a port. `*.example.com` stands for every name below `example.com`. nil: any, or none.
    public var host: String?
    /// Begins with `/`. nil: any.
    public var path: String?
    /// An index into `ProxySettings.backends`.
    public var backend: Int

    public init(host: String? = nil, path: String? = nil, backend: Int) {
        self.host = host
        self.path = path
        self.backend = backend
    }
}

/// The rules of all frontends, laid out flat.
struct RouteTable {
    private struct Entry: BitwiseCopyable {
        /// The offset of the host in `text`; the path follows it. A `hostCount` of -1 matches any host.
        var start: Int32
        var hostCount: Int32
        /// The host is a wildcard's suffix, including its leading dot.
        var isSuffix: Bool
        /// 0: any path.
        var pathCount: Int32
        var backend: Int32
    }

    private var entries: ContiguousArray<Entry> = []
    private var text: ContiguousArray<UInt8> = []

    var count: Int { entries.count }

    /// - Parameter backend: a slot.
    mutating func append(_ rule: RouteRule, backend: Int) {
        let start = text.count
        var host = rule.host?.utf8[...]
        let isSuffix = host?.first == UInt8(ascii: "*")
        if isSuffix { host = host?.dropFirst() }
        let path = (rule.path ?? "").utf8
        text.append(contentsOf: host ?? ""[...].utf8)
        text.append(contentsOf: path)
        entries.append(
            Entry(
                start: Int32(clamping: start), hostCount: host.map { Int32(clamping: $0.count) } ?? -1,
                isSuffix: isSuffix, pathCount: Int32(clamping: path.count), backend: Int32(clamping: backend)))
    }

    /// The backend of the first matching route among `rules`; nil if none matches.
    /// - Parameters:
    ///   - bytes: the request's head, with which `head` was parsed.
    ///   - rules: indexes into the table.
    func backend(_ bytes: Span<UInt8>, _ head: RequestHead, of rules: Range<Int>) -> Int32? {
        // RFC 9112, 3.2.2: an absolute target's authority is what counts.
        let host = Self.name(bytes, head.authority.isEmpty ? head.host : head.authority)
        for index in rules {
            let entry = entries[index]
            guard entry.hostCount < 0 || fitsHost(bytes, host, entry) else { continue }
            if entry.pathCount == 0 || fitsPath(bytes, head.path, entry) { return entry.backend }
        }
        return nil
    }

    /// The backend of the first route that matches a TLS connection's server name.
    /// - Parameter host: in lower case.
    func backend(forHost host: Span<UInt8>, of rules: Range<Int>) -> Int32? {
        for index in rules where entries[index].hostCount < 0 || fitsHost(host, 0..<host.count, entries[index]) {
            return entries[index].backend
        }
        return nil
    }

    /// The host of an authority, without its port and trailing dot.
    static func name(_ bytes: Span<UInt8>, _ authority: Range<Int>) -> Range<Int> {
        var end = authority.lowerBound
        // The colons of an IPv6 address stand in brackets.
        let isBracketed = end < authority.upperBound && bytes[end] == UInt8(ascii: "[")
        let delimiter = isBracketed ? UInt8(ascii: "]") : UInt8(ascii: ":")
        while end < authority.upperBound, bytes[end] != delimiter { end += 1 }
        if isBracketed, end < authority.upperBound { end += 1 }
        if end > authority.lowerBound, bytes[end - 1] == UInt8(ascii: ".") { end -= 1 }
        return authority.lowerBound..<end
    }

    private func fitsHost(_ bytes: Span<UInt8>, _ host: Range<Int>, _ entry: Entry) -> Bool {
        let count = Int(truncatingIfNeeded: entry.hostCount)
        guard entry.isSuffix ? host.count > count : host.count == count else { return false }
        let (from, start) = (host.upperBound &- count, Int(truncatingIfNeeded: entry.start))
        for offset in 0..<count where Bytes.lowercased(bytes[from &+ offset]) != text[start &+ offset] { return false }
        return true
    }

    private func fitsPath(_ bytes: Span<UInt8>, _ path: Range<Int>, _ entry: Entry) -> Bool {
        let from = Int(truncatingIfNeeded: entry.start &+ max(entry.hostCount, 0))
        let count = Int(truncatingIfNeeded: entry.pathCount)
        // An absolute target may have no path, or only a query: that is the root (RFC 9110, 4.2.3).
        if path.isEmpty || bytes[path.lowerBound] == UInt8(ascii: "?") {
            return count == 1 && text[from] == UInt8(ascii: "/")
        }
        guard path.count >= count else { return false }
        for offset in 0..<count where bytes[path.lowerBound &+ offset] != text[from &+ offset] { return false }
        if path.count == count || text[from &+ count - 1] == UInt8(ascii: "/") { return true }
        let next = bytes[path.lowerBound &+ count]
        return next == UInt8(ascii: "/") || next == UInt8(ascii: "?")
    }
}

// IncomingBytes: a receive buffer that is parsed once from front to back, however the data is split into reads. Used by
// health checks and for HTTP responses.
//
// Reading incomplete data returns nil, and the next attempt scans only new bytes, so the cost is linear in the input.

public struct IncomingBytes: Sendable {
    private var bytes: [UInt8] = []
    /// The offset of the first unread byte.
    private var start = 0
    /// There is no line end between `start` and this offset.
    private var searched = 0

    public init() {}

    /// The unread bytes.
    public var rest: ArraySlice<UInt8> { bytes.dropFirst(start) }

    public mutating func append(_ more: some Collection<UInt8>) {
        if start > bytes.count / 2 {
            bytes.removeFirst(start)
            (start, searched) = (0, searched -| start)
        }
        bytes.append(contentsOf: more)
    }

    /// Consumes `count` bytes; nil until all have arrived.
    public mutating func take(_ count: Int) -> ArraySlice<UInt8>? {
        let part = rest.prefix(max(0, count))
        guard part.count == count else { return nil }
        defer {
            start = start +| count
            searched = max(searched, start)
        }
        return part
    }

    /// Consumes all unread bytes.
    public mutating func takeAll() -> ArraySlice<UInt8> { take(rest.count) ?? [] }

    /// Consumes the next line and returns it without its LF or CR LF; nil until the line is complete.
    public mutating func line() -> ArraySlice<UInt8>? {
        guard let end = Bytes.find(Bytes.lf, bytes.span, searched..<bytes.count) else {
            searched = bytes.count
            return nil
        }
        defer { (start, searched) = (end + 1, end + 1) }
        let line = bytes.prefix(upTo: end).dropFirst(start)
        return line.last == Bytes.cr ? line.dropLast() : line
    }
}

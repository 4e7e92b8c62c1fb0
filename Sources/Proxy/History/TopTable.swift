// TopTable: counts one worker's requests by client, path, host and user agent, in fixed memory. It allocates only at
// start.
//
// Each dimension is a set-associative table. In a full set, a new value replaces the one with the lowest rank and
// inherits that rank (space saving: Metwally et al., 2005), so a busy value always gets in and stays. Its counts start
// at zero, so no value is charged with another's requests.

/// The requests of one value in each of the last minutes.
struct TopCounts: BitwiseCopyable {
    private struct Minute: BitwiseCopyable {
        var totalMs: UInt64 = 0
        var minute: UInt32 = 0
        var requests: UInt32 = 0
        var failed: UInt32 = 0
        var maxMs: UInt32 = 0
    }

    /// The value in the dimension `client`. The other dimensions have a text.
    let client: SocketAddress?
    private var minutes = InlineArray<5, Minute>(repeating: Minute())

    init(client: SocketAddress?) { self.client = client }

    @inline(__always) mutating func count(_ record: LogRecord, weight: UInt32, minute: UInt32) {
        let index = Int(minute) % minutes.count
        let ms = UInt32(clamping: record.totalMs)
        if minutes[index].minute != minute { minutes[index] = Minute(minute: minute) }
        minutes[index].requests &+= weight
        if record.isFailed { minutes[index].failed &+= weight }
        minutes[index].totalMs &+= UInt64(ms) &* UInt64(weight)
        minutes[index].maxMs = max(minutes[index].maxMs, ms)
    }

    func add(to entry: inout TopEntry, nowMs: UInt64) {
        for index in minutes.indices where Int(minutes[index].minute) + TopList.minutes > nowMs / 60_000 {
            entry.requests += Int(minutes[index].requests)
            entry.failed += Int(minutes[index].failed)
            entry.totalMs += Int(minutes[index].totalMs)
            entry.maxMs = max(entry.maxMs, Int(minutes[index].maxMs))
        }
    }
}

struct TopTable {
    private struct Tag: BitwiseCopyable {
        /// 0: the cell is unused.
        var key: UInt32 = 0
        var rank: UInt32 = 0
        /// When the value was last counted.
        var minute: UInt32 = 0

        /// The rank halves every minute, and is 0 once all counts have expired.
        @inline(__always) func rank(at now: UInt32) -> UInt32 {
            key == 0 || now &- minute >= TopList.minutes ? 0 : max(1, rank &>> (now &- minute))
        }
    }

    static let textBytesMax = 160
    private static let ways = 16
    private static let sets = 28
    /// The cell after those of the four dimensions counts all requests.
    private static var totalCell: Int { 4 * sets * ways }
    static var cellCount: Int { totalCell + 1 }

    private let cells: SharedCells<TopCounts>
    private var tags = ContiguousArray(repeating: Tag(), count: totalCell)

    init(_ cells: SharedCells<TopCounts>) {
        self.cells = cells
        cells.write(Self.totalCell, TopCounts(client: nil))
    }

    var bytes: Int { cells.bytes + tags.count * MemoryLayout<Tag>.stride }

    @inline(__always) private static func firstCell(_ dimension: TopDimension) -> Int {
        switch dimension {
        case .client: 0
        case .path: sets * ways
        case .host: 2 * sets * ways
        case .agent: 3 * sets * ways
        }
    }

    mutating func count(_ record: LogRecord, _ text: Span<UInt8>, _ keys: HistoryKeys, weight: UInt32, minute: UInt32) {
        count(.client, keys.client, record, text, weight: weight, minute: minute)
        count(.path, PathIDs.hash(text, record.path, seed: keys.host), record, text, weight: weight, minute: minute)
        count(.host, keys.host, record, text, weight: weight, minute: minute)
        count(.agent, keys.agent, record, text, weight: weight, minute: minute)
        cells.update(Self.totalCell) { $0.count(record, weight: weight, minute: minute) }
    }

    @inline(__always) private mutating func count(
        _ dimension: TopDimension, _ hash: UInt64, _ record: LogRecord, _ text: Span<UInt8>, weight: UInt32,
        minute: UInt32
    ) {
        let key = max(1, UInt32(truncatingIfNeeded: hash >> 32))
        let cell = cell(for: key, from: Self.firstCell(dimension) + Int(key) % Self.sets * Self.ways, minute: minute)
        if tags[cell].key != key {
            switch dimension {
            case .client: cells.write(cell, TopCounts(client: record.client))
            case .path: cells.write(cell, text, record.host, record.path) { $0 = TopCounts(client: nil) }
            case .host: cells.write(cell, text, record.host, 0..<0) { $0 = TopCounts(client: nil) }
            case .agent: cells.write(cell, text, record.agent, 0..<0) { $0 = TopCounts(client: nil) }
            }
        }
        tags[cell] = Tag(key: key, rank: tags[cell].rank(at: minute) &+ weight, minute: minute)
        cells.update(cell) { $0.count(record, weight: weight, minute: minute) }
    }

    /// The key's cell in the set that begins at `first`, or else the one with the lowest rank.
    private mutating func cell(for key: UInt32, from first: Int, minute: UInt32) -> Int {
        for cell in first..<first + Self.ways where tags[cell].key == key { return cell }
        var lowest = first
        var lowestRank = UInt32.max
        for cell in first..<first + Self.ways where tags[cell].rank(at: minute) < lowestRank {
            lowest = cell
            lowestRank = tags[cell].rank(at: minute)
        }
        return lowest
    }

    /// Adds up the tables of all workers. Any thread may call this.
    static func list(_ dimension: TopDimension, of stores: [HistoryStore], nowMs: UInt64) -> TopList {
        var entries: [String: TopEntry] = [:]
        var all = TopEntry(value: "")
        for store in stores {
            for cell in firstCell(dimension)..<firstCell(dimension) + sets * ways {
                guard let (counts, text) = store.top.read(cell) else { continue }
                let name = dimension == .host ? text.map(Bytes.lowercased) : text
                var value = counts.client?.host ?? String(decoding: name, as: UTF8.self)
                if dimension == .path { value = PathSecrets.shortened(PathIDs.folded(value)) }
                counts.add(to: &entries[value, default: TopEntry(value: value)], nowMs: nowMs)
            }
            store.top.read(totalCell)?.value.add(to: &all, nowMs: nowMs)
        }
        var list = TopList()
        list.entries = entries.values.filter { $0.requests > 0 }.sorted {
            ($1.requests, $0.value) < ($0.requests, $1.value)
        }
        list.total = max(all.requests, list.entries.reduce(0) { $0 + $1.requests })
        return list
    }
}

// PasswordTurns: a fair queue for password checks, each of which takes tens of milliseconds. Pure.
//
// Start-time fair queueing (Goyal et al., 1996). Each check gets a virtual time: one turn after the same client's
// previous check for the same user, and an eighth of a turn after that client's previous check for any user. The
// earliest runs next. So a client that guesses passwords delays only itself, and other clients wait a few turns at
// most.

struct PasswordTurns<Question> {
    private struct Entry {
        let question: Question
        let time: UInt64
        let asker: Asker
    }

    private struct Asker: Hashable {
        let source: UInt64
        /// nil: all users of this source.
        let user: [UInt8]?
    }

    /// The capacity of the queue.
    static var waitingMax: Int { 64 }
    private static var turn: UInt64 { 8 }
    private static var knownMax: Int { 1_024 }

    /// In order of arrival.
    private var entries: [Entry] = []
    /// The virtual time of the last dequeued check.
    private var now: UInt64 = 0
    /// Each asker's latest virtual time. Entries in the past may be removed.
    private var last: [Asker: UInt64] = [:]

    /// - Returns: the check that is evicted if the queue is full, which may be the new one.
    mutating func add(_ question: Question, source: UInt64, user: [UInt8]) -> Question? {
        if last.count > Self.knownMax { last = last.filter { $0.value > now } }
        let asker = Asker(source: source, user: user)
        let time = max(advance(asker, by: Self.turn), advance(Asker(source: source, user: nil), by: 1))
        entries.append(Entry(question: question, time: time, asker: asker))
        guard entries.count > Self.waitingMax else { return nil }
        var latest = 0
        for index in entries.indices where entries[index].time >= entries[latest].time { latest = index }
        let entry = entries.remove(at: latest)
        // An evicted check isn't charged to its client.
        last[entry.asker] = last[entry.asker].map { $0 -| Self.turn }
        let source = Asker(source: entry.asker.source, user: nil)
        last[source] = last[source].map { $0 -| 1 }
        return entry.question
    }

    private mutating func advance(_ asker: Asker, by step: UInt64) -> UInt64 {
        let time = max(now, last[asker] ?? 0) +| step
        last[asker] = time
        return time
    }

    mutating func next() -> Question? {
        guard var first = entries.indices.first else {
            self = PasswordTurns()
            return nil
        }
        for index in entries.indices where entries[index].time < entries[first].time { first = index }
        let entry = entries.remove(at: first)
        now = max(now, entry.time)
        return entry.question
    }
}

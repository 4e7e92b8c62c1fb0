// PasswordTurns: a fair queue for password checks, each of which takes tens of milliseconds. Pure.
//
// Start-time fair queueing (Goyal et al., 1996). Each check gets a virtual time: one turn after the same client's
// previous check for the same user, and an eighth of a turn after that client's previous check for any user. The
// earliest runs next. So a client that guesses passwords delays only itself, and other clients wait a few turns at
// most.

struct PasswordTurns<Question> {
    private struct Place {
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
    private var places: [Place] = []
    /// The virtual time of the last dequeued check.
    private var now: UInt64 = 0
    /// Each asker's latest virtual time. Entries in the past may be removed.
    private var last: [Asker: UInt64] = [:]

    /// - Returns: the check that is evicted if the queue is full, which may be the new one.
    mutating func add(_ question: Question, source: UInt64, user: [UInt8]) -> Question? {
        if last.count > Self.knownMax { last = last.filter { $0.value > now } }
        let asker = Asker(source: source, user: user)
        let time = max(advance(asker, by: Self.turn), advance(Asker(source: source, user: nil), by: 1))
        places.append(Place(question: question, time: time, asker: asker))
        guard places.count > Self.waitingMax else { return nil }
        var latest = 0
        for index in places.indices where places[index].time >= places[latest].time { latest = index }
        let place = places.remove(at: latest)
        // An evicted check isn't charged to its client.
        last[place.asker] = last[place.asker].map { $0 -| Self.turn }
        let source = Asker(source: place.asker.source, user: nil)
        last[source] = last[source].map { $0 -| 1 }
        return place.question
    }

    private mutating func advance(_ asker: Asker, by step: UInt64) -> UInt64 {
        let time = max(now, last[asker] ?? 0) +| step
        last[asker] = time
        return time
    }

    mutating func next() -> Question? {
        guard var first = places.indices.first else {
            self = PasswordTurns()
            return nil
        }
        for index in places.indices where places[index].time < places[first].time { first = index }
        let place = places.remove(at: first)
        now = max(now, place.time)
        return place.question
    }
}

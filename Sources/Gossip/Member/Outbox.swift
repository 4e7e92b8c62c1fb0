// Outbox: a member's queue of effects, and the messages that wait for a disk write. Pure.
//
// Each write has a ticket number. A message that depends on a write is held until storage reports `persisted` for that
// ticket, so the runtime never has to order disk and network operations.

struct Outbox: Sendable {
    private var effects: [Effect] = []
    private var readIndex = 0
    private var lastTicket: UInt64 = 0
    private var durableTicket: UInt64 = 0
    private var withheld: [(ticket: UInt64, message: Message, to: MemberID)] = []

    mutating func append(_ effect: Effect) { effects.append(effect) }

    /// The next effect to carry out; nil when there is none.
    mutating func next() -> Effect? {
        guard readIndex < effects.count else {
            effects.removeAll(keepingCapacity: true)
            readIndex = 0
            return nil
        }
        defer { readIndex += 1 }
        return effects[readIndex]
    }

    /// Requests durable writes, and returns the ticket that `persisted` will report.
    mutating func persist(_ operations: [StorageOperation]) -> UInt64 {
        lastTicket += 1
        append(.persist(operations, ticket: lastTicket))
        return lastTicket
    }

    func isDurable(_ ticket: UInt64) -> Bool { durableTicket >= ticket }

    /// Sends a message once a write is durable. It replaces any message that is already waiting for the same member.
    mutating func send(_ message: Message, to member: MemberID, after ticket: UInt64) {
        if isDurable(ticket) { return append(.send(message, to: member)) }
        withheld.removeAll { $0.to == member }
        withheld.append((ticket, message, member))
    }

    /// Marks all writes up to this ticket as durable, and releases the messages that waited for them.
    mutating func persisted(ticket: UInt64) {
        durableTicket = max(durableTicket, ticket)
        while let first = withheld.first, first.ticket <= ticket {
            withheld.removeFirst()
            append(.send(first.message, to: first.to))
        }
    }

    /// Drops the held messages, because their writes may never become durable.
    mutating func storageFailed() { withheld = [] }
}

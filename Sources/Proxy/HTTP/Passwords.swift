// Passwords: checks users' passwords (RFC 7617) against their hashes. A good hash takes tens of milliseconds, so a separate thread
// computes it, from a fair queue (`PasswordTurns`), and the workers cache the results.

import Glibc
import Synchronization

/// The users who may pass a rule.
public struct UserList: Sendable, Equatable {
    /// The realm of the 401 response.
    public var realm: String
    /// By user, in the forms of `PasswordHash`.
    public let hashes: [String: String]
    /// Identifies the users and their hashes, so that workers needn't read a long list to compare it.
    let fingerprint: UInt64

    public init(realm: String, hashes: [String: String]) {
        (self.realm, self.hashes) = (realm, hashes)
        fingerprint = hashes.reduce(0) { sum, user in
            var hash = StableHash()
            for byte in [user.key.utf8, ":".utf8, user.value.utf8].joined() { hash.combine(byte) }
            return sum &+ hash.value
        }
    }

    public var isEmpty: Bool { hashes.isEmpty }
    public var names: [String] { hashes.keys.sorted() }

    public static func == (left: UserList, right: UserList) -> Bool {
        (left.realm, left.fingerprint) == (right.realm, right.fingerprint)
    }

    /// - Parameter credentials: what follows `Basic`.
    public func admits(_ credentials: [UInt8]) -> Bool {
        guard let plain = Base64.decode(String(decoding: credentials, as: UTF8.self)),
            let colon = plain.firstIndex(of: Bytes.colon), !plain.contains(0)
        else { return false }
        let user = plain.prefix(upTo: colon)
        // Swift treats equivalent Unicode spellings as equal, but to servers they are different users.
        let known = hashes.index(forKey: String(decoding: user, as: UTF8.self)).map { hashes[$0] }
        let isKnown = known.map { $0.key.utf8.elementsEqual(user) } ?? false
        // An unknown user costs a hash too, so the response time doesn't reveal which users exist.
        let hash = known?.value ?? hashes.values.first ?? ""
        return PasswordHash(hash)?.matches(Array(plain.suffix(from: colon + 1))) == true && isKnown
    }
}

/// The cache key of credentials: a keyed hash, which is unpredictable and doesn't reveal the password.
struct CredentialsKey: BitwiseCopyable, Equatable, Sendable {
    var first: UInt64
    var second: UInt64
}

enum PasswordOutcome: Sendable {
    case right, wrong
    /// The check was dropped, because the queue was full.
    case late
}

/// A worker's request to check a password.
struct PasswordQuestion: Sendable {
    let users: UserList
    let credentials: [UInt8]
    /// The client's address, or its network.
    let source: UInt64
    let answer: @Sendable (PasswordOutcome) -> Void

    /// The user name in the credentials.
    fileprivate var user: [UInt8] {
        Array((Base64.decode(String(decoding: credentials, as: UTF8.self)) ?? []).prefix { $0 != Bytes.colon })
    }
}

final class Passwords: Sendable {
    private struct Shared {
        var turns = PasswordTurns<PasswordQuestion>()
        var isRunning = false
    }

    private let shared = Mutex(Shared())

    /// Queues a check; false if the thread can't be started. The thread ends when the queue is empty.
    func ask(_ question: PasswordQuestion) -> Bool {
        let user = question.user
        let (mustStart, late) = shared.withLock { shared in
            let late = shared.turns.add(question, source: question.source, user: user)
            defer { shared.isRunning = true }
            return (!shared.isRunning, late)
        }
        late?.answer(.late)
        guard mustStart else { return true }
        do {
            _ = try BackgroundThread(name: "passwords") { [self] in run() }
            return true
        } catch {
            shared.withLock { $0 = Shared() }
            return false
        }
    }

    private func run() {
        while true {
            let question = shared.withLock { shared -> PasswordQuestion? in
                let next = shared.turns.next()
                if next == nil { shared.isRunning = false }
                return next
            }
            guard let question else { return }
            question.answer(question.users.admits(question.credentials) ? .right : .wrong)
        }
    }
}

/// A worker's cache of checked credentials. Pure.
struct PasswordMemory {
    private struct Entry {
        var key = CredentialsKey(first: 0, second: 0)
        var outcome = PasswordOutcome.wrong
        var untilMs: UInt64 = 0
    }

    /// How long the results for right and wrong passwords are cached.
    private static let rightMs: UInt64 = 300_000
    private static let wrongMs: UInt64 = 10_000

    private var entries = ContiguousArray(repeating: Entry(), count: 1_024)

    /// Several credentials may share a slot, which keeps the latest.
    private func slot(of key: CredentialsKey) -> Int {
        Int(truncatingIfNeeded: key.first % UInt64(truncatingIfNeeded: entries.count))
    }

    /// nil on a cache miss.
    func outcome(_ key: CredentialsKey, nowMs: UInt64) -> PasswordOutcome? {
        let entry = entries[slot(of: key)]
        return entry.key == key && nowMs < entry.untilMs ? entry.outcome : nil
    }

    mutating func record(_ key: CredentialsKey, _ outcome: PasswordOutcome, nowMs: UInt64) {
        let forMs: UInt64 =
            switch outcome {
            case .right: Self.rightMs
            case .wrong: Self.wrongMs
            // Long enough for the waiting request; the next request queues a new check.
            case .late: 1
            }
        entries[slot(of: key)] = Entry(key: key, outcome: outcome, untilMs: nowMs +| forMs)
    }
}

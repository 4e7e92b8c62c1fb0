// Passwords: whether users' passwords are right (RFC 7617), by their hashes. A good hash takes a processor for tens of milliseconds, so a
// thread of its own computes it, in turns that are fair (`PasswordTurns`), and workers remember the answers.

import CLinux
import Glibc
import Synchronization

/// Who may pass a rule.
public struct UserList: Sendable, Equatable {
    /// What clients are asked for.
    public var realm: String
    /// As in crypt(5), or as `htpasswd` makes them (`ApachePassword`), by user.
    public var hashes: [String: String]

    public init(realm: String, hashes: [String: String]) {
        self.realm = realm
        self.hashes = hashes
    }

    /// Whether this machine can check such a hash, and within a second or two: a hash says itself how long it takes.
    public static func isKnown(_ hash: String) -> Bool {
        let cost = hash.split(separator: "$").dropFirst().first ?? ""
        if hash.hasPrefix("$2"), Int(cost) ?? .max > 15 { return false }
        if cost.hasPrefix("rounds="), Int(cost.dropFirst(7)) ?? .max > 5_000_000 { return false }
        return ApachePassword(hash) != nil || clinux_password_matches("", hash) >= 0
    }

    /// - Parameter credentials: what follows `Basic`.
    public func admits(_ credentials: [UInt8]) -> Bool {
        guard let plain = Base64.decode(String(decoding: credentials, as: UTF8.self)),
            let colon = plain.firstIndex(of: Bytes.colon), !plain.contains(0)
        else { return false }
        let user = plain.prefix(upTo: colon)
        // Swift takes two spellings of a letter for one; to servers they are two users.
        let known = hashes.index(forKey: String(decoding: user, as: UTF8.self)).map { hashes[$0] }
        let isKnown = known.map { $0.key.utf8.elementsEqual(user) } ?? false
        // Somebody who doesn't exist takes as long.
        let hash = known?.value ?? hashes.values.first ?? ""
        let password = Array(plain.suffix(from: colon + 1))
        let isRight =
            ApachePassword(hash)?.fits(password)
            ?? (clinux_password_matches(String(decoding: password, as: UTF8.self), hash) == 1)
        return isRight && isKnown
    }
}

/// Users with a number that other lists don't have.
struct KnownUsers: Sendable {
    let users: UserList
    let number: UInt64

    init(_ users: UserList) {
        self.users = users
        var hash = StableHash()
        for (user, password) in users.hashes.sorted(by: { $0.key < $1.key }) {
            for byte in "\(user):\(password)\n".utf8 { hash.take(byte) }
        }
        number = hash.value
    }
}

/// Credentials as a worker remembers them: nobody can foretell it, or tell a password from it.
struct CredentialsKey: BitwiseCopyable, Equatable, Sendable {
    var first: UInt64
    var second: UInt64
}

/// What became of a question.
enum PasswordOutcome: Sendable {
    case right, wrong
    /// Others had to be asked about first, and it was one too many.
    case late
}

/// A worker's question.
struct PasswordQuestion: Sendable {
    let users: UserList
    let credentials: [UInt8]
    /// The client's address, or its network.
    let source: UInt64
    let answer: @Sendable (PasswordOutcome) -> Void

    /// Who it says it is.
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

    /// Has an answer made; false when it would be one too many. The thread lives as long as there is something to do.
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

/// What a worker remembers of credentials. Pure.
struct PasswordMemory {
    private struct Entry {
        var key = CredentialsKey(first: 0, second: 0)
        var outcome = PasswordOutcome.wrong
        var untilMs: UInt64 = 0
    }

    /// A right password is asked for again after so long, in milliseconds, and a wrong one.
    private static let rightMs: UInt64 = 300_000
    private static let wrongMs: UInt64 = 10_000

    private var entries = ContiguousArray(repeating: Entry(), count: 1_024)

    /// Several credentials share a place; the last ones are remembered.
    private func place(of key: CredentialsKey) -> Int {
        Int(truncatingIfNeeded: key.first % UInt64(truncatingIfNeeded: entries.count))
    }

    /// nil: it isn't known.
    func outcome(_ key: CredentialsKey, nowMs: UInt64) -> PasswordOutcome? {
        let entry = entries[place(of: key)]
        return entry.key == key && nowMs < entry.untilMs ? entry.outcome : nil
    }

    mutating func note(_ key: CredentialsKey, _ outcome: PasswordOutcome, nowMs: UInt64) {
        let forMs: UInt64 =
            switch outcome {
            case .right: Self.rightMs
            case .wrong: Self.wrongMs
            // For the request that has waited; the next one asks anew.
            case .late: 1
            }
        entries[place(of: key)] = Entry(key: key, outcome: outcome, untilMs: nowMs +| forMs)
    }
}

// NameWatch: resolves host names periodically on background threads, and signals its owner when a result changes.
//
// A DNS response never removes a server at once. After a failed lookup the previous addresses stay. An address that is
// missing from a response stays for a while, because many name servers return a different subset of a long list each
// time.

import Glibc
import Proxy
import NodeBase

/// The addresses that a name resolves to.
struct NameAnswer: Sendable, Equatable {
    /// The addresses in the last response.
    var latest: [SocketAddress] = []
    /// The addresses in any recent response.
    var recent: [SocketAddress] = []
    /// The SRV weights and priorities of `recent`.
    var shares: [SocketAddress: ServerShare] = [:]
    /// Why the last lookup failed; nil if it succeeded.
    var problem: String?
    /// Why the last response may be incomplete.
    var warning: String?
}

/// Merges the successive lookup results for one name. Pure.
struct NameMemory {
    /// An address is dropped after it has been missing from responses for this long.
    static let goneAfterMs: UInt64 = 30_000

    private(set) var answer: NameAnswer
    private var namedMs: [SocketAddress: UInt64]

    /// - Parameter answer: the initial result.
    init(_ answer: NameAnswer = NameAnswer(), nowMs: UInt64 = 0) {
        self.answer = answer
        namedMs = Dictionary(answer.recent.map { ($0, nowMs) }) { first, _ in first }
    }

    mutating func record(_ found: Result<FoundServers, LookupProblem>, nowMs: UInt64) {
        switch found {
        case .failure(let problem): answer.problem = problem.description
        case .success(let found):
            for address in found.addresses { namedMs[address] = nowMs }
            namedMs = namedMs.filter { nowMs - $0.value < Self.goneAfterMs }
            let late = answer.recent.filter { !found.addresses.contains($0) && namedMs[$0] != nil }
            let shares = answer.shares.filter { late.contains($0.key) }.merging(found.shares) { $1 }
            answer = NameAnswer(
                latest: found.addresses, recent: found.addresses + late, shares: shares, warning: found.warning)
        }
    }
}

final class NameWatch: Sendable {
    private struct Shared {
        var plan = LookupPlan()
        var resolvers: [SocketAddress] = []
        var memories: [HostName: NameMemory] = [:]
        var isNew = false
        var hasThread = false
    }

    /// Readable when `take` has something.
    var descriptor: Int32 { shared.descriptor }
    private let wake: SignaledState<Void>
    private let shared: SignaledState<Shared>

    init() throws(SystemError) {
        shared = try SignaledState(Shared())
        wake = try SignaledState(())
    }

    /// Replaces the set of watched names. The scheduler thread starts with the first name, and never exits.
    /// - Parameters:
    ///   - resolvers: as in `NameLookup`.
    ///   - known: results of an earlier watch, used for names that this one hasn't resolved yet.
    func watch(
        _ names: Set<HostName>, asking resolvers: [SocketAddress] = [], known: [HostName: NameAnswer] = [:]
    ) throws(SystemError) {
        let needsThread = shared.withLock { shared in
            shared.plan.setNames(names, isAfresh: resolvers != shared.resolvers)
            shared.resolvers = resolvers
            shared.memories = shared.memories.filter { names.contains($0.key) }
            for (name, answer) in known where names.contains(name) && shared.memories[name] == nil {
                shared.memories[name] = NameMemory(answer, nowMs: Self.nowMs)
            }
            defer { shared.hasThread = shared.hasThread || !names.isEmpty }
            return !names.isEmpty && !shared.hasThread
        }
        wake.signal()
        guard needsThread else { return }
        do {
            _ = try BackgroundThread(name: "names") { [self] in run() }
        } catch {
            shared.withLock { $0.hasThread = false }
            throw error
        }
    }

    /// Returns all results if any of them changed since the last call.
    func take() -> [HostName: NameAnswer]? {
        shared.take { shared in
            defer { shared.isNew = false }
            return shared.isNew ? shared.memories.mapValues(\.answer) : nil
        }
    }

    private static var nowMs: UInt64 { System.bootNanoseconds() / 1_000_000 }

    /// The scheduler loop, which starts lookup threads when names are due.
    private func run() {
        while true {
            wake.drain()
            let nowMs = Self.nowMs
            let begins = shared.withLock { $0.plan.beginsThread(nowMs: nowMs) }
            if begins, (try? BackgroundThread(name: "lookup") { [self] in lookUp() }) == nil {
                shared.withLock { $0.plan.threadFailed() }
            }
            wake.wait(timeoutMs: Int32(clamping: shared.withLock { $0.plan.waitMs(nowMs: nowMs) }))
        }
    }

    private func lookUp() {
        while let name = shared.withLock({ $0.plan.begin(nowMs: Self.nowMs) }) {
            let lookup = NameLookup(resolvers: shared.withLock { $0.resolvers })
            let previous = shared.withLock { $0.memories[name]?.answer.latest ?? [] }
            Work.name.begin(name.description)
            let found = Result { () throws(LookupProblem) in try lookup.find(name, previous: previous) }
            Work.end()
            let isNew = shared.withLock { shared in
                guard shared.plan.end(name, nowMs: Self.nowMs) else { return false }
                let before = shared.memories[name]?.answer
                shared.memories[name, default: NameMemory()].record(found, nowMs: Self.nowMs)
                guard shared.memories[name]?.answer != before else { return false }
                shared.isNew = true
                return true
            }
            if isNew { shared.signal() }
        }
    }
}

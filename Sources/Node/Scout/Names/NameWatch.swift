// NameWatch: resolves host names periodically on background threads, and signals its owner when a result changes.

import Glibc
import NodeSupport
import Proxy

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
    func pollAnswers() -> [HostName: NameAnswer]? {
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
            let previous = shared.withLock { $0.memories[name]?.answer } ?? NameAnswer()
            Work.name.begin(name.description)
            let found = Result { () throws(LookupError) in
                try lookup.find(name, previous: previous.latest, inUse: previous.recent)
            }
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

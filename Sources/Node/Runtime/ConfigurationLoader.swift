// ConfigurationLoader: what takes long when the configuration changes, on a thread of its own: reading files, making ready what is told
// to the data plane, and telling in words what is wrong or new. Neither a slow disk nor a large site may keep the control thread,
// which owns this, from its heartbeats.
//
//   read ───────────▶ refused                     nothing changes
//          └────────▶ read ──▶ describe ──▶ described
//   certificates ───▶ certificates, refusedCertificates
//
// One of them at a time; what else there is to do waits in `Reloading`. Only what comes from here changes the configuration in use, so
// each begins with what the one before has left.

import Glibc
import Proxy
import Synchronization
import NodeBase
import NodeConfiguration

final class ConfigurationLoader: Sendable {
    enum Outcome: Sendable {
        /// The file as it is, and what this process makes of it.
        case read(Configuration, PreparedConfiguration)
        /// The configuration in use with other certificates, and what an event says of them.
        case certificates(PreparedConfiguration, news: String)
        /// Those that are there are in use.
        case sameCertificates
        case refusedCertificates(String)
        /// What is wrong with the file, as much of it as an event holds.
        case refused(String)
        /// The proposed configuration for the canary with this session id.
        case candidate(UInt64, Result<CanaryControl.Candidate, ChangeProblem>)
        /// What the file that was taken over has changed.
        case described(String)
    }

    /// Readable when `take` has something.
    let descriptor: Int32
    private let state = Mutex(State())

    private struct State {
        var isBusy = false
        var outcome: Outcome?
    }

    init() throws(SystemError) { descriptor = try System.eventDescriptor() }

    deinit { System.close(descriptor) }

    /// From the beginning of some work until its outcome is taken.
    var isBusy: Bool { state.withLock { $0.isBusy } }

    /// Reads the file of the configuration in use anew.
    /// - Parameter connectionsMax: what `limits.connections` can grow to.
    func read(_ used: Configuration, connectionsMax: Int, workers: Int) throws(SystemError) {
        try run {
            switch NodeFile(used).load() {
            case .success(let fresh):
                if let objection = used.objection(toFilesOf: fresh) { return .refused(objection) }
                let after = used.after(fresh, connectionsMax: connectionsMax)
                return .read(fresh, PreparedConfiguration(after, workers: workers))
            case .failure(let problems): return .refused(Self.text(problems))
            }
        }
    }

    func prepareCandidate(_ session: UInt64, _ make: @escaping @Sendable () throws -> CanaryControl.Candidate)
        throws(SystemError)
    {
        try run { .candidate(session, Result(catching: make).mapError { ChangeProblem(description: "\($0)") }) }
    }

    /// Reads the certificates anew that the configuration in use names.
    /// - Parameter ownersDigest: of the configuration that the VIP's owner uses; nil: this is that node.
    func readCertificates(_ used: Configuration, ownersDigest: UInt64?, workers: Int) throws(SystemError) {
        try run {
            var reader = ConfigurationReader(file: used.file) { Environment.variable($0) }
            switch reader.read(used.source.text) {
            case .success(let fresh):
                var after = used
                after.takeCertificates(of: fresh)
                // A node that stands by is asked for nothing, and may serve all of them in a moment. The owner knows what is asked for.
                let isOwners = ownersDigest.map { UInt64(fresh.digest, radix: 16) == $0 } ?? false
                let asked = Configuration.askedNames.lately
                let standing = asked.isEmpty ? used.servedCertificates.flatMap(\.names) : asked
                after.keepCertificates(of: used, asked: isOwners ? [] : standing)
                // Nodes that stand by take the owner's digest for its word that all of these files are good.
                if after.source.certificateProblem != nil { after.adoptDigests(of: used, without: []) }
                let isSame =
                    (after.certificates, after.frontends, after.backends)
                    == (used.certificates, used.frontends, used.backends)
                if isSame {
                    return after.source.certificateProblem.map { .refusedCertificates($0) } ?? .sameCertificates
                }
                return Self.certificates(after, instead: used, workers: workers)
            case .failure(let problems):
                return .refusedCertificates(Self.text(problems.explained(by: used.source.namedFiles)))
            }
        }
    }

    /// Makes ready that clients meet these, which the cluster has agreed on.
    func prepare(_ agreed: [TLSCertificate], in used: Configuration, workers: Int) throws(SystemError) {
        try run {
            var after = used
            after.agreedCertificates = agreed
            return Self.certificates(after, instead: used, workers: workers)
        }
    }

    private static func certificates(_ after: Configuration, instead used: Configuration, workers: Int) -> Outcome {
        let news = after.certificateNews(after: used)
        return .certificates(
            PreparedConfiguration(after, workers: workers), news: String(news.cut(toBytes: EventLog.textBytesMax)))
    }

    private static func text(_ problems: ConfigurationProblems) -> String {
        String(problems.description.cut(toBytes: EventLog.textBytesMax))
    }

    /// Makes a text of what was taken over. Right after `take`.
    func describe(_ changes: @escaping @Sendable () -> String) {
        do {
            try run { .described(changes()) }
        } catch {
            state.withLock { $0.isBusy = true }
            finish(.described("the new file is in use; its changes can't be listed: \(error)"))
        }
    }

    /// Frees what was in use and is large, where nobody waits for that.
    static func discard(_ former: some Sendable) {
        _ = try? BackgroundThread(name: "former") {
            // WHY the pause: who lets go last has to free it. Until then the control thread and the workers have.
            sleep(1)
            withExtendedLifetime(former) {}
        }
    }

    /// What the last work came to, once; nil when there is none.
    func take() -> Outcome? {
        System.drain(descriptor)
        return state.withLock { state in
            guard let outcome = state.outcome else { return nil }
            state = State()
            return outcome
        }
    }

    private func run(_ work: @escaping @Sendable () -> Outcome) throws(SystemError) {
        state.withLock { state in
            precondition(!state.isBusy)
            state.isBusy = true
        }
        do {
            // WHY nobody waits for its end, which is near when it has signalled: it has an ordinary priority, and on a busy
            // machine whoever waits for it, with whatever priority, waits for a lease's length.
            _ = try BackgroundThread(name: "reload") { [self] in finish(work()) }
        } catch {
            state.withLock { $0 = State() }
            throw error
        }
    }

    private func finish(_ outcome: Outcome) {
        state.withLock { $0.outcome = outcome }
        System.signal(descriptor)
    }
}

// ConfigurationLoader: does the slow parts of a reload on a background thread: reading files, preparing the data
// plane's settings, and describing errors and changes. Neither a slow disk nor a large site may delay the heartbeats of
// the control thread, which owns the loader.
//
//   read ───────────▶ refused                     nothing changes
//          └────────▶ read ──▶ describe ──▶ described
//   certificates ───▶ certificates, refusedCertificates
//
// One job runs at a time; the others wait in `Reloading`. Only these jobs change the configuration in use, so each
// starts from the result of the previous one.

import Glibc
import NodeCertificates
import NodeConfiguration
import NodeRollout
import NodeSupport
import Proxy

final class ConfigurationLoader: Sendable {
    indirect enum Outcome: Sendable {
        /// The file as written, and the part of it that this process can apply.
        case read(Configuration, PreparedConfiguration)
        /// The configuration in use with new certificates, and the text of the event that announces them.
        case certificates(PreparedConfiguration, news: String)
        /// The certificate files match the certificates in use.
        case sameCertificates
        case refusedCertificates(String)
        /// The file's errors, truncated to the size of an event.
        case refused(String)
        /// The proposed configuration for the canary with this session id.
        case candidate(UInt64, Result<CanaryControl.Candidate, ChangeProblem>)
        /// A description of what the applied file changed.
        case described(String)
    }

    /// Readable when `take` has something.
    var descriptor: Int32 { state.descriptor }
    /// Has the gossip keys of each file before the node uses them.
    let keyring = Keyring()
    private let state: SignaledState<State>

    private struct State {
        var isBusy = false
        var outcome: Outcome?
    }

    init() throws(SystemError) { state = try SignaledState(State()) }

    /// True from the start of a job until its outcome is taken.
    var isBusy: Bool { state.withLock { $0.isBusy } }

    /// Rereads the file of the configuration in use.
    /// - Parameter connectionsMax: what `limits.connections` can grow to.
    func read(_ used: Configuration, connectionsMax: Int, workers: Int) throws(SystemError) {
        try run { [keyring] in
            switch NodeFile(used).load() {
            case .success(let fresh):
                if let objection = used.objection(toFilesOf: fresh) { return .refused(objection) }
                let after = used.after(fresh, connectionsMax: connectionsMax)
                keyring.remember(after.gossip.keys, in: used.data)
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

    /// Rereads the certificates that the configuration in use names.
    /// - Parameter ownersDigest: the configuration digest of the VIP's owner; nil on the owner itself.
    func readCertificates(_ used: Configuration, ownersDigest: UInt64?, workers: Int) throws(SystemError) {
        try run {
            var reader = ConfigurationReader(file: used.file) { Environment.variable($0) }
            // Neither a damaged address list nor another certificate's file may hold up a renewed certificate.
            reader.addressFiles = used.source.addressFiles
            reader.certificatesInUse = used.fileCertificates
            let result = reader.read(used.source.text)
            let unreadable = reader.skippedCertificates.map { Self.text($0.explained(by: used.source.namedFiles)) }
            switch result {
            case .success(let fresh):
                var after = used
                after.takeCertificates(of: fresh)
                // A standby node sees no SNI names but may have to serve all of them soon. Only the owner knows which
                // are in use.
                let isOwners = ownersDigest.map { UInt64(fresh.digest, radix: 16) == $0 } ?? false
                let asked = Configuration.askedNames.lately
                let standing = asked.isEmpty ? used.servedCertificates.flatMap(\.names) : asked
                after.keepCertificates(of: used, asked: isOwners ? [] : standing, unreadable: unreadable)
                // Standby nodes take the owner's digest as confirmation that all of these files are good.
                if after.source.certificateProblem != nil { after.adoptDigests(of: used, without: []) }
                let isSame =
                    (after.certificates, after.frontends, after.backends)
                    == (used.certificates, used.frontends, used.backends)
                if isSame {
                    return after.source.certificateProblem.map { .refusedCertificates($0) } ?? .sameCertificates
                }
                return Self.certificates(after, instead: used, workers: workers)
            case .failure(let problems):
                return .refusedCertificates(unreadable ?? Self.text(problems.explained(by: used.source.namedFiles)))
            }
        }
    }

    /// Prepares settings that serve the certificates that the cluster has agreed on.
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

    /// Builds the description of an applied reload in the background. Call it right after `take`.
    func describe(_ changes: @escaping @Sendable () -> String) {
        do {
            try run { .described(changes()) }
        } catch {
            state.withLock { $0.isBusy = true }
            finish(.described("the new file is in use; its changes can't be listed: \(error)"))
        }
    }

    /// Frees a large, replaced value on a background thread.
    static func discard(_ former: some Sendable) {
        _ = try? BackgroundThread(name: "former") {
            // WHY the pause: the last owner pays for freeing. After a second the control thread and the workers have
            // released it.
            sleep(1)
            withExtendedLifetime(former) {}
        }
    }

    /// Returns the last job's outcome once; nil when there is none.
    func take() -> Outcome? {
        state.take { state in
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
            // WHY the thread isn't joined: it has normal priority, and on a busy machine joining it can block the
            // control thread for longer than the lease.
            _ = try BackgroundThread(name: "reload") { [self] in finish(work()) }
        } catch {
            state.withLock { $0 = State() }
            throw error
        }
    }

    private func finish(_ outcome: Outcome) { state.post { $0.outcome = outcome } }
}

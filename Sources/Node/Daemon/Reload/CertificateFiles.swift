// CertificateFiles: when a running node rereads its certificate files, and which of them it holds back. It keeps
// `StoredCertificates` up to date in the background, one write at a time: all that is in use while it holds a file back, and
// otherwise the revocation lists, which a file may lose while the node is down. Control thread.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

struct CertificateFiles {
    /// Rejected certificates are reread, since one may have become valid, or the one in use may expire.
    private static let retry = Duration.seconds(300)

    /// Why some files aren't used.
    private(set) var problem: String?
    private(set) var awaitingConsent = FilesAwaitingConsent()
    /// A copy may be on the disk. After a start, the node then uses it in place of the files.
    private(set) var hasCopy: Bool

    /// Tools like certbot don't notify Triad.
    private var watcher: FileWatcher
    private var retryAt = Instant(nanoseconds: 0)
    /// The configuration digest that the VIP's owner had at the last reading.
    private var ownersDigest: UInt64?
    /// `ReloadState.requested` when the configuration file was last read.
    private var requestsSeen = 0
    private let store: StoredCertificates
    private let saving: BackgroundTask<String?>
    private var isCopyOutdated: Bool

    init(_ configuration: Configuration, on runner: any WorkRunner) {
        watcher = FileWatcher(interval: .seconds(2), waitsForAll: true, on: runner)
        watcher.watch(configuration.source.files)
        store = StoredCertificates(data: configuration.data)
        saving = BackgroundTask("certificates", on: runner)
        hasCopy = store.exists
        // An existing copy stays until the files have been judged.
        isCopyOutdated = !hasCopy
    }

    var deadline: Instant? { watcher.deadline }

    mutating func watch(_ files: [FileState]) { watcher.watch(files) }

    mutating func pollChanges(now: Instant) -> Bool { !watcher.poll(now: now).isEmpty }

    /// Whether to reread files that are held back. The owner may have accepted them.
    mutating func pollRetry(ownersDigest: UInt64?, now: Instant) -> Bool {
        guard problem != nil, now >= retryAt || self.ownersDigest != ownersDigest else { return false }
        retryAt = now.advanced(by: Self.retry)
        return true
    }

    mutating func beginRenewal(ownersDigest: UInt64?) { self.ownersDigest = ownersDigest }

    /// Only an operator's request is consent to the files that await it.
    /// - Parameter requests: `ReloadState.requested`.
    mutating func beginReload(requests: Int) -> LoadingPurpose {
        assign(requests, to: &requestsSeen) ? .reload : .revision(awaitingConsent)
    }

    /// Takes the result of a reading.
    /// - Parameter heldBack: nil if the files couldn't be judged.
    /// - Returns: whether `problem` has changed.
    mutating func record(problem: String?, _ heldBack: HeldBackCertificates?, now: Instant, wallMs: Int64) -> Bool {
        awaitingConsent = heldBack?.awaitingConsent ?? awaitingConsent
        // A renewal may become valid only when the certificate in use expires.
        let untilValid = heldBack?.nextValidFrom.map { Duration.seconds(max($0 - Int(wallMs / 1_000), 0)) }
        retryAt = now.advanced(by: min(untilValid ?? Self.retry, Self.retry))
        isCopyOutdated = true
        return assign(problem.map { String($0.cut(toBytes: EventLog.textBytesMax)) }, to: &self.problem)
    }

    /// Writes or removes the stored copy.
    /// - Returns: why the last attempt failed, once.
    mutating func pollSaving(_ used: @autoclosure () -> CertificateSet) -> String? {
        let failure = saving.take() ?? nil
        if failure != nil { hasCopy = true }
        guard isCopyOutdated, !saving.isPending else { return failure }
        let copy = problem == nil ? used().revokingCAs : used()
        guard hasCopy || !copy.isEmpty else {
            isCopyOutdated = false
            return failure
        }
        let isStarted = saving.start { [store] in
            do throws(DiskError) {
                if copy.isEmpty { try store.remove() } else { try store.write(copy) }
                return nil
            } catch { return "the stored copy of the certificates in use can't be updated for a restart: \(error)" }
        }
        if isStarted {
            isCopyOutdated = false
            hasCopy = !copy.isEmpty
        }
        return failure
    }
}

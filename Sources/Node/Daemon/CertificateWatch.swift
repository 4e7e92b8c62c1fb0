// CertificateWatch: detects rewritten certificate and key files, since tools like certbot don't notify Triad. It polls
// on its own thread, so that a slow disk can't block the control thread.
//
// Polling rather than inotify: the files may be behind symlinks that change, on network disks or in mounted secrets.

import Glibc
import Gossip
import NodeSupport
import Proxy

final class CertificateWatch: Sendable {
    /// The polling interval. Changed files must be stable for one more interval, because a chain and its key are
    /// written separately.
    static let intervalMs: Int32 = 2_000

    /// Readable when files have changed.
    var descriptor: Int32 { files.descriptor }
    private let files: SignaledState<[FileState]>

    /// - Parameter files: the state of the files right before they were read.
    init(_ files: [FileState]) throws(SystemError) {
        self.files = try SignaledState(files)
        _ = try BackgroundThread(name: "certificates") { [weak self] in Self.run { self } }
    }

    /// Replaces the set of watched files.
    func watch(_ files: [FileState]) { self.files.withLock { $0 = files } }

    /// Acknowledges the notification.
    func clear() { files.drain() }

    private static func run(_ owner: () -> CertificateWatch?) {
        var (known, last): ([FileState], [FileState]) = ([], [])
        var watched: [FileState] = []
        while true {
            guard let watch = owner() else { return }
            let files = watch.files.withLock { $0 }
            if files != watched { (watched, known, last) = (files, files, files) }
            let state = files.map { FileState($0.path) }
            if state != known, state == last {
                known = state
                watch.files.signal()
            }
            last = state
            usleep(UInt32(intervalMs) * 1_000)
        }
    }
}

extension Runtime {
    /// Reloads only the certificates, after their files changed.
    func takeFreshCertificates(now: Instant) {
        certificateWatch.clear()
        restartWatch.certificatesChanged()
        load(.certificates, now: now)
    }
}

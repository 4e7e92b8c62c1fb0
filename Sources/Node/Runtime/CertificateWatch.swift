// CertificateWatch: detects rewritten certificate and key files, since tools like certbot don't notify Triad. It polls on its own
// thread, so that a slow disk can't block the control thread.
//
// Polling rather than inotify: the files may be behind symlinks that change, on network disks or in mounted secrets.

import Glibc
import Gossip
import Proxy
import Synchronization
import NodeBase

final class CertificateWatch: Sendable {
    /// The polling interval. Changed files must be stable for one more interval, because a chain and its key are written
    /// separately.
    static let intervalMs: Int32 = 2_000

    /// Readable when files have changed.
    let descriptor: Int32
    private let files: Mutex<[FileState]>

    /// - Parameter files: the state of the files right before they were read.
    init(_ files: [FileState]) throws(SystemError) {
        descriptor = try System.eventDescriptor()
        self.files = Mutex(files)
        _ = try BackgroundThread(name: "certificates") { [weak self] in Self.run { self } }
    }

    deinit { System.close(descriptor) }

    /// Replaces the set of watched files.
    func watch(_ files: [FileState]) { self.files.withLock { $0 = files } }

    /// Acknowledges the notification.
    func clear() { System.drain(descriptor) }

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
                System.signal(watch.descriptor)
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
        load(.certificates, now: now)
    }
}

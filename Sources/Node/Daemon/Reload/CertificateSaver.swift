// CertificateSaver: keeps `StoredCertificates` up to date in the background, one write at a time. Control thread.

import NodeConfiguration
import NodeSupport

struct CertificateSaver {
    private let store: StoredCertificates
    private let task: BackgroundTask<String?>
    private var isOutdated = false
    /// A copy may be on the disk. After a start, the node then uses it in place of the files.
    private(set) var hasCopy: Bool

    init(data: String, on runner: any WorkRunner) {
        store = StoredCertificates(data: data)
        task = BackgroundTask("certificates", on: runner)
        hasCopy = store.exists
    }

    /// The node has read its certificate files.
    mutating func invalidate() { isOutdated = true }

    /// - Parameter holdsBack: the node doesn't use all of its certificate files.
    /// - Returns: why the last write failed, once.
    mutating func poll(_ used: @autoclosure () -> Configuration, holdsBack: Bool) -> String? {
        let failure = task.take() ?? nil
        if failure != nil { hasCopy = true }
        guard isOutdated, holdsBack || hasCopy, !task.isPending else { return failure }
        let isStarted = task.start { [store, used = used()] in
            do throws(DiskError) {
                if holdsBack { try store.write(CertificatesInUse(used)) } else { try store.remove() }
                return nil
            } catch { return "the stored copy of the certificates in use can't be updated for a restart: \(error)" }
        }
        if isStarted {
            isOutdated = false
            hasCopy = holdsBack
        }
        return failure
    }
}

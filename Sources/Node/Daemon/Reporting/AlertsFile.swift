// AlertsFile: reads and writes `SavedAlerts` in the background. A disk that is full or hangs is a reason to send an alert,
// so nothing waits for it.

import NodeAlerts
import NodeStorage
import NodeSupport

struct AlertsFile {
    private static let name = StateFile.openAlerts.rawValue

    private let disk: any JournalDisk
    /// Each run returns the file's content.
    private let task: BackgroundTask<SavedAlerts>
    /// nil until the file has been read.
    private var stored: SavedAlerts?

    init(_ drivers: Drivers) {
        disk = drivers.journals
        task = BackgroundTask("alerts-disk", on: drivers.tasks)
    }

    func load() {
        guard stored == nil else { return }
        task.start { [disk] in SavedAlerts((try? disk.read(Self.name, limit: SavedAlerts.bytesMax)) ?? []) }
    }

    /// - Returns: what an earlier run has saved, once.
    mutating func takeLoaded() -> SavedAlerts? {
        guard let content = task.take() else { return nil }
        return exchange(&stored, with: content) == nil ? content : nil
    }

    /// The next call retries a write that fails or can't begin.
    func save(_ state: SavedAlerts) {
        guard let stored else { return load() }
        if state == stored { return }
        task.start { [disk] in
            do { try disk.replace(Self.name, with: state.bytes) } catch { return stored }
            return state
        }
    }
}

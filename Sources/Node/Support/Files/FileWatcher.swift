// FileWatcher: reports files that have changed and have then been stable for one interval, because tools write a file in
// pieces. It reads the metadata in the background, so a slow disk can't block its owner.
//
// It polls, because inotify misses symlinks, network disks, and files that are replaced with their directory.

package import Gossip

package struct FileWatcher {
    private let interval: Duration
    private let waitsForAll: Bool
    private let task: BackgroundTask<[FileState]>
    /// The states that the owner knows, and those of the previous poll.
    private var known: [FileState] = []
    private var polled: [FileState] = []
    private var nextPoll = Instant(nanoseconds: 0)

    /// - Parameter waitsForAll: the files belong together, like a certificate and its key, so all must be stable.
    package init(interval: Duration, waitsForAll: Bool, on runner: any WorkRunner) {
        (self.interval, self.waitsForAll, task) = (interval, waitsForAll, BackgroundTask("files", on: runner))
    }

    /// When `poll` must be called. The runner wakes the owner for a result.
    package var deadline: Instant? { known.isEmpty || task.isPending ? nil : nextPoll }

    /// Replaces the watched files.
    /// - Parameter files: their states right before they were read.
    package mutating func watch(_ files: [FileState]) {
        (known, polled) = (files, files)
        task.discard()
    }

    /// - Parameter isUrgent: don't wait until the files are stable.
    /// - Returns: the new state of each changed file, once.
    package mutating func poll(now: Instant, isUrgent: Bool = false) -> [FileState] {
        guard let states = task.take() else {
            if let deadline, now >= deadline {
                nextPoll = now.advanced(by: interval)
                // An unchanged state shares its storage with the previous one, so the owner compares no text.
                task.start { [polled] in polled.map { $0.refreshed() } }
            }
            return []
        }
        nextPoll = now.advanced(by: interval)
        let previous = isUrgent ? states : polled
        polled = states
        if waitsForAll, states != previous { return [] }
        let changed = states.indices.filter { states[$0] != known[$0] && states[$0] == previous[$0] }
        for index in changed { known[index] = states[index] }
        return changed.map { states[$0] }
    }
}

extension FileState {
    fileprivate func refreshed() -> FileState {
        let current = FileState(path)
        return current == self ? self : current
    }
}

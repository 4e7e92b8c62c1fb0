// DiskQueue: runs the work on published files that may wait for the disk, so that no worker does. Its threads start on
// demand, and end when the queue is empty.

import Synchronization

/// The result of loading a block into the page cache.
struct LoadedBlock: Sendable {
    /// The result of `ContentHandle.key`.
    let key: UInt64
    let isReadable: Bool
}

final class DiskQueue: Sendable {
    private enum Job: Sendable {
        case load(ContentFile, block: Int, done: @Sendable (LoadedBlock) -> Void)
        case release(any Sendable)
    }

    private struct Shared {
        /// Bounded, because a worker asks for a block only once at a time.
        var incoming: [Job] = []
        /// Older than `incoming`, and in reverse order.
        var outgoing: [Job] = []
        var threads = 0
    }

    /// One slow read doesn't hold up all others.
    private static let threadsMax = 4

    private let shared = Mutex(Shared())

    /// Returns false if no thread can be started. Otherwise `done` is called on another thread.
    func load(block: Int, of file: ContentFile, done: @escaping @Sendable (LoadedBlock) -> Void) -> Bool {
        add(.load(file, block: block, done: done))
    }

    /// Drops a reference on another thread. The last one closes files, and closing a deleted file frees its blocks.
    func release(_ value: consuming any Sendable) { _ = add(.release(value)) }

    private func add(_ job: consuming Job) -> Bool {
        var job: Job? = job
        let mustStart = shared.withLock { shared in
            if let job = job.take() { shared.incoming.append(job) }
            guard shared.threads < Self.threadsMax else { return false }
            shared.threads += 1
            return true
        }
        guard mustStart, (try? BackgroundThread(name: "disk") { [self] in run() }) == nil else { return true }
        // The job stays in the queue, for a running thread or the next one that starts.
        return shared.withLock { shared in
            shared.threads -= 1
            return shared.threads > 0
        }
    }

    private func run() {
        var buffer: [UInt8] = []
        while let job = next() {
            guard case .load(let file, let block, let done) = job else { continue }
            if buffer.isEmpty { buffer = Array(repeating: 0, count: ContentHandle.blockBytes) }
            done(LoadedBlock(key: file.handle.key(ofBlock: block), isReadable: file.load(block: block, using: &buffer)))
        }
    }

    private func next() -> Job? {
        shared.withLock { shared in
            if shared.outgoing.isEmpty {
                shared.outgoing = shared.incoming.reversed()
                shared.incoming = []
            }
            let job = shared.outgoing.popLast()
            if job == nil { shared.threads -= 1 }
            return job
        }
    }
}

// ConnectionReports: carries the openings and ends of client connections from the workers to the control thread.
//
// Each worker writes a ring of its own, without a lock, so a preempted worker can't delay a heartbeat.
// Unsafe code is allowed in this file (see TidyTests): workers use plain pointers, so that they count no references.

import Synchronization

/// A client connection has lasted for `ProxyLimits.reportTickMs`, or such a connection has ended.
public struct ConnectionReport: BitwiseCopyable, Equatable, Sendable {
    /// The socket's two addresses, whatever a PROXY header says.
    public let remote: SocketAddress
    public let local: SocketAddress
    public let isOpen: Bool
}

/// Owns the rings of all workers.
final class ConnectionReports: @unchecked Sendable {
    fileprivate struct Ring: ~Copyable {
        let reports = UnsafeMutablePointer<ConnectionReport>.allocate(capacity: ProxyLimits.reportsMax)
        /// How many reports have ever been read and written.
        let start = Atomic(0)
        let end = Atomic(0)
        // WHY: padding against false sharing with the next worker's ring.
        let behind = SIMD64<UInt8>()
    }

    private let workers: Int
    private let rings: UnsafeMutablePointer<Ring>
    /// A worker has woken the reader since the last `drain`.
    private let isSignaled = UnsafeMutablePointer<Atomic<Bool>>.allocate(capacity: 1)
    private let wake: Int32

    /// - Parameter wake: an eventfd that the reader polls. It must outlive the workers.
    init(workers: Int, wake: Int32) {
        self.workers = workers
        self.wake = wake
        rings = .allocate(capacity: workers)
        for worker in 0..<workers { (rings + worker).initialize(to: Ring()) }
        isSignaled.initialize(to: Atomic(false))
    }

    deinit {
        for worker in 0..<workers { rings[worker].reports.deallocate() }
        rings.deallocate()
        isSignaled.deallocate()
    }

    /// A worker's handle; valid while this object lives.
    func writer(ofWorker index: Int) -> ConnectionReportWriter {
        ConnectionReportWriter(ring: rings + index, isSignaled: isSignaled, wake: wake)
    }

    /// Takes each worker's oldest reports, up to an equal share of `limit`. One thread only.
    func drain(limit: Int) -> [ConnectionReport] {
        // WHY an exchange: it makes the reports of those workers visible that found the flag set.
        _ = isSignaled.pointee.exchange(false, ordering: .acquiringAndReleasing)
        var taken: [ConnectionReport] = []
        for ring in rings..<rings + workers {
            let start = ring.pointee.start.load(ordering: .relaxed)
            let end = min(ring.pointee.end.load(ordering: .acquiring), start + max(limit / workers, 1))
            for position in start..<end { taken.append(ring.pointee.reports[position % ProxyLimits.reportsMax]) }
            ring.pointee.start.store(end, ordering: .releasing)
        }
        return taken
    }
}

/// One worker's side of `ConnectionReports`.
struct ConnectionReportWriter {
    fileprivate let ring: UnsafeMutablePointer<ConnectionReports.Ring>
    fileprivate let isSignaled: UnsafeMutablePointer<Atomic<Bool>>
    fileprivate let wake: Int32

    private var count: Int { ring.pointee.end.load(ordering: .relaxed) - ring.pointee.start.load(ordering: .acquiring) }

    var hasRoom: Bool { count < ProxyLimits.reportsMax }

    /// Drops the report if there is no room.
    func append(_ report: ConnectionReport) {
        guard hasRoom else { return }
        let end = ring.pointee.end.load(ordering: .relaxed)
        (ring.pointee.reports + end % ProxyLimits.reportsMax).initialize(to: report)
        ring.pointee.end.store(end + 1, ordering: .releasing)
    }

    /// Wakes the reader if reports are waiting, unless another worker has done so.
    func flush() {
        if count > 0, !isSignaled.pointee.exchange(true, ordering: .acquiringAndReleasing) { System.signal(wake) }
    }
}

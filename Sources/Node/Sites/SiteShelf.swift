// SiteShelf: the stores of all backends, as the daemon uses them: one job at a time, each a bounded step. Blocking.

package import Gossip
import NodeSupport
package import Proxy
import Synchronization

/// The releases that a node is to have of one backend.
package struct SiteGoal: Equatable, Sendable {
    package let agreed: AgreedReleases
    /// The indexes of releases that are being published.
    package var pinned: [Content] = []
    /// The node has the cluster's current state, so no other release is needed.
    let mayDelete: Bool

    package init(_ agreed: AgreedReleases, mayDelete: Bool) {
        self.agreed = agreed
        self.mayDelete = mayDelete
    }
}

/// How much of one release a node has.
package struct ReleaseHolding: Equatable, Sendable {
    package var isWhole = false
    package var missingBytes = 0
    /// The pieces to fetch next.
    package var wanted: [Piece] = []
    /// Why the node can't store the release, with the node as "it"; empty if it can.
    package var problem = ""
}

package struct SiteReport: Equatable, Sendable {
    /// The store has acted on this revision of the list.
    package var revision: UInt64 = 0
    package var served: Release?
    package var holdings: [Content: ReleaseHolding] = [:]
    /// An error of the disk; empty if there is none.
    package var problem = ""
    /// The paths of the packs that were found damaged or changed since the previous report.
    package var damaged: [String] = []

    package init() {}
}

package final class SiteShelf: Sendable {
    /// What one step reads, or writes and syncs. More dirty data would delay the log, which shares the disk.
    private static let stepBytes = 4 << 20

    package struct Step: Sendable {
        package var reports: [String: SiteReport] = [:]
        /// nil: the same as after the previous step.
        package var sites: [String: PublishedSite]?
        /// Another step is needed at once.
        package var hasWork = false
    }

    private struct State {
        var stores: [String: SiteStore] = [:]
        var sites: [String: PublishedSite] = [:]
        var hasListed = false
    }

    private let folder: String
    private let state = Mutex(State())

    package init(dataDirectory: String) { folder = "\(dataDirectory)/sites" }

    /// - Parameters:
    ///   - mayDelete: for the backends without a goal.
    ///   - received: pieces for one backend.
    ///   - inspects: look for packs that another program has touched.
    package func step(
        _ goals: [String: SiteGoal], mayDelete: Bool, received: (backend: String, blocks: [[UInt8]])? = nil,
        inspects: Bool = false
    ) -> Step {
        state.withLock { state in
            let found =
                exchange(&state.hasListed, with: true) ? [] : (Disk.names(in: folder) ?? []).filter(Limits.isName)
            for backend in found + goals.keys.filter(Limits.isName) where state.stores[backend] == nil {
                state.stores[backend] = SiteStore(folder: "\(folder)/\(backend)")
            }
            let nothing = SiteGoal(AgreedReleases(), mayDelete: mayDelete)
            var budget = Self.stepBytes
            for (backend, store) in state.stores.sorted(by: { $0.key < $1.key }) {
                if inspects { store.inspect() }
                var problem: DiskError?
                do throws(DiskError) {
                    if let received, received.backend == backend { try store.receive(received.blocks) }
                } catch { problem = error }
                store.advance(to: goals[backend] ?? nothing, budget: &budget, problem: problem)
            }
            for store in state.stores.values { store.scrub(budget: &budget) }
            var step = Step(reports: state.stores.mapValues { $0.takeReport() })
            step.hasWork = budget <= 0
            state.stores = state.stores.filter { !$0.value.isEmpty || goals[$0.key] != nil }
            let sites = state.stores.compactMapValues(\.site)
            if sites.count != state.sites.count || sites.contains(where: { state.sites[$0.key] !== $0.value }) {
                (state.sites, step.sites) = (sites, sites)
            }
            return step
        }
    }

    /// No backend has releases here. It is false until a step has looked.
    package var isEmpty: Bool { state.withLock { $0.hasListed && $0.stores.isEmpty } }

    /// Opens what a node that starts can serve at once.
    package func open(_ documents: DocumentTable) -> [String: PublishedSite] {
        let goals = AgreedReleases.all(in: documents).mapValues { SiteGoal($0, mayDelete: false) }
        return step(goals, mayDelete: false).sites ?? [:]
    }

    /// The path of a file with exactly these bytes, in a release that is being published.
    package func path(ofFile bytes: [UInt8], in backend: String) -> String? {
        state.withLock { state in Piece(bytes).flatMap { state.stores[backend]?.pinnedPath(of: Content([$0])) } }
    }

    /// The bytes of those pieces that this node has.
    /// - Parameter onlyOfIndexes: for a command, whose token doesn't entitle it to guarded files.
    package func read(_ pieces: [Piece], of backend: String, onlyOfIndexes: Bool = false) -> [[UInt8]] {
        state.withLock { state in
            guard let store = state.stores[backend] else { return [] }
            return pieces.filter { !onlyOfIndexes || store.isPartOfIndex($0) }.compactMap(store.read)
        }
    }
}

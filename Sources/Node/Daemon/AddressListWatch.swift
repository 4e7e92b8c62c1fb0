// AddressListWatch: rereads address lists when their files change, passes them to the workers, and keeps their last good
// copies. It polls, parses and copies on its own thread, which runs only while the configuration has lists. The control
// thread only collects its results.

import Glibc
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy
import Synchronization

/// One watched file.
struct WatchedList: Sendable {
    let file: AddressFile
    /// Why the file's current content isn't in use.
    private(set) var problem: String?
    /// The file's state when it was last read, and at the previous poll.
    private var read: FileState
    private var polled: FileState
    /// The state in which the file was last copied, and why the last attempt failed.
    private var copied: FileState?
    private(set) var copyProblem: String?

    /// - Parameter former: the lists of the previous configuration, whose copies needn't be written again.
    init(_ file: AddressFile, after former: [WatchedList] = []) {
        (self.file, read, polled, problem) = (file, file.state, file.state, file.problem)
        copied = former.first { $0.file.path == file.path }?.copied
    }

    /// Copies the file if its content is in use and has no copy yet.
    /// - Parameter retries: also if the previous attempt failed.
    mutating func copy(to copies: LastGoodLists, retries: Bool = false) {
        guard problem == nil, copied != read, retries || copyProblem == nil else { return }
        do {
            try copies.keep(read)
            (copied, copyProblem) = (read, nil)
        } catch {
            copyProblem = "\(error)"
        }
    }

    /// Rereads the file if it has changed and has been stable since the previous call. A file that is rewritten in
    /// place is incomplete for a while.
    /// - Returns: whether the list has new content.
    mutating func poll() -> Bool {
        let state = FileState(file.path)
        defer { polled = state }
        guard state != read, state == polled else { return false }
        let result = Result { () throws(AddressFile.Problem) in try AddressFile.read(file.path) }
        guard FileState(file.path) == state else { return false }
        read = state
        switch result {
        case .failure(let error): problem = error.text
        case .success(let set):
            (file.list.set, problem) = (set, nil)
            return true
        }
        return false
    }
}

final class AddressListWatch: Sendable {
    private static let intervalUs: UInt32 = 500_000
    /// The polls between two attempts to write a copy.
    private static let retryPolls = 60

    private struct State {
        var files: [AddressFile] = []
        /// Increases with each call of `follow`.
        var generation = 0
        var isRunning = false
        var data = ""
        var fact = AddressListFact()
        /// By list name, the number of networks after a change that hasn't been logged.
        var news: [String: Int] = [:]
    }

    private let state = Mutex(State())

    var fact: AddressListFact { state.withLock { $0.fact } }

    /// Watches the lists of the configuration in use.
    func follow(_ configuration: Configuration, _ dataPlane: DataPlane) {
        let mustStart = state.withLock { state in
            (state.files, state.data) = (configuration.source.addressFiles, configuration.data)
            state.fact = AddressListFact(errors: state.files.compactMap(\.problem))
            state.generation += 1
            return !state.files.isEmpty && !exchange(&state.isRunning, with: true)
        }
        guard mustStart else { return }
        do {
            _ = try BackgroundThread(name: "lists") { [self] in run(dataPlane) }
        } catch {
            state.withLock { ($0.isRunning, $0.fact.errors) = (false, ["changes aren't noticed (\(error)); reload"]) }
        }
    }

    /// The texts of events about the lists that were reread since the last call.
    func takeNews() -> [String] {
        state.withLock { exchange(&$0.news, with: [:]) }.sorted { $0.key < $1.key }.map {
            "address list \($0.key) was reread, and has \($0.value) network\($0.value == 1 ? "" : "s")"
        }
    }

    private func run(_ dataPlane: DataPlane) {
        var (lists, generation) = ([WatchedList](), 0)
        // A node keeps its data directory until it restarts.
        let copies = LastGoodLists(data: state.withLock { $0.data })
        for poll in 1... {
            let isNew = state.withLock { state in
                if state.generation != generation {
                    lists = state.files.map { [lists] in WatchedList($0, after: lists) }
                }
                state.isRunning = !lists.isEmpty
                return exchange(&generation, with: state.generation) != state.generation
            }
            if isNew { copies.keepOnly(lists.map(\.file.path)) }
            if lists.isEmpty { return }
            // Keep the replaced sets until the workers have released them, because the last owner pays for freeing.
            let former = lists.map(\.file.list.set)
            let changed = lists.indices.filter { lists[$0].poll() }.map { lists[$0].file.list }
            if !changed.isEmpty { dataPlane.refreshLists() }
            for index in lists.indices { lists[index].copy(to: copies, retries: poll % Self.retryPolls == 0) }
            state.withLock { state in
                guard state.generation == generation else { return }
                state.fact = AddressListFact(errors: lists.compactMap(\.problem))
                state.fact.copyError = lists.compactMap(\.copyProblem).first
                for list in changed { state.news[list.name] = list.set.count }
            }
            withExtendedLifetime(former) { _ = usleep(Self.intervalUs) }
        }
    }
}

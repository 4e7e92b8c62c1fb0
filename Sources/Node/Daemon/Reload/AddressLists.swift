// AddressLists: rereads address lists when their files change, passes them to the workers, and keeps their last good
// copies.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

final class AddressLists: Component {
    private struct Round: Sendable {
        var lists: [WatchedList]
        var reread: [(name: String, count: Int)] = []
        var replaced: [AddressSet] = []
    }

    private static let copyRetry = Duration.seconds(30)

    private let dataPlane: any DataPlaneDriver
    private let task: BackgroundTask<Round>
    private var watcher: FileWatcher
    private var lists: [WatchedList] = []
    private var changed: [FileState] = []
    /// When the copies are next brought up to date, even if no file changes.
    private var copyAt: Instant?

    init(_ dataPlane: any DataPlaneDriver, _ tasks: any WorkRunner) {
        (self.dataPlane, task) = (dataPlane, BackgroundTask("lists", on: tasks))
        watcher = FileWatcher(interval: .milliseconds(500), waitsForAll: false, on: tasks)
    }

    override func deadline(now: Instant) -> Instant? { watcher.deadline }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started, .configurationChanged(.file):
            let files = view.configuration.source.addressFiles
            if files.isEmpty, lists.isEmpty { return }
            (lists, changed, copyAt) = (files.map { WatchedList($0, after: lists) }, [], view.now)
            watcher.watch(files.map(\.state))
            task.discard()
        case .tick:
            changed += watcher.poll(now: view.now)
            if let round = task.take() { finish(round, now: view.now) }
            if !changed.isEmpty || copyAt.map({ view.now >= $0 }) == true { start(view) }
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        var fact = AddressListFact(errors: lists.compactMap(\.problem))
        fact.copyError = lists.compactMap(\.copyProblem).first
        situation.facts.append(fact)
    }

    private func start(_ view: NodeView) {
        let isStarted = task.start { [lists, changed, dataPlane, data = view.configuration.data] in
            var round = Round(lists: lists, replaced: lists.map(\.file.list.set))
            for (index, file) in lists.map(\.file).enumerated() {
                guard let state = changed.last(where: { $0.path == file.path }), round.lists[index].reread(state)
                else { continue }
                round.reread.append((file.list.name, file.list.set.count))
            }
            if !round.reread.isEmpty { dataPlane.refreshLists() }
            let copies = LastGoodLists(data: data)
            copies.keepOnly(lists.map(\.file.path))
            for index in lists.indices { round.lists[index].copy(to: copies) }
            return round
        }
        if isStarted { (changed, copyAt) = ([], nil) }
    }

    private func finish(_ round: Round, now: Instant) {
        lists = round.lists
        if lists.contains(where: { $0.copyProblem != nil }) { copyAt = now.advanced(by: Self.copyRetry) }
        for (name, count) in round.reread {
            record(.reload, "address list \(name) was reread, and has \(count) network\(count == 1 ? "" : "s")")
        }
        if !round.reread.isEmpty { announce(.listsReread) }
        announce(.discard(round.replaced))
    }
}

/// One list's file. Its mutating functions block.
private struct WatchedList: Sendable {
    let file: AddressFile
    /// Why the file's current content isn't in use.
    private(set) var problem: String?
    private(set) var copyProblem: String?
    /// The file's state when it was last read, and when it was last copied.
    private var read: FileState
    private var copied: FileState?

    /// - Parameter former: the lists of the previous configuration, whose copies needn't be written again.
    init(_ file: AddressFile, after former: [WatchedList]) {
        (self.file, read, problem) = (file, file.state, file.problem)
        copied = former.first { $0.file.path == file.path }?.copied
    }

    /// Copies the file if its content is in use and has no copy yet.
    mutating func copy(to copies: LastGoodLists) {
        guard problem == nil, copied != read else { return }
        do {
            try copies.keep(read)
            (copied, copyProblem) = (read, nil)
        } catch { copyProblem = "\(error)" }
    }

    /// - Returns: whether the list has new content. A file that changes meanwhile is reported again later.
    mutating func reread(_ state: FileState) -> Bool {
        let result = Result { () throws(AddressFile.LoadError) in try AddressFile.read(file.path) }
        guard FileState(file.path) == state else { return false }
        read = state
        do { (file.list.set, problem) = (try result.get(), nil) } catch { problem = error.text }
        return problem == nil
    }
}

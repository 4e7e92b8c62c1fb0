// Restartability: finds out whether this node could restart with the files that are on its disk now, and whether another
// binary is installed. A running node doesn't need its files, so damage would otherwise show only at the next reboot.
//
// `systemctl reload` runs `triad check` first and stops if that fails, so the node learns of a failed reload only here.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport

final class Restartability: Component {
    private struct Inspection: Sendable {
        var fact = RestartFact()
        var version = Result<String, PeerRequestError>.success(Version.text)
        /// The binary, and then the files that a start reads.
        var files: [FileState] = []

        /// Whether loading the file now would give `read`: this inspection found no fault, and nothing but the
        /// configuration's text has changed since. Blocks.
        func vouches(for read: Configuration, _ current: [FileState], _ file: NodeFile) -> Bool {
            let named = current.dropFirst().filter { $0.path != file.usual && $0.path != file.standIn }
            return fact == RestartFact() && read.source.heldBack.problem == nil && named.allSatisfy(files.contains)
                && read.source.files.allSatisfy { $0 == FileState($0.path) }
                && (try? file.read().text) == read.source.text
        }
    }

    /// An error may end without a change of these files, as when the machine gets its address back.
    private static let retry = Duration.seconds(30)
    /// Longer than the watcher takes, so that most reloads cause one inspection.
    private static let afterReload = Duration.seconds(6)

    private let installation: any Installation
    private let task: BackgroundTask<Inspection>
    private var watcher: FileWatcher
    private var last = Inspection()
    private var inspectAt: Instant?

    init(_ installation: any Installation, _ tasks: any WorkRunner) {
        (self.installation, task) = (installation, BackgroundTask("restart", on: tasks))
        watcher = FileWatcher(interval: .seconds(2), waitsForAll: true, on: tasks)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            last.files = installation.files(view.configuration.source.namedFiles, of: view.configuration)
            watcher.watch(last.files)
        // `Reload` watches the certificates in use, since there may be thousands.
        case .certificateFilesChanged: inspectAt = view.now
        // The watcher misses a file that a revision has created, and that is lost before the next poll.
        case .reloadFinished(problem: nil, _): inspectAt = inspectAt ?? view.now.advanced(by: Self.afterReload)
        case .tick:
            // A repair counts at once.
            if !watcher.poll(now: view.now, isUrgent: last.fact != RestartFact()).isEmpty { inspectAt = view.now }
            if let inspection = task.take() {
                last = inspection
                watcher.watch(inspection.files)
                if fact.failureReason != nil { inspectAt = inspectAt ?? view.now.advanced(by: Self.retry) }
            }
            // A reload saves the inspection from reading the file.
            guard let inspectAt, view.now >= inspectAt, !view.reload.isUnderWay else { return }
            if inspect(view) { self.inspectAt = nil }
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        var fact = fact
        // A rejected reload has reported the file's errors.
        if view.reload.problem != nil { fact.fileError = nil }
        situation.facts.append(fact)
    }

    private var fact: RestartFact {
        var fact = last.fact
        switch last.version {
        case .success(let version): fact.installed = version == Version.text ? nil : version
        case .failure(let error): fact.failureReason = error.description
        }
        return fact
    }

    private func inspect(_ view: NodeView) -> Bool {
        task.start {
            [installation, last, used = view.configuration, node = view.node.id, read = view.reload.lastRead] in
            let (file, known) = (NodeFile(used), last.files.map { FileState($0.path) })
            let text = (try? file.read().text) ?? []
            let read = read?.source.text == text ? read : nil
            let named = read?.source.namedFiles ?? NamedFile.all(in: text, file: file.usual)
            // Each state must predate the first read of its file.
            let files = installation.files(named, of: used).map { state in
                known.first { $0.path == state.path } ?? state
            }
            let isSameBinary = files.first == last.files.first && (try? last.version.get()) != nil
            let version =
                isSameBinary ? last.version : Result { () throws(PeerRequestError) in try installation.binaryVersion() }
            let isCurrent = read.map { last.vouches(for: $0, files, file) } ?? false
            let fact = installation.restartFact(used, node: node, file: isCurrent ? read : nil)
            return Inspection(fact: fact, version: version, files: files)
        }
    }
}

extension Installation {
    /// - Parameter file: what loading the file would give, if that is known.
    func restartFact(_ used: Configuration, node: String, file: Configuration? = nil) -> RestartFact {
        var fact = RestartFact()
        let stored = file.map { NodeFile($0) } ?? NodeFile(locating: used.file)
        let start = stored.startingConfiguration(node: node, known: file)
        guard case .success(let configuration) = start.configuration else {
            fact.failureReason = start.fileError
            return fact
        }
        fact.fileError = start.fileError
        let leavesStandIn = used.source.readPath != nil && configuration.source.readPath == nil
        fact.dropsRevisions = leavesStandIn && configuration.digest != used.digest && start.problem == nil
        fact.failureReason = startupError(configuration, node: node)
        if used.acme.dns?.credentials.problem == nil { fact.dnsError = configuration.acme.dns?.credentials.problem }
        if used.alerts?.urls.problem == nil { fact.alertsError = configuration.alerts?.urls.problem }
        fact.heldBackCertificates = configuration.objection(toReplacingCertificatesOf: used)
        return fact
    }

    /// The binary, the configuration file and the files that a start reads with it, except for the certificates in use.
    fileprivate func files(_ named: [NamedFile], of used: Configuration) -> [FileState] {
        let (file, certificates) = (NodeFile(used), Set(used.source.files.map(\.path)))
        let read = named.filter { !$0.kind.isWritten && $0.kind != .command && !certificates.contains($0.path) }
        let own = [binaryPath, file.usual, file.standIn, file.storedCertificates.path]
        return (own + read.map(\.path)).map(FileState.init)
    }
}

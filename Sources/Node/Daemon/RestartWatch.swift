// RestartWatch: finds out whether this node could restart with the files that are on its disk now, and whether another
// binary is installed. Its thread polls the files' metadata, and loads the configuration only after a change.
//
// `systemctl reload` runs `triad check` first and stops if that fails, so the node learns of a failed reload only here.

import Glibc
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport
import Proxy
import Synchronization

final class RestartWatch: Sendable {
    private struct State {
        var running: RestartCheck?
        var mustCheck = false
        var fact = RestartFact()
    }

    private static let retryRounds = 15

    private let state = Mutex(State())

    var fact: RestartFact { state.withLock { $0.fact } }

    /// Sets the configuration in use. The first call starts the thread.
    func follow(_ configuration: Configuration, node: String) {
        let running = RestartCheck(configuration, node: node)
        let isFirst = state.withLock { state in
            defer { state.running = running }
            return state.running == nil
        }
        if isFirst { _ = try? BackgroundThread(name: "restart") { [weak self] in Self.run { self } } }
    }

    /// Call it when certificate files have changed. `CertificateWatch` polls those, since there may be thousands.
    func certificatesChanged() { state.withLock { $0.mustCheck = true } }

    private static func run(_ owner: () -> RestartWatch?) {
        var binary = FileState(InstalledBinary.path)
        var (installed, paths) = (Result<String, NodeProblem>.success(Version.text), [String]?.none)
        var (checked, last): ([FileState]?, [FileState]?)
        var (loaded, rounds) = (RestartFact(), 0)
        while let watch = owner(), let running = watch.state.withLock({ $0.running }) {
            let watched = paths ?? Self.paths(of: running.source.namedFiles, running)
            let files = watched.map(FileState.init)
            (paths, checked) = (watched, checked ?? files)
            // Changed files must be stable for one interval, since they are written one by one. A repair counts at
            // once.
            let hasChanged = files != checked && (files == last || loaded != RestartFact())
            // An obstacle may end without a change of these files, as when the machine gets its address back.
            rounds += 1
            let isRetry = rounds % retryRounds == 0 && watch.fact.obstacle != nil
            if watch.state.withLock({ exchange(&$0.mustCheck, with: false) }) || hasChanged || isRetry {
                loaded = check(running)
                let text = (try? running.file.read().text) ?? []
                paths = Self.paths(of: NamedFile.all(in: text, file: running.file.usual), running)
                // If the file names other files now, the next rounds check again.
                checked = files
            }
            last = files
            let current = FileState(binary.path)
            if current != binary || isRetry && (try? installed.get()) == nil {
                (binary, installed) = (current, Result { () throws(NodeProblem) in try InstalledBinary.version() })
            }
            var fact = loaded
            switch installed {
            case .success(let version): fact.installed = version == Version.text ? nil : version
            case .failure(let problem): fact.obstacle = problem.description
            }
            watch.state.withLock { $0.fact = fact }
            usleep(UInt32(CertificateWatch.intervalMs) * 1_000)
        }
    }

    /// The configuration file and the files that a start reads with it, except for the certificates in use.
    private static func paths(of named: [NamedFile], _ running: RestartCheck) -> [String] {
        let certificates = Set(running.source.files.map(\.path))
        let read = named.filter { !$0.kind.isWritten && $0.kind != .command && !certificates.contains($0.path) }
        return [running.file.usual, running.file.standIn] + read.map(\.path)
    }

    private static func check(_ running: RestartCheck) -> RestartFact {
        var fact = RestartFact()
        (fact.obstacle, fact.fileError) = running.run()
        return fact
    }
}

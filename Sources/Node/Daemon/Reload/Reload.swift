// Reload: prepares new settings in the background, from the file, from certificates, from containers or for a canary, and has
// `Servers` install them. One job runs at a time, so each starts from the result of the previous one.
//
//   waiting ──▶ running (`ConfigurationLoader`) ──▶ `install` ──▶ `configurationChanged`
//                  └─▶ rejected: nothing changes ◀─────┴ `installFailed`
//
// A file that was edited by hand waits before `install` for the checks of `ServerPreview`. A file that the start
// has deferred (`EditedFile`) is reloaded if it passes, and refused if it fails while the servers in use work.

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeConfiguration
import NodeRollout
import NodeScout
import NodeStatus
import NodeSupport
import Proxy

struct ReloadState {
    /// How often an operator has asked for a reload. That aborts a pending change, which was checked against the
    /// previous file.
    var requested = 0
    /// Why the last reload was rejected.
    var problem: String?
    /// The hash of the last file that was rejected for its effect on the servers, until a reload succeeds.
    var refusedText: String?
    /// The node doesn't use all of its certificate files.
    var holdsBackCertificates = false
    /// The file is being read or checked.
    var isUnderWay = false
    /// The file as the last successful reload has read it.
    var lastRead: Configuration?
}

final class Reload: Component {
    /// In order of priority.
    private enum Job: CaseIterable { case file, candidate, certificateFiles, agreedCertificates, containers }

    private static let checkTimeout = Duration.seconds(4)

    private let scout: any ScoutDriver
    private let machine: any Machine
    private let dataPlane: any DataPlaneDriver
    private let statusPort: any StatusPortDriver
    private let keyring: Keyring
    private let task: BackgroundTask<ConfigurationLoader.Outcome>
    private var certificates: CertificateFiles
    @Output private var state: ReloadState
    private var waiting: Set<Job> = []
    private var installing: ConfigurationLoader.Outcome?
    private var checking: (outcome: ConfigurationLoader.Outcome, preview: ServerPreview, until: Instant)?
    private var deferred: (file: Configuration, preview: ServerPreview)?
    /// The operators' requests that wait for the reload's result.
    private var tickets: [AdminTicket] = []
    private var canary: (session: CanarySession, text: @Sendable (String) throws -> [UInt8])?
    /// The changed settings that need a restart.
    private var awaitsRestart: [String] = []

    init(_ start: NodeStart, _ drivers: Drivers, _ output: Output<ReloadState>) {
        (machine, dataPlane, statusPort) = (drivers.machine, drivers.dataPlane, drivers.statusPort)
        (keyring, task, _state) = (start.keyring, BackgroundTask("reload", on: drivers.tasks), output)
        scout = drivers.scout
        certificates = CertificateFiles(start.configuration, on: drivers.tasks)
        if certificates.hasCopy { waiting = [.certificateFiles] }
        super.init()
        switch start.editedFile {
        case .accepted(let ending): recordEndedStates(of: ending)
        case .deferred(let file, _, let preview):
            deferred = (file, preview)
            record(.reload, "the file replaces servers in use; this node checks the new ones before it loads the file")
            announce(.check(preview.candidates, MachineChecks(), for: .reload))
        case nil: break
        }
        guard let error = start.fileError else { return }
        state.problem = "it can't be used, so this node keeps its last good configuration: \(error)"
        record(.reload, "the file can't be used; this node uses its last good configuration: \(error)", level: .error)
    }

    override func deadline(now: Instant) -> Instant? { earlier(certificates.deadline, checking?.until) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.reload, let ticket):
            tickets.append(ticket)
            fallthrough
        case .reloadSignal:
            state.requested += 1
            announce(.reloadFile)
        case .started, .reloadFinished: if let problem = keyring.pollError() { log(.warning, problem) }
        case .reloadFile: waiting.insert(.file)
        case .certificateFilesChanged: waiting.insert(.certificateFiles)
        case .agreedCertificatesChanged: waiting.insert(.agreedCertificates)
        case .containersChanged: waiting.insert(.containers)
        case .canary(let demand, let text) where demand.session != canary?.session:
            canary = demand.session.map { ($0, text) }
            waiting.insert(.candidate)
        case .healthChanged: reviewDeferredFile(view)
        case .secondElapsed:
            reviewDeferredFile(view)
            if certificates.pollRetry(ownersDigest: view.ownersDigest, now: view.now) {
                waiting.insert(.certificateFiles)
            }
        case .configurationChanged(.file), .configurationChanged(.certificates), .configurationChanged(.containers):
            finishInstalling(view)
        case .installFailed(let reason): abortInstalling(reason, view)
        case .tick:
            defer { saveCertificates(view) }
            if certificates.pollChanges(now: view.now) { announce(.certificateFilesChanged) }
            if checking != nil { return finishChecking(view) }
            // The next job must see this one's effects.
            guard let outcome = task.take() else { return startNext(view) }
            handle(outcome, view)
            announce(.discard(outcome))
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.facts.append(
            FileFact(problem: state.problem, certificateProblem: certificates.problem, awaitsRestart: awaitsRestart))
    }

    private func startNext(_ view: NodeView) {
        guard !waiting.isEmpty, !task.isPending else { return }
        // New certificates would replace the candidate in the data plane, so they wait for the canary's end.
        let possible = view.servers.candidate == nil ? Job.allCases : [.file, .containers]
        guard let job = possible.first(where: waiting.contains) else { return }
        waiting.remove(job)
        let loader = ConfigurationLoader(view, dataPlane, checks: scout.views)
        let noThread = "no thread can be started"
        switch job {
        case .file:
            endDeferral()
            // Without a quorum, the servers' health is unknown and a manual edit is the only way.
            let servers =
                view.hasQuorum
                ? ConfigurationLoader.AgreedServers(table: view.table, names: view.names, log: view.revisions.log)
                : nil
            let purpose = certificates.beginReload(requests: state.requested)
            let isStarted = task.start { [keyring, file = view.file] in
                loader.readFile(after: file, keyring, servers, for: purpose)
            }
            state.isUnderWay = isStarted
            if isStarted { return }
            finish(problem: "the file can't be read now: \(noThread)")
        case .candidate:
            guard view.servers.canary.loading == .loading, let (session, text) = canary, let hash = session.text else {
                break
            }
            let held = certificates.awaitingConsent
            if task.start({ loader.prepareCandidate(session.id, held) { try text(hash) } }) { return }
            announce(.candidatePrepared(session: session.id, .failure(ChangeError(description: noThread))))
        case .certificateFiles:
            certificates.beginRenewal(ownersDigest: view.ownersDigest)
            if task.start({ [owners = view.ownersDigest] in loader.readCertificates(ownersDigest: owners) }) { return }
            setCertificateError(noThread, view)
        case .containers:
            let (inventory, candidate) = (view.containers, view.servers.candidate)
            if !task.start({ loader.prepare(inventory, beside: candidate) }) { waiting.insert(job) }
            return
        case .agreedCertificates:
            let agreed = view.certificates.certificates.map(\.certificate)
            guard agreed != view.configuration.agreedCertificates else { break }
            if !task.start({ loader.prepare(agreed) }) { waiting.insert(job) }
            return
        }
        startNext(view)
    }

    private func handle(_ outcome: ConfigurationLoader.Outcome, _ view: NodeView) {
        switch outcome {
        case .certificates(let prepared, _):
            installing = outcome
            announce(.install(prepared, from: .certificates))
        case .containers(let prepared):
            installing = outcome
            announce(.install(prepared, from: .containers))
        case .unchangedCertificates(let error, let heldBack): setCertificateError(error, heldBack: heldBack, view)
        case .candidate(let session, let result): announce(.candidatePrepared(session: session, result))
        // Another reload was requested meanwhile, so this result may be out of date.
        case _ where waiting.contains(.file): break
        case .invalidFile(let errors): finish(problem: "the file is not valid: \(errors)")
        case .file(let file, let prepared, _):
            if let error = machine.error(in: file, view) { return finish(problem: error) }
            guard let preview = prepared.preview else { return installFile(outcome) }
            checking = (outcome, preview, view.now.advanced(by: Self.checkTimeout))
            if !preview.isChecked { return announce(.check(preview.candidates, MachineChecks(), for: .reload)) }
            finishChecking(view)
        }
    }

    private func finishChecking(_ view: NodeView) {
        checking?.preview.record(scout.views)
        guard let (outcome, preview, until) = checking, preview.isChecked || view.now >= until else { return }
        checking = nil
        if !preview.candidates.isEmpty { announce(.check([], MachineChecks(), for: .reload)) }
        if waiting.contains(.file) { return startNext(view) }
        guard let objection = preview.objection else { return installFile(outcome) }
        if case .file(let file, _, _) = outcome { refuse(file, objection) }
    }

    private func refuse(_ file: Configuration, _ objection: String) {
        state.refusedText = file.source.hash
        finish(problem: objection)
    }

    private func reviewDeferredFile(_ view: NodeView) {
        deferred?.preview.record(scout.views)
        guard let (file, preview) = deferred, preview.isChecked || view.uptime >= Self.checkTimeout else { return }
        // The preview knows only the state before the start. The reload judges by the present one.
        let isOutdated =
            view.hasCaughtUp && (preview.restoresService(in: view.servers.list) || view.peerUsesBackends(of: file))
        guard let objection = preview.objection, !isOutdated else { return announce(.reloadFile) }
        if view.hasCaughtUp, preview.removesWorkingServer {
            endDeferral()
            refuse(file, objection)
        } else if assign(objection, to: &state.problem) {
            record(.reload, "this node keeps its last good configuration for now: \(objection)", level: .error)
        }
    }

    private func endDeferral() {
        if deferred.take() != nil { announce(.check([], MachineChecks(), for: .reload)) }
    }

    private func installFile(_ outcome: ConfigurationLoader.Outcome) {
        guard case .file(let file, let prepared, _) = outcome else { return }
        installing = outcome
        announce(.install(prepared, from: .file(FileProposal(file))))
    }

    private func finishInstalling(_ view: NodeView) {
        switch installing.take() {
        case .certificates(let prepared, let areAgreed):
            announce(.discard(exchange(&statusPort.tls, with: prepared.statusTLS)))
            if !areAgreed { recordHeldBackFiles(of: prepared.configuration, view) }
            record(areAgreed ? .certificate : .reload, prepared.changes)
        case .file(let file, let prepared, let keys):
            announce(.discard(exchange(&statusPort.tls, with: prepared.statusTLS)))
            recordHeldBackFiles(of: prepared.configuration, view)
            certificates.watch(file.source.files)
            if view.configuration.hasPrivateKeys { System.forbidCoreDumps() }
            awaitsRestart = keys
            announce(.discard(exchange(&state.lastRead, with: file)))
            var text = prepared.changes
            for state in prepared.preview?.endedStates.prefix(5) ?? [] { text += "; \(state)" }
            if !keys.isEmpty {
                text += "; these changes take effect only after a restart: \(keys.joined(separator: ", "))"
            }
            if view.vips.fileDiffers, file.nodes.count > 1 {
                text += "; the VIPs change once a majority of the nodes has this file"
            }
            finish(problem: nil, changes: text, hasEffect: prepared.changes != Configuration.noChanges)
        default: break
        }
    }

    private func abortInstalling(_ reason: String, _ view: NodeView) {
        switch installing.take() {
        case .certificates(_, areAgreed: true):
            record(.certificate, "agreed certificates can't be used; the old ones stay: \(reason)", level: .error)
        case .containers:
            let summary = "changed containers can't be served: \(reason)"
            record(.containers, summary, level: .error)
            announce(.containersApplied(summary: summary))
        case .certificates: setCertificateError(reason, view)
        default: finish(problem: reason)
        }
    }

    private func finish(problem: String?, changes: String = "", hasEffect: Bool = false) {
        state.problem = problem
        state.isUnderWay = false
        if problem == nil { state.refusedText = nil }
        let text = problem.map { "nothing changed, \($0)" } ?? changes
        record(.reload, text, level: problem == nil ? .info : .error)
        for ticket in exchange(&tickets, with: []) { respond(ticket, problem == nil ? 200 : 409, text) }
        announce(.reloadFinished(problem: problem, changes: hasEffect ? changes : nil))
    }

    private func recordHeldBackFiles(of configuration: Configuration, _ view: NodeView) {
        let heldBack = configuration.source.heldBack
        setCertificateError(heldBack.problem, heldBack: heldBack, view)
    }

    private func saveCertificates(_ view: NodeView) {
        guard let failure = certificates.pollSaving(view.configuration.source.certificates) else { return }
        record(.reload, failure, level: .error)
    }

    /// - Parameter error: why some certificate files aren't used; nil: all are.
    private func setCertificateError(_ error: String?, heldBack: HeldBackCertificates? = nil, _ view: NodeView) {
        state.holdsBackCertificates = error != nil
        guard certificates.record(problem: error, heldBack, now: view.now, wallMs: view.wallMs) else { return }
        guard let text = certificates.problem else { return record(.reload, "the certificate files are valid again") }
        record(.reload, "certificates have changed and can't be used; the old ones stay: \(text)", level: .error)
    }
}

extension ServerPreview {
    /// Why the file must not be loaded; nil if it may.
    fileprivate var objection: String? {
        if let refusal = harms.refusal(consent: "use `triad apply FILE --yes`") { return refusal }
        if untested.isEmpty { return nil }
        return "no check result arrived in time for \(untested.listed(atMost: 5)). Reload again, or use `triad apply`"
    }
}

extension NodeView {
    /// A witness doesn't count, because it loads any file.
    fileprivate func peerUsesBackends(of file: Configuration) -> Bool {
        peers.filter { $0.isAlive && !isWitness($0.member) && !$0.sections.isEmpty }
            .contains { !file.sectionsDiffering(from: $0.sections).contains(.backends) }
    }

    /// nil when it is unknown, or when this node is the owner.
    fileprivate var ownersDigest: UInt64? { peers.first { $0.member == owner }?.configuration }
}

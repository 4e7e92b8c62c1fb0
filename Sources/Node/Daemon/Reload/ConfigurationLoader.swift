// ConfigurationLoader: the slow parts of a reload: reading files, preparing the data plane's settings, and describing
// errors and changes. Its functions run in the background.

import Gossip
import NodeCertificates
import NodeConfiguration
import NodeRollout
import NodeScout
import NodeSupport
import Proxy

final class ConfigurationLoader: Sendable {
    indirect enum Outcome: Sendable {
        /// The file as written, and the part of it that this process can apply.
        case file(Configuration, PreparedConfiguration, awaitsRestart: [String])
        case invalidFile(String)
        /// The configuration in use with new certificates, from the cluster or from files.
        case certificates(PreparedConfiguration, areAgreed: Bool)
        case containers(PreparedConfiguration)
        /// nil: the files that await consent are the same as before.
        case unchangedCertificates(error: String?, HeldBackCertificates?)
        case candidate(session: UInt64, Result<Candidate, ChangeError>)
    }

    /// What the servers of a file are judged by.
    struct AgreedServers {
        let table: BackendTable
        let names: [HostName: NameAnswer]
        let log: RevisionLog?
    }

    fileprivate let used: Configuration
    fileprivate let workers: Int
    /// What `limits.connections` can grow to.
    private let connectionsMax: Int
    fileprivate let site: SiteServers
    fileprivate let inputs: ServerInputs

    init(_ view: NodeView, _ dataPlane: any DataPlaneDriver, checks: Prober.Views) {
        used = view.configuration
        workers = dataPlane.workers
        connectionsMax = dataPlane.connectionSlots
        site = view.servers.site
        inputs = view.serverInputs(checks: checks)
    }

    func readFile(
        after previous: FileProposal, _ keyring: Keyring, _ servers: AgreedServers?, for purpose: LoadingPurpose
    ) -> Outcome {
        switch NodeFile(used).load(for: purpose) {
        case .failure(let problems): return .invalidFile(Self.text(problems))
        case .success(let fresh):
            if let objection = used.objection(toFilesOf: fresh) { return .invalidFile(objection) }
            var before = used
            var after = used.after(fresh, connectionsMax: connectionsMax)
            keyring.remember(after.gossip.keys, in: used.data)
            let keys = after.whatNeedsRestart(comparedTo: fresh)
            after.adoptDigests(of: fresh, without: Configuration.sections(named: keys))
            before.vips = previous.vips
            var preview: ServerPreview?
            // A revision was judged before the cluster agreed on it.
            if let servers, servers.log?.ends(with: fresh) != true, after.witness == nil,
                after.backends != used.backends
            {
                preview = ServerPreview(
                    from: used.located(by: servers.names), to: after.located(by: servers.names), servers.table,
                    label: "reload", scope: .overridden)
            }
            let prepared = PreparedConfiguration(
                after, by: self, changes: before.changes(to: after), preview: preview,
                holding: HeldServers.Plan(from: used, to: after))
            return .file(fresh, prepared, awaitsRestart: keys)
        }
    }

    func prepareCandidate(_ session: UInt64, _ held: FilesAwaitingConsent, text: () throws -> [UInt8]) -> Outcome {
        let result = Result {
            let fresh = try NodeFile(used).load(text(), for: .revision(held)).get()
            var after = used.after(fresh, connectionsMax: connectionsMax)
            // Sticky cookies are signed with the keys, and must stay valid on the other nodes.
            after.gossip.keys = used.gossip.keys
            return Candidate(after, agreed: used, workers: workers, inputs)
        }
        return .candidate(session: session, result.mapError { ChangeError(description: "\($0)") })
    }

    /// Rereads the certificates that the configuration in use names.
    /// - Parameter ownersDigest: the configuration digest of the VIP's owner; nil on the owner itself.
    func readCertificates(ownersDigest: UInt64?) -> Outcome {
        // A standby sees few SNI names but may have to serve all of them soon. Only the owner knows which are in use.
        let asked = Configuration.askedNames.lately
        let protected = ownersDigest != nil || asked.isEmpty ? used.servedCertificates.flatMap(\.names) : asked
        let file = NodeFile(used)
        var fresh: Configuration
        switch file.load(used.source.text, for: .renewal(asked: protected)) {
        case .failure(let problems): return .unchangedCertificates(error: Self.text(problems), nil)
        case .success(let loaded): fresh = loaded
        }
        // The owner's digest describes the certificates that it serves. It consents to the loss of names by serving these.
        if let ownersDigest, !fresh.source.heldBack.awaitingConsent.names.isEmpty,
            case .success(let accepted) = file.load(used.source.text, for: .renewal(asked: [])),
            UInt64(accepted.digest, radix: 16) == ownersDigest
        {
            fresh = accepted
        }
        var after = used
        after.adoptCertificates(of: fresh)
        guard
            (after.certificates, after.frontends, after.backends) != (used.certificates, used.frontends, used.backends)
        else {
            return .unchangedCertificates(error: fresh.source.heldBack.problem, fresh.source.heldBack)
        }
        return certificates(of: after, areAgreed: false)
    }

    func prepare(_ agreed: [TLSCertificate]) -> Outcome {
        var after = used
        after.agreedCertificates = agreed
        return certificates(of: after, areAgreed: true)
    }

    /// - Parameter candidate: that of a canary, whose clients need the current containers too.
    func prepare(_ containers: any SiteSource, beside candidate: Candidate?) -> Outcome {
        var (after, proposed) = (used, candidate?.configuration)
        after.discover(from: containers)
        proposed?.discover(from: containers)
        let candidate = proposed.map { Candidate($0, agreed: after, workers: workers, inputs) }
        return .containers(PreparedConfiguration(after, by: self, candidate: candidate))
    }

    private func certificates(of after: Configuration, areAgreed: Bool) -> Outcome {
        let changes = String(after.certificateChanges(after: used).cut(toBytes: EventLog.textBytesMax))
        return .certificates(PreparedConfiguration(after, by: self, changes: changes), areAgreed: areAgreed)
    }

    private static func text(_ problems: ConfigurationProblems) -> String {
        String(problems.description.cut(toBytes: EventLog.textBytesMax))
    }
}

/// A configuration with its TLS contexts and servers, of which a site may have thousands. The control thread only swaps it in.
final class PreparedConfiguration: Sendable {
    let configuration: Configuration
    let proxy: ProxySettings
    /// nil: the status port uses clear text.
    let statusTLS: TLSServer?
    /// How it differs from the configuration in use, for an event.
    let changes: String
    /// Replaces the candidate of a canary that is still running.
    let candidate: Candidate?
    /// The checks that a manual edit must pass first.
    let preview: ServerPreview?
    /// nil unless the file has changed.
    let holding: HeldServers.Plan?
    let servers: SiteServers
    /// The `ServerState.revision` that `servers` reflect.
    let revision: UInt64

    fileprivate init(
        _ configuration: Configuration, by loader: ConfigurationLoader, changes: String = "",
        candidate: Candidate? = nil, preview: ServerPreview? = nil, holding: HeldServers.Plan? = nil
    ) {
        self.preview = preview
        self.holding = holding
        revision = loader.inputs.revision
        (self.configuration, self.changes, self.candidate) = (configuration, changes, candidate)
        proxy = configuration.ownProxySettings(workers: loader.workers)
        statusTLS = configuration.statusTLS
        var seated = configuration
        seated.keepAgreed(of: loader.used)
        var servers = SiteServers(seated, loader.inputs)
        servers.shareStorage(with: loader.site)
        self.servers = servers
    }
}

extension Configuration {
    /// Describes how the served certificates differ from those of `before`, for an event.
    func certificateChanges(after before: Configuration) -> String {
        let (old, new) = (before.servedCertificates, servedCertificates)
        let (known, served) = (Set(old.map(\.fingerprint)), Set(new.map(\.fingerprint)))
        let fresh = new.filter { !known.contains($0.fingerprint) }
        let gone = old.filter { !served.contains($0.fingerprint) }
        if fresh.isEmpty, !gone.isEmpty {
            let text = gone.map { $0.names.first ?? $0.file }.listed(atMost: 3)
            return "certificates are no longer in use: \(text)"
        }
        let text = fresh.map { "\($0.names.first ?? $0.file) until \($0.lastDay)" }.listed(atMost: 3)
        return "new certificates are in use: \(text.isEmpty ? "CA or backend certificates" : text)"
    }

    /// The status port's TLS context; nil: clear text.
    var statusTLS: TLSServer? {
        guard status.usesTLS else { return nil }
        // The file's certificates come first, because commands identify the node by them.
        var settings = TLSServerSettings(certificates: certificates + agreedCertificates)
        // For clients that connect by address, without SNI: one certificate for each key type.
        var kinds: Set<TLSCertificate.KeyKind> = []
        settings.defaultCertificates = certificates.filter { kinds.insert($0.keyKind).inserted }
        settings.protocols = ["http/1.1"]
        return try? TLSServer(settings)
    }
}

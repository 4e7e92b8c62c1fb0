// AgreedCertificates: decodes the cluster's certificates for the other components, serves the ACME challenges, and tells
// the scout (the process that orders certificates) whether this node leads.

import Gossip
import NodeCertificates
import NodeConfiguration
import NodeStatus
import Proxy

final class AgreedCertificates: Component {
    private let scout: any ScoutDriver
    private let dataPlane: any DataPlaneDriver
    private var decoder: DocumentDecoder
    private var credentials = CredentialsDigest()
    @Output private var state: AgreedState

    init(_ drivers: Drivers, _ output: Output<AgreedState>) {
        (scout, dataPlane) = (drivers.scout, drivers.dataPlane)
        decoder = DocumentDecoder(challenges: Configuration.challenges, on: drivers.tasks)
        _state = output
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        // A reload may change the gossip keys, which decrypt the documents.
        case .started, .core(.documentsChanged), .configurationChanged(.file):
            credentials = view.configuration.dnsCredentialsDigest
            let documents = view.table.documents.published
            if !documents.isEmpty || view.configuration.acme.dns != nil { System.forbidCoreDumps() }
            decoder.update(documents, gossipKeys: view.documentKeys)
            publish()
            if decoder.isStalled {
                record(.certificate, "agreed certificates can't be read now: no thread can be started", level: .error)
            }
            sendDuty(view)
        case .secondElapsed:
            sendDuty(view)
            for event in scout.drainOutcomes() {
                record(.certificate, event.text, level: event.isGood ? .info : .warning)
            }
        case .tick: publish()
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        row[.dnsCredentials] = credentials.content
        row[.dnsCredentialsKey] = credentials.key
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        let differing = view.nodes(differingFrom: credentials, .dnsCredentials, key: .dnsCredentialsKey)
        let error = view.configuration.witness == nil ? view.configuration.acme.dns?.credentials.problem : nil
        if error != nil || !differing.isEmpty {
            situation.facts.append(
                DNSCredentialsFact(node: view.name(view.me), error: error, others: differing))
        }
    }

    private func publish() {
        guard let fresh = decoder.poll() else { return }
        announce(.discard(exchange(&state, with: fresh)))
        dataPlane.answer(
            fresh.proofs.filter { $0.type == .http }.map { HTTPChallenge(token: $0.token, text: $0.authorization) })
        announce(.agreedCertificatesChanged)
    }

    private func sendDuty(_ view: NodeView) {
        let duty = CertificateOrders.Duty(
            leads: view.maintainsDocuments, sites: view.configuration.orderedSites, acme: view.configuration.acme,
            challengeTypes: view.configuration.challengeTypes)
        scout.order(duty, view.table.documents.published, gossipKeys: view.documentKeys)
    }
}

extension Configuration {
    fileprivate var dnsCredentialsDigest: CredentialsDigest {
        guard let values = acme.dns?.credentials.values, witness == nil else { return CredentialsDigest() }
        return CredentialsDigest(of: values.map { "\($0)=\($1)" }, label: "dns credentials", in: self)
    }

    /// The ACME challenge types that the frontends can serve, best first. The CA connects to port 443 or 80, which may
    /// be forwarded to other ports.
    var challengeTypes: [ACMEProof.ChallengeType] {
        let secure = frontends.filter { $0.tlsOptions != nil }.map(\.port)
        let clear = frontends.filter { $0.tlsOptions == nil && $0.settings.mode == .http }.map(\.port)
        var challengeTypes: [ACMEProof.ChallengeType] = []
        if secure.contains(443) { challengeTypes.append(.tls) }
        if clear.contains(80) { challengeTypes.append(.http) }
        if !secure.isEmpty, !challengeTypes.contains(.tls) { challengeTypes.append(.tls) }
        if !clear.isEmpty, !challengeTypes.contains(.http) { challengeTypes.append(.http) }
        return challengeTypes
    }
}

// Runtime+Certificates: the control thread's part in the cluster's agreed certificates. It passes documents to the
// store for decoding, serves the resulting certificates, and tells the scout (the process that orders them) whether
// this node leads.

import Gossip
import NodeCertificates
import NodeConfiguration
import Proxy

extension Runtime {
    var documentKeys: [[UInt8]] { reloading.loader.keyring.documentKeys(configuration.gossip.keys) }

    /// Call it when the agreed documents or the keys that decrypt them change.
    func updateDocuments() {
        if let problem = reloading.loader.keyring.takeProblem() { log.log(.warning, problem) }
        let documents = core.table.documents.published
        if !documents.isEmpty { System.forbidCoreDumps() }
        do {
            try certificates.update(documents, Vault(gossipKeys: documentKeys))
        } catch {
            log.add(.certificate, "agreed certificates can't be read now: \(error)", level: .error)
        }
        tellDuty(duty(now: Instant.now))
    }

    func takeAgreedCertificates(now: Instant) {
        operations.answer { ticket, code, text in status.answer(ticket, status: code, text: text, now: now.nanoseconds)
        }
        guard let state = certificates.take() else { return }
        dataPlane.answer(
            state.proofs.filter { $0.way == .http }.map { HTTPChallenge(token: $0.token, text: $0.authorization) })
        page.isStale = true
        load(.agreedCertificates, now: now)
    }

    /// Starts serving new certificates, from files or agreed by the cluster.
    func serve(_ fresh: PreparedConfiguration, _ news: String, now: Instant) {
        let isOfFiles = fresh.configuration.agreedCertificates == configuration.agreedCertificates
        do throws(ProxyProblem) {
            try dataPlane.apply(fresh.proxy)
        } catch {
            if isOfFiles { return refuseCertificates("\(error)") }
            return log.add(
                .certificate, "agreed certificates can't be used; the old ones stay: \(error)", level: .error)
        }
        if isOfFiles { noteCertificates(fresh.configuration.source.certificateProblem) }
        use(fresh.configuration, statusTLS: fresh.statusTLS)
        published.stale = .all
        log.add(isOfFiles ? .reload : .certificate, news)
        tellConfiguration(now: now)
    }

    /// - Parameter problem: why some files aren't used; nil: all are.
    func noteCertificates(_ problem: String? = nil) {
        if let problem { return refuseCertificates(problem) }
        if reloading.certificateProblem == nil { return }
        reloading.certificateProblem = nil
        log.add(.reload, "the certificate files are valid again")
    }

    func refuseCertificates(_ reason: String) {
        reloading.looksAgainAt = Instant.now.advanced(by: Reloading.certificateRetry)
        let text = String(reason.cut(toBytes: EventLog.textBytesMax))
        if reloading.certificateProblem == text { return }
        reloading.certificateProblem = text
        log.add(.reload, "certificates have changed and can't be used; the old ones stay: \(text)", level: .error)
    }

    /// The configuration digest of the VIP's owner; nil when it is unknown or this node is the owner.
    func ownersDigest(now: Instant) -> UInt64? {
        guard let owner = core.owner(now: now), owner != me else { return nil }
        return core.peerStatus(now: now).first { $0.member == owner }?.configuration
    }

    private func tellDuty(_ duty: CertificateOrders.Duty) {
        scout.order(duty, core.table.documents.published, gossipKeys: documentKeys)
    }

    /// The certificates to order, and whether this node orders them.
    private func duty(now: Instant) -> CertificateOrders.Duty {
        CertificateOrders.Duty(
            leads: core.hasAppliedOwnTerm && core.hasQuorum(now: now) && core.wireVersion >= WireVersion.documents,
            sites: configuration.orderedSites, acme: configuration.acme, ways: configuration.proofWays)
    }

    func tellOrders(now: Instant) {
        // Retry rejected files: a certificate may have become valid, the kept one may expire, or the owner may have
        // accepted it.
        if reloading.certificateProblem != nil,
            now >= reloading.looksAgainAt || reloading.ownersDigest != ownersDigest(now: now)
        {
            reloading.looksAgainAt = now.advanced(by: Reloading.certificateRetry)
            load(.certificates, now: now)
        }
        let duty = duty(now: now)
        tellDuty(duty)
        if duty.leads, proposals.tidiedTerm != core.term {
            proposals.tidiedTerm = core.term
            // Discard the unfinished writes of earlier terms. A writer that is still active is refused and starts
            // again.
            for name in core.table.documents.unfinished {
                feed(.propose(.discard(document: name, revision: 0), nextRequest()), now: now)
            }
        }
        for news in scout.takeNews() { log.add(.certificate, news.text, level: news.isGood ? .info : .warning) }
    }
}

extension Configuration {
    /// The ACME challenge types to try, best first. The CA connects to port 443 or 80, which may be forwarded to other
    /// ports.
    var proofWays: [ACMEProof.Way] {
        if acme.dns != nil { return [.dns] }
        let secure = frontends.filter { $0.tlsOptions != nil }.map(\.port)
        let clear = frontends.filter { $0.tlsOptions == nil && $0.settings.mode == .http }.map(\.port)
        var ways: [ACMEProof.Way] = []
        if secure.contains(443) { ways.append(.tls) }
        if clear.contains(80) { ways.append(.http) }
        if !secure.isEmpty, !ways.contains(.tls) { ways.append(.tls) }
        if !clear.isEmpty, !ways.contains(.http) { ways.append(.http) }
        return ways
    }
}

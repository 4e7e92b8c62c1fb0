// Runtime+Certificates: what the control thread has to do with certificates that the cluster has agreed on: it hands documents over to
// be read, has clients meet what comes of them, and tells the scout, which orders them, whether this node leads.

import Gossip
import Proxy
import NodeCertificates
import NodeConfiguration

extension Runtime {
    /// The agreed documents have changed, or the keys that they are read with.
    func updateDocuments() {
        let documents = core.table.documents.published
        if !documents.isEmpty { System.forbidCoreDumps() }
        do {
            try certificates.update(documents, Vault(gossipKeys: configuration.gossip.keys))
        } catch {
            log.add(.certificate, "agreed certificates can't be read now: \(error)", level: .error)
        }
        tellDuty(duty(now: Self.now()))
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

    /// Has clients meet other certificates: of files, or agreed ones.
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
        log.add(.reload, "the files with certificates are good again")
    }

    func refuseCertificates(_ reason: String) {
        reloading.looksAgainAt = Self.now().advanced(by: Reloading.patience)
        let text = String(reason.cut(toBytes: EventLog.textBytesMax))
        if reloading.certificateProblem == text { return }
        reloading.certificateProblem = text
        log.add(.reload, "certificates have changed and can't be used; the old ones stay: \(text)", level: .error)
    }

    /// The configuration of the VIP's owner; nil when it isn't known, and at that node.
    func ownersDigest(now: Instant) -> UInt64? {
        guard let owner = core.owner(now: now), owner != me else { return nil }
        return core.peerStatus(now: now).first { $0.member == owner }?.configuration
    }

    private func tellDuty(_ duty: CertificateOrders.Duty) {
        scout.order(duty, core.table.documents.published, gossipKeys: configuration.gossip.keys)
    }

    /// What the file has the cluster order, and whether that is this node's part.
    private func duty(now: Instant) -> CertificateOrders.Duty {
        CertificateOrders.Duty(
            leads: core.hasAppliedOwnTerm && core.hasQuorum(now: now) && core.wireVersion >= WireVersion.documents,
            sites: configuration.orderedSites, acme: configuration.acme, ways: configuration.proofWays)
    }

    func tellOrders(now: Instant) {
        // A certificate that isn't valid yet will be, and the one that is kept for it ends; or the VIP's owner has found it good.
        if reloading.certificateProblem != nil,
            now >= reloading.looksAgainAt || reloading.ownersDigest != ownersDigest(now: now)
        {
            reloading.looksAgainAt = now.advanced(by: Reloading.patience)
            load(.certificates, now: now)
        }
        let duty = duty(now: now)
        tellDuty(duty)
        if duty.leads, proposals.tidiedTerm != core.term {
            proposals.tidiedTerm = core.term
            // Whoever is still at it is refused, and begins again.
            for name in core.table.documents.unfinished {
                feed(.propose(.discard(document: name, revision: 0), nextRequest()), now: now)
            }
        }
        for news in scout.takeNews() { log.add(.certificate, news.text, level: news.isGood ? .info : .warning) }
    }
}

extension Configuration {
    /// How an authority can see that a name leads here, the best way first: it comes to port 443 or 80, from where other ports may be
    /// forwarded.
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

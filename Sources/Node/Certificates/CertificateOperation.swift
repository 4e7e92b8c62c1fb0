// CertificateOperation: works out the writes of `triad certificates add`, `remove` and `renew`. Pure, apart from OpenSSL.

import Gossip
package import NodeConfiguration
package import Proxy

package enum CertificateOperation: Sendable, Equatable {
    /// The PEM text holds the certificate, its chain and its private key.
    case add(pem: String)
    case remove(name: String)
    case renew(name: String)

    /// The writes of an operation, and the response once all have succeeded.
    package struct Edit: Sendable {
        package var changes: [DocumentChange] = []
        package var status = 200
        package var text: String
        /// Replaces `text` if a live node lags behind.
        package var partialText: String?
    }

    /// - Parameters:
    ///   - sites: the ACME certificates in the configuration.
    ///   - directory: the CA's directory URL.
    ///   - files: the certificates in use that come from files.
    package func edit(
        _ state: AgreedState, _ vault: Vault, sites: [OrderedSite], directory: String, files: [TLSCertificate],
        wallMs: Int64
    ) -> Edit {
        var plans: [SitePlan] { sites.map { SitePlan($0, directory: directory, state) } }
        do throws(DocumentError) {
            switch self {
            case .add(let pem): return try Self.add(pem, state, vault, files: files, wallMs: wallMs)
            case .remove(let name):
                return try Self.forgetRecords(at: name, state, vault) ?? Self.remove(name, state, plans)
            case .renew(let name): return try Self.renew(name, vault, plans)
            }
        } catch { return Edit(status: 503, text: error.description) }
    }

    /// The certificate that serves the names of `certificate` now.
    /// - Parameter served: in the order in which clients get them.
    private static func predecessor(of certificate: TLSCertificate, in served: [TLSCertificate]) -> TLSCertificate? {
        served.first { $0.names.contains(where: certificate.names.contains) }
            ?? served.first { former in certificate.names.contains { KeptCertificates.has($0, Set(former.names)) } }
    }

    private static func add(
        _ pem: String, _ state: AgreedState, _ vault: Vault, files: [TLSCertificate], wallMs: Int64
    ) throws(DocumentError) -> Edit {
        let certificate: TLSCertificate
        do throws(TLSError) {
            certificate = try TLSCertificate("the file", pem: Array(pem.utf8))
        } catch { return Edit(status: 409, text: error.description) }
        let now = Int(wallMs / 1_000)
        if let objection = certificate.objection(now: now) { return Edit(status: 409, text: objection) }
        let former = predecessor(of: certificate, in: state.certificates.map(\.certificate) + files)
        if let former, let flaw = certificate.regression(from: former, now: now) {
            return Edit(status: 409, text: "\(certificate.file): \(flaw)")
        }
        // The ID includes the key type, so that RSA and ECDSA certificates for the same names can coexist.
        let id = DocumentID.make(["", certificate.keyKind.rawValue] + certificate.names.sorted())
        if state.certificate(id) == nil, state.certificates.count >= Limits.certificatesMax {
            return Edit(
                status: 409, text: "the cluster keeps at most \(Limits.certificatesMax) certificates; remove one")
        }
        let agreed = AgreedCertificate(names: certificate.names, directory: "", pem: certificate.pem)
        let (name, names) = (AgreedCertificate.name(of: id), certificate.names.joined(separator: ", "))
        var subject = "the certificate for \(names), valid until \(certificate.lastDay)"
        // The command itself is the operator's consent.
        if let former, let doubt = certificate.doubt(replacing: former, now: now), case .unknownIssuer = doubt {
            subject += "\nwarning: \(doubt), unless clients trust it directly"
        }
        return Edit(
            changes: [try DocumentChange(name, agreed.bytes, replacing: state.revisions[name] ?? 0, sealedBy: vault)],
            text: "done: all live nodes have \(subject)",
            partialText: "done: a quorum, but not yet every live node, has \(subject)")
    }

    /// Gives up the TXT records at a name; nil unless the leader has failed to delete one there.
    private static func forgetRecords(at name: String, _ state: AgreedState, _ vault: Vault) throws(DocumentError)
        -> Edit?
    {
        var changes: [DocumentChange] = []
        for id in state.records.keys.sorted() {
            var (list, revision) = state.recordList(id)
            guard list.entries.contains(where: { $0.record.name == name && !$0.problem.isEmpty }) else { continue }
            list.entries.removeAll { $0.record.name == name }
            let bytes = list.entries.isEmpty ? nil : list.bytes
            changes.append(try DocumentChange(AgreedRecords.name(of: id), bytes, replacing: revision, sealedBy: vault))
        }
        return changes.isEmpty
            ? nil : Edit(changes: changes, text: "done: Triad no longer tries to delete the TXT records of \(name)")
    }

    private static func remove(_ name: String, _ state: AgreedState, _ plans: [SitePlan]) -> Edit {
        func deletion(_ name: String) -> DocumentChange {
            DocumentChange(name: name, bytes: nil, replaced: state.revisions[name] ?? 0)
        }
        if state.unreadable.contains(name) {
            return Edit(changes: [deletion(name)], text: "done: the unreadable document was removed")
        }
        let found = state.certificates.filter { $0.certificate.names.contains(name) }
        let free = found.filter { entry in !plans.contains { $0.id == entry.id } }
        if found.isEmpty {
            return Edit(
                status: 404, text: "the cluster has no certificate for \(name); `triad certificates` lists those it has"
            )
        }
        if free.isEmpty {
            let remedy =
                "first remove the name from the configuration: from `certificates`, or from the routes and rules"
            return Edit(status: 409, text: "the certificate for \(name) is managed by ACME; \(remedy)")
        }
        return Edit(
            changes: free.map { deletion(AgreedCertificate.name(of: $0.id)) },
            text: "done: the certificate was removed from the cluster")
    }

    private static func renew(_ name: String, _ vault: Vault, _ plans: [SitePlan]) throws(DocumentError) -> Edit {
        guard let plan = plans.first(where: { $0.site.names.contains(name) }) else {
            return Edit(status: 404, text: "the configuration has no ACME certificate for \(name)")
        }
        var order = plan.order?.order ?? AgreedOrder(names: plan.site.names, directory: plan.directory)
        let isInProgress = !order.key.isEmpty && order.failures == 0
        if isInProgress { return Edit(status: 409, text: "a certificate for \(name) is already being ordered") }
        (order.notBeforeMs, order.isWanted) = (0, true)
        let document = AgreedOrder.name(of: plan.id)
        return Edit(
            changes: [try DocumentChange(document, order.bytes, replacing: plan.orderRevision, sealedBy: vault)],
            text: "the leader will order a new certificate for \(name); run `triad certificates` to see the result")
    }
}

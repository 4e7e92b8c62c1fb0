// ScoutCoder+Names: encodes and decodes DNS answers, certificate orders and agreed documents.

import Gossip
import NodeCertificates
import NodeConfiguration
import NodeSupport
import Proxy

extension ScoutCoder {
    mutating func name(_ name: inout HostName) {
        text(&name.name)
        port(&name.port)
    }

    mutating func found(_ names: inout [HostName: NameAnswer]) {
        entries(&names, (HostName(name: ""), NameAnswer())) { coder, name, answer in
            coder.name(&name)
            coder.addresses(&answer.latest)
            coder.addresses(&answer.recent)
            coder.entries(&answer.shares, (.nowhere, ServerShare())) { coder, address, share in
                coder.address(&address)
                coder.number(&share.weight)
                coder.flag(&share.isBackup)
            }
            coder.text(&answer.problem)
            coder.text(&answer.warning)
            coder.flag(&answer.isGone)
        }
    }

    /// - Parameter first: a placeholder entry to decode into.
    private mutating func entries<Key: Hashable, Value>(
        _ entries: inout [Key: Value], _ first: (Key, Value),
        _ code: (inout Self, inout Key, inout Value) -> Void
    ) {
        var pairs = entries.map { ($0.key, $0.value) }
        list(&pairs, first) { coder, pair in code(&coder, &pair.0, &pair.1) }
        entries = Dictionary(pairs) { first, _ in first }
    }

    mutating func duty(_ duty: inout CertificateOrders.Duty) {
        flag(&duty.leads)
        list(&duty.sites, OrderedSite(names: [])) { coder, site in
            coder.texts(&site.names)
            coder.text(&site.email)
            coder.optional(&site.challenge, .dns) { $0.choice(&$1) }
        }
        text(&duty.acme.directory)
        flag(&duty.acme.isStaging)
        trust(&duty.acme.caBundle)
        optional(&duty.acme.account, Configuration.ExternalAccount()) { coder, account in
            coder.text(&account.id)
            coder.block(&account.key)
        }
        optional(&duty.acme.dns, Configuration.DNSSection()) { coder, dns in
            coder.texts(&dns.command)
            coder.optional(&dns.provider, .cloudflare) { $0.choice(&$1) }
            coder.entries(&dns.credentials.values, ("", "")) { coder, name, value in
                coder.text(&name)
                coder.text(&value)
            }
            coder.text(&dns.credentials.problem)
            coder.addresses(&dns.resolvers)
            coder.duration(&dns.timeout)
            coder.duration(&dns.wait)
            coder.flag(&dns.hasFixedWait)
            coder.flag(&dns.followsCNAME)
        }
        text(&duty.acme.profile)
        list(&duty.challengeTypes, .http) { $0.choice(&$1) }
        texts(&duty.quarantined)
    }

    mutating func documents(_ documents: inout [Document]) {
        list(&documents, Document(name: "", revision: 0, bytes: [])) { coder, document in
            var (name, revision, bytes) = (document.name, document.revision, document.bytes)
            coder.text(&name)
            coder.number(&revision)
            coder.block(&bytes)
            document = Document(name: name, revision: revision, bytes: bytes)
        }
    }

    mutating func change(_ change: inout DocumentChange) {
        var (number, name, bytes, replaced) = (change.number, change.name, change.bytes, change.replaced)
        self.number(&number)
        text(&name)
        optional(&bytes, []) { $0.block(&$1) }
        self.number(&replaced)
        change = DocumentChange(number: number, name: name, bytes: bytes, replaced: replaced)
    }

    /// The result of a document change.
    mutating func result(_ result: inout Result<WrittenDocument, DocumentError>) {
        var written = try? result.get()
        var problem = DocumentError(description: "")
        if case .failure(let known) = result { problem = known }
        optional(&written, WrittenDocument(revision: 0, isEverywhere: false)) { coder, written in
            coder.number(&written.revision)
            coder.flag(&written.isEverywhere)
        }
        text(&problem.description)
        flag(&problem.isOvertaken)
        if let written { result = .success(written) } else { result = .failure(problem) }
    }
}

// AgreedState: the certificates, orders and accounts decoded from the replicated documents. Pure, apart from OpenSSL.

package import Gossip
package import Proxy

package struct AgreedState: Sendable {
    package struct Certificate: Sendable, Equatable {
        let id: String
        let revision: UInt64
        let agreed: AgreedCertificate
        package let certificate: TLSCertificate
    }

    package struct Order: Sendable, Equatable {
        let id: String
        let revision: UInt64
        package let order: AgreedOrder
    }

    /// The newest first.
    package private(set) var certificates: [Certificate] = []
    private(set) var orders: [Order] = []
    private(set) var accounts: [String: SigningKey] = [:]
    /// By the certificate's id.
    private(set) var records: [String: AgreedRecords] = [:]
    /// Documents that aren't encrypted with the current gossip key, with their plaintext.
    package private(set) var aged: [(document: Document, bytes: [UInt8])] = []
    /// Names of the documents that no known key decrypts.
    package private(set) var unreadable: [String] = []
    /// Why documents that were decrypted can't be used on this node.
    package private(set) var problems: [String] = []
    /// The revision of every document, by name.
    package private(set) var revisions: [String: UInt64] = [:]
    /// The plaintext of the readable documents, by name.
    private var texts: [String: [UInt8]] = [:]
    /// The positions in `certificates` and `orders`, by id.
    private var certificateIndices: [String: Int] = [:]
    private var orderIndices: [String: Int] = [:]
    private var vault = Vault(gossipKeys: [])

    private static let configuration = "configuration"

    package init() {}

    /// - Parameter former: the previous state. It avoids parsing certificates again, and keeps documents readable whose
    ///   key was removed from the configuration too early.
    init(_ documents: [Document], _ vault: Vault, former: AgreedState) {
        self.vault = vault
        let aged = Set(former.aged.map(\.document.name))
        for document in documents where !document.name.hasPrefix(DocumentTable.releasesPrefix) {
            revisions[document.name] = document.revision
            // The configuration's revision history isn't needed to serve clients, and a single node without a key
            // doesn't encrypt it.
            let isNeeded = document.name != Self.configuration
            let isKnown = isNeeded && former.revisions[document.name] == document.revision
            let known = isKnown ? former.texts[document.name] : nil
            // Thousands of documents stay the same when one changes.
            let same = vault == former.vault ? known.map { (bytes: $0, isCurrent: !aged.contains(document.name)) } : nil
            guard let (bytes, isCurrent) = same ?? vault.open(document) ?? known.map({ ($0, false) }) else {
                if isNeeded { unreadable.append(document.name) }
                continue
            }
            texts[document.name] = bytes
            if !isCurrent { self.aged.append((document, bytes)) }
            if let problem = decode(document, bytes, former) { problems.append("\(document.name): \(problem)") }
        }
        certificates.sort { ($0.certificate.validFrom, $0.revision) > ($1.certificate.validFrom, $1.revision) }
        for (index, entry) in certificates.enumerated() { certificateIndices[entry.id] = index }
    }

    /// Decodes a document into this state, and returns the problem if that fails. Unknown kinds are ignored.
    private mutating func decode(_ document: Document, _ bytes: [UInt8], _ former: AgreedState) -> String? {
        let parts = document.name.split(separator: ".", maxSplits: 1).map(String.init)
        guard parts.count == 2 else { return nil }
        let (kind, id) = (parts[0], parts[1])
        let unreadable = "a later version of Triad wrote it; upgrade this node"
        switch kind {
        case "certificate":
            if let known = former.certificate(id), known.revision == document.revision {
                certificates.append(known)
                return nil
            }
            guard let agreed = AgreedCertificate(bytes) else { return unreadable }
            do throws(TLSError) {
                let origin = "\(agreed.names.first ?? id) (\(agreed.directory.isEmpty ? "added" : "ordered"))"
                let certificate = try TLSCertificate(origin, pem: Array(agreed.pem.utf8))
                certificates.append(
                    Certificate(id: id, revision: document.revision, agreed: agreed, certificate: certificate))
            } catch { return error.description }
        case "order":
            guard let order = AgreedOrder(bytes) else { return unreadable }
            orderIndices[id] = orders.count
            orders.append(Order(id: id, revision: document.revision, order: order))
        case "records":
            guard let list = AgreedRecords(bytes) else { return unreadable }
            records[id] = list
        case "account":
            guard let key = AgreedAccount.key(bytes) else { return unreadable }
            accounts[id] = key
        default: break
        }
        return nil
    }

    func certificate(_ id: String) -> Certificate? { certificateIndices[id].map { certificates[$0] } }

    func order(_ id: String) -> Order? { orderIndices[id].map { orders[$0] } }

    func recordList(_ id: String) -> (list: AgreedRecords, revision: UInt64) {
        (records[id] ?? AgreedRecords(), revisions[AgreedRecords.name(of: id)] ?? 0)
    }

    /// The TXT records that couldn't be deleted, each with the cause and the remedy.
    package var leftoverRecords: [String] {
        records.values.flatMap(\.entries).filter { !$0.problem.isEmpty }.map {
            "\($0.text): \($0.problem). Correct that, or delete the record manually and "
                + "run `triad certificates remove \($0.record.name)`"
        }.sorted()
    }

    /// The first name of each certificate from `triad certificates add`.
    package var addedNames: [String] {
        certificates.filter { $0.agreed.directory.isEmpty }.compactMap { $0.agreed.names.first }
    }

    /// The challenge responses that every node serves.
    package var proofs: [ACMEProof] { orders.flatMap(\.order.proofs) }
}

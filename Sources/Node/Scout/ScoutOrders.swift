// ScoutOrders: orders certificates in the scout, using the same `CertificateStore` type as the main process. Changes to
// agreed documents go to the main process, which proposes them to the cluster.

import Gossip
import NodeCertificates
import NodeConfiguration
import Proxy

struct ScoutOrders {
    /// Readable when there are changes to forward, or the store has decoded new documents.
    let descriptors: [Int32]

    private let store: CertificateStore
    private let orders: CertificateOrders
    private var documents: [String: Document] = [:]
    /// Held back until the store has decoded the documents; otherwise all certificates would seem to be missing.
    private var duty: CertificateOrders.Duty?

    init() throws(SystemError) {
        store = try CertificateStore(challenges: Configuration.challenges)
        orders = try CertificateOrders(store)
        descriptors = [store.desk.descriptor, store.descriptor]
    }

    mutating func take(_ fresh: [Document], gone: [String], gossipKeys: [[UInt8]]) throws(SystemError) {
        // The documents hold private keys.
        System.forbidCoreDumps()
        for name in gone { documents[name] = nil }
        for document in fresh { documents[document.name] = document }
        try store.update(documents.values.sorted { $0.name < $1.name }, Vault(gossipKeys: gossipKeys))
    }

    /// `settle` passes it on.
    mutating func take(_ duty: CertificateOrders.Duty) { self.duty = duty }

    func finish(_ number: UInt64, _ result: Result<WrittenDocument, DocumentProblem>) {
        store.desk.finish(DocumentChange(number: number, name: "", bytes: nil, replaced: 0), result)
    }

    /// Call it after each of the above, and when one of the descriptors is readable.
    /// - Returns: the changes to pass on.
    mutating func settle() throws(SystemError) -> [DocumentChange] {
        store.desk.clear()
        _ = store.take()
        let revisions = store.state.revisions
        if let duty, !duty.leads || documents.values.allSatisfy({ revisions[$0.name] == $0.revision }) {
            self.duty = nil
            try orders.take(duty, hasDocuments: !documents.isEmpty)
        }
        var changes: [DocumentChange] = []
        while let change = store.desk.next() { changes.append(change) }
        return changes
    }

    func takeNews() -> [CertificateOrders.News] { orders.takeNews() }
}

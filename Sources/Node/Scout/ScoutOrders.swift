// ScoutOrders: orders certificates in the scout. Changes to agreed documents go to the main process, which proposes
// them to the cluster.

import Glibc
import Gossip
import NodeCertificates
import NodeSupport
import Proxy

struct ScoutOrders {
    /// Signaled when there is a change to forward, or new documents are decoded.
    let wake: SignaledState<Void>

    private var decoder: DocumentDecoder
    private let store: CertificateStore
    private let orders: CertificateOrders
    private var documents: [String: Document] = [:]
    /// Held back until the store has decoded the documents; otherwise all certificates would seem to be missing.
    private var duty: CertificateOrders.Duty?

    init() throws(SystemError) {
        wake = try SignaledState(())
        decoder = DocumentDecoder(on: ThreadRunner(waking: wake))
        store = try CertificateStore(waking: wake)
        orders = try CertificateOrders(store)
    }

    mutating func update(_ fresh: [Document], gone: [String], gossipKeys: [[UInt8]]) {
        // The documents hold private keys.
        System.forbidCoreDumps()
        for name in gone { documents[name] = nil }
        for document in fresh { documents[document.name] = document }
        decoder.update(documents.values.sorted { $0.name < $1.name }, gossipKeys: gossipKeys)
    }

    /// `flush` passes it on.
    mutating func update(_ duty: CertificateOrders.Duty) { self.duty = duty }

    func finish(_ number: UInt64, _ result: DocumentResult) { store.finish(number, result) }

    /// Call it after each of the above, and when `wake` is signaled.
    /// - Returns: the change to pass on.
    mutating func flush() throws(SystemError) -> DocumentChange? {
        wake.drain()
        store.update(decoder.poll(), decoder.vault)
        if decoder.isStalled { throw SystemError(call: "pthread_create", code: EAGAIN) }
        let revisions = store.state.revisions
        if let duty, !duty.leads || documents.values.allSatisfy({ revisions[$0.name] == $0.revision }) {
            self.duty = nil
            try orders.update(duty, hasDocuments: !documents.isEmpty)
        }
        return store.nextChange()
    }

    func drainOutcomes() -> [CertificateOrders.Outcome] { orders.drainOutcomes() }
}

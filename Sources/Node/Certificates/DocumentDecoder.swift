// DocumentDecoder: decrypts and parses the replicated documents in the background. The daemon and the scout each have
// one.

package import Gossip
package import NodeSupport
package import Proxy

package struct DocumentDecoder {
    package private(set) var vault = Vault(gossipKeys: [])
    private var documents: [Document] = []
    private var isStale = false
    private var state = AgreedState()
    private let challenges: TLSChallenges?
    private let task: BackgroundTask<AgreedState>

    /// - Parameter challenges: receives the tls-alpn-01 certificates that the frontends present to the CA.
    package init(challenges: TLSChallenges? = nil, on runner: any WorkRunner) {
        (self.challenges, task) = (challenges, BackgroundTask("documents", on: runner))
    }

    /// After `poll`: the system had no room for a thread. The next `poll` tries again.
    package var isStalled: Bool { isStale && !task.isPending }

    package mutating func update(_ documents: [Document], gossipKeys: [[UInt8]]) {
        let vault = Vault(gossipKeys: gossipKeys)
        if documents != self.documents || vault != self.vault && !documents.isEmpty { isStale = true }
        (self.documents, self.vault) = (documents, vault)
    }

    /// Call it after `update`, and when the runner has woken the caller.
    /// - Returns: the state, if it has changed.
    package mutating func poll() -> AgreedState? {
        let fresh = task.take()
        if let fresh { state = fresh }
        guard isStale else { return fresh }
        isStale = !task.start { [documents, vault, challenges, former = state] in
            let state = AgreedState(documents, vault, former: former)
            if state.proofs != former.proofs { challenges?.replace(Self.certificates(for: state.proofs)) }
            return state
        }
        return fresh
    }

    private static func certificates(for proofs: [ACMEProof]) -> [String: TLSCertificate] {
        var certificates: [String: TLSCertificate] = [:]
        for proof in proofs where proof.type == .tls {
            certificates[proof.name] = try? SigningKey().challenge(for: proof.name, digest: proof.digest)
        }
        return certificates
    }
}

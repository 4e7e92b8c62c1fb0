// NodeTrust: by what a command knows that it speaks with a node, where status ports speak HTTPS.
//
// The nodes' certificates are those of the sites that they serve, and say nothing of the nodes' addresses. So on a machine with the
// cluster's configuration a command expects exactly those certificates. Elsewhere the certificate has to be good for the URL.

import Proxy
import NodeBase

struct NodeTrust {
    static let remedy = "name its authority, or the certificate itself: TRIAD_CA=FILE"

    let settings: TLSClientSettings
    /// Fingerprints; nil: what `settings` accept.
    private var expected: [String]?

    /// The ways to try, one after the other.
    static func known(for url: StatusURL) -> [NodeTrust?] {
        var verified = TLSClientSettings(name: url.host)
        if let file = Environment.variable("TRIAD_CA"), !file.isEmpty {
            guard let authorities = try? CABundle(file: file) else { return [NodeTrust(settings: verified)] }
            verified.trust = .authorities(authorities)
            return [NodeTrust(expecting: authorities.fingerprints), NodeTrust(settings: verified)]
        }
        let own = LocalNode.certificates
        return (own.isEmpty ? [] : [NodeTrust(expecting: own)]) + [NodeTrust(settings: verified)]
    }

    private init(settings: TLSClientSettings) { self.settings = settings }

    private init(expecting fingerprints: [String]) {
        var settings = TLSClientSettings()
        settings.trust = .anyone
        self.settings = settings
        expected = fingerprints
    }

    /// After the handshake, and before anything is said.
    func accepts(_ peer: TLSPeer?) -> Bool {
        guard let expected else { return true }
        return peer.map { expected.contains($0.fingerprint) } ?? false
    }
}

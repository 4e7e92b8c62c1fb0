// NodeTrust: how a command authenticates a node whose status port uses HTTPS.
//
// A node presents the certificates of the sites that it serves, which don't cover the node's address. On a machine with
// the cluster's configuration, a command therefore pins those certificates. Elsewhere the certificate must match the
// URL.

import NodeHTTPClient
import NodeSupport
import Proxy

struct NodeTrust {
    static let remedy = "to trust it, set TRIAD_CA=FILE to its CA or to the certificate itself"

    let settings: TLSClientSettings
    /// The pinned fingerprints; nil: any certificate that `settings` accept.
    private var expected: [String]?

    /// The verification methods to try, in order.
    static func known(for url: StatusURL, caFile: String? = Environment.variable("TRIAD_CA")) throws(HTTPError)
        -> [NodeTrust]
    {
        func verified(by trust: TLSClientSettings.Trust) -> [NodeTrust] {
            [url.host, url.ownHost].compactMap(\.self).map { name in
                var settings = TLSClientSettings(name: name)
                settings.trust = trust
                return NodeTrust(settings: settings)
            }
        }
        if let file = caFile, !file.isEmpty {
            do {
                let caBundle = try CABundle(file: file)
                return [NodeTrust(expecting: caBundle.fingerprints)] + verified(by: .bundle(caBundle))
            } catch {
                // The system's CAs would accept more certificates than the user asked for.
                throw HTTPError(description: "TRIAD_CA: \(error); name a file of PEM certificates, or unset it")
            }
        }
        let own = LocalNode.certificates
        return (own.isEmpty ? [] : [NodeTrust(expecting: own)]) + verified(by: .system)
    }

    private init(settings: TLSClientSettings) { self.settings = settings }

    private init(expecting fingerprints: [String]) {
        var settings = TLSClientSettings()
        settings.trust = .anyone
        self.settings = settings
        expected = fingerprints
    }

    /// Checks the pin. Call it after the handshake and before sending anything.
    func accepts(_ peer: TLSPeer?) -> Bool {
        guard let expected else { return true }
        return peer.map { expected.contains($0.fingerprint) } ?? false
    }
}

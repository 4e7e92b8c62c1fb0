// LocalNode: the default URL, admin token and certificates for commands. They come from the configuration in
// /etc/triad, which the package and the service use.

import NodeConfiguration
import NodeSupport
import Proxy

package enum LocalNode {
    private static let folder = "/etc/triad"
    package static let file = "\(folder)/triad.json5"
    package static let tokenFile = "\(folder)/admin.token"

    /// The fingerprints of the certificates that the status ports may present, as far as this user can read them.
    static var certificates: [String] {
        configuration["certificates"].elements.flatMap { entry -> [String] in
            guard let name = entry["file"].text else { return [] }
            let path = name.hasPrefix("/") ? name : "\(folder)/\(name)"
            let files =
                Disk.names(in: path).map {
                    CertificateFolder.entries(path, $0) { Disk.names(in: $0) ?? [] }.map(\.file)
                }
                ?? [path]
            return files.filter(Disk.isRegularFile).flatMap { (try? CABundle(file: $0).fingerprints) ?? [] }
        }
    }

    /// Whether the configuration has this address for a node or for the status port.
    static func isInCluster(_ address: SocketAddress) -> Bool {
        let file = configuration
        return (file["nodes"].elements + [file["status"]]).contains {
            SocketAddress(address: $0["address"].text ?? "", port: 0)?.hasSameHost(as: address) == true
        }
    }

    /// The parsed configuration; a missing value if the file doesn't exist or can't be read.
    private static var configuration: JSONValue {
        guard let bytes = try? Disk().read(file, limit: 4 << 20),
            let text = try? SavedText.decode(bytes)
        else { return JSONValue(nil) }
        return JSONValue(JSON5.parse(Array(text.utf8)).value)
    }

    /// The URL of the local node's status port, with defaults for anything that isn't configured.
    package static var url: String {
        let status = configuration["status"]
        let port = UInt16(clamping: status["port"].count)
        let address = status["address"].text ?? ""
        let isAny = ["", "0.0.0.0", "::"].contains(address)
        let host = isAny ? "127.0.0.1" : address.contains(":") ? "[\(address)]" : address
        let scheme = status["tls"].flag ? "https" : "http"
        return "\(scheme)://\(host):\(port == 0 ? StatusURL.standardPort : port)"
    }
}

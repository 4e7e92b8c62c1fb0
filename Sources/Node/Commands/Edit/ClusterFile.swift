// ClusterFile: a node's copy of a file that the configuration names, for `triad show --file` and `triad edit --file`.

import NodeAdminAPI
import NodeRollout
import NodeSupport
import Proxy

struct ClusterFile {
    /// Relative to the configuration's directory; nil if the file is elsewhere.
    let path: String?
    let bytes: [UInt8]

    init(_ name: String, _ command: String, _ cluster: ClusterClient) throws {
        var writer = JSONWriter()
        writer.object { $0.field("file", name) }
        let request = AdminRequest.configuration(ChangeRequest(verb: .show, body: writer.bytes))
        let response = try AdminResponse(to: request, command, cluster)
        guard response.isOK, let bytes = response.json["base64"].text.flatMap({ Base64.decode($0) }) else {
            throw ChangeError(description: response.text)
        }
        path = response.json["path"].text
        self.bytes = bytes
    }
}

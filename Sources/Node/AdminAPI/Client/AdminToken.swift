// AdminToken: finds the token that a command presents to the nodes.

import Glibc
import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

enum AdminToken {
    /// The message if a node requires a token, and `read` has found none.
    static var missing: String {
        let sources = "--token-file FILE or TRIAD_TOKEN"
        do throws(DiskError) { try Disk.requireAccess(LocalNode.tokenFile, R_OK) } catch {
            if error.code == EACCES {
                return "an admin token is needed, and this user can't read \(LocalNode.tokenFile): use sudo, \(sources)"
            }
        }
        return "an admin token is needed: \(sources)"
    }

    /// The admin token from `file` if given, else from TRIAD_TOKEN, else from `triad proxy` or the local node's token
    /// file. Without a token the result is nil, and the node decides whether one is needed.
    static func read(_ file: String?, for urls: [StatusURL] = []) throws(HTTPError) -> String? {
        var text = Environment.variable("TRIAD_TOKEN") ?? ""
        if text.isEmpty, urls.count == 1 { text = ProxyToken.read(for: urls[0]) ?? "" }
        if file == nil, text.isEmpty, let bytes = try? Disk().read(LocalNode.tokenFile, limit: 4096) {
            text = try decode(bytes, of: LocalNode.tokenFile)
        }
        if let file {
            let bytes: [UInt8]
            do { bytes = try Disk().read(file, limit: 4096) } catch {
                throw HTTPError(description: "--token-file \(error.path): \(error.reason.lowercased())")
            }
            text = try decode(bytes, of: file)
        }
        let token = text.trimmed
        guard token.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) else {
            throw HTTPError(
                description: "the admin token contains spaces or other characters that aren't allowed in an HTTP header"
            )
        }
        if token.isEmpty, let file { throw HTTPError(description: "--token-file \(file): the file is empty") }
        return token.isEmpty ? nil : String(token)
    }

    private static func decode(_ bytes: [UInt8], of file: String) throws(HTTPError) -> String {
        do { return try SavedText.decode(bytes) } catch {
            throw HTTPError(description: "\(file): \(error)")
        }
    }
}

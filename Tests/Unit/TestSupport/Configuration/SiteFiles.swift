// SiteFiles: a folder with certificates as sites have them, made by `openssl`.

import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration

final class SiteFiles: Sendable {
    let scratch = Scratch()

    /// `site.pem` for shop.example with its key in `site.key`, and both in `whole.pem`; `blog.pem` likewise for blog.example.
    init() throws {
        for (name, host) in [("site", "shop.example"), ("blog", "blog.example")] {
            let made = runShell(
                """
                cd \(scratch.path) && openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 90 \
                -subj /CN=\(name) -addext subjectAltName=DNS:\(host) -keyout \(name).key -out \(name).pem 2>openssl.log
                """)
            try #require(made == 0)
        }
        scratch.write("whole.pem", scratch.bytes("site.pem") + scratch.bytes("site.key"))
    }

    /// Reads a configuration whose frontends, backends and other sections are these.
    func load(
        frontends: String, backends: String = "{ name: \"api\", servers: [] }", _ rest: String = ""
    ) throws -> Configuration {
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }], \(rest)
              frontends: [\(frontends)], backends: [\(backends)] }
            """
        return try Example(text: text).placed(in: scratch).load()
    }
}

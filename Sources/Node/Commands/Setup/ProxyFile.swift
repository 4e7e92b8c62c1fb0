// ProxyFile: the configuration that the options of `triad proxy` stand for. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

struct ProxyFile {
    /// `triad proxy` replaces only a file that begins with this line.
    static let generatedMark = "// `triad proxy` replaces this file at each start. For one of your own, use --print.\n"

    /// The IP address to listen on; nil: all.
    private(set) var address: String?
    /// The name of the certificate; nil: plain HTTP.
    private(set) var name: String?
    let port: UInt16
    let servers: [String]
    /// A frontend on port 80 redirects to HTTPS.
    var redirects: Bool
    var statusPort: UInt16 = 8084
    var gossipPort: UInt16 = 7946
    private let email: String?
    private let acme: [(String, String?)]

    init(_ arguments: Arguments) throws(UsageError) {
        let from = arguments.required("from")
        let form = #/(?:(https?)://)?(\[[0-9a-f:.]+\]|[a-z0-9.-]*)(?::([0-9]+))?/?/#
        let invalid = UsageError(
            "--from \(from.printable): expected [HOST][:PORT], as in :8080 or shop.example.com; for paths or TCP, edit the file of --print"
        )
        guard
            let (_, scheme, given, digits) = (Int(from) == nil ? from.lowercased() : ":\(from)").wholeMatch(of: form)?
                .output
        else { throw invalid }
        let host = given == "localhost" ? "127.0.0.1" : String(given.filter { $0 != "[" && $0 != "]" })
        if SocketAddress(address: host, port: 0) != nil {
            address = host
        } else if !host.isEmpty {
            guard host.contains(where: \.isLetter) else { throw invalid }
            if scheme == "https" || scheme == nil && digits != "80" { name = host }
        }
        guard let number = UInt16(digits ?? (name == nil ? "80" : "443")), number > 0 else { throw invalid }
        (port, redirects, email) = (number, name != nil && number == 443, arguments["email"])
        acme = [("directory", arguments["acme"]), ("caFile", arguments["acme-ca"].map { Disk.absolute($0) })]
        servers = (arguments["to"] ?? "").split { $0 == "," || $0.isWhitespace }.map(Self.server)
        if servers.isEmpty { throw UsageError("--to needs a server, as in --to 127.0.0.1:3000") }
        if name == nil, scheme == "https" || email != nil || acme.contains(where: { $0.1 != nil }) {
            throw UsageError("HTTPS needs a host name for its certificate, as in --from shop.example.com")
        }
    }

    /// One server of `--to` as the file has it, with its port. The reader reports a malformed one.
    private static func server(_ word: Substring) -> String {
        if let port = UInt16(word.trimmingPrefix(":")) { return "127.0.0.1:\(port)" }
        if let url = ServerURL(String(word)), url.isOriginOnly { return (url.usesTLS ? "https://" : "") + url.target }
        return String(word.dropLast(word.hasSuffix("/") ? 1 : 0))
    }

    var hasTLSServers: Bool { servers.allSatisfy { ServerURL($0)?.usesTLS == true } }

    var url: String {
        let host = name ?? address.map { $0.contains(":") ? "[\($0)]" : $0 } ?? "localhost"
        return "\(name == nil ? "http" : "https")://\(host):\(port)/"
    }

    /// The comment for a file that the user keeps.
    var instructions: String {
        let keygen = name == nil ? "" : "triad keygen > gossip.key; "
        return """
            // On this machine: \(keygen)triad run --config triad.json5
            // As a service: run `triad init` and `triad edit`, and copy frontends and backends from this file.

            """
    }

    var text: String {
        var lines = [
            #"cluster: "web","#, #"nodes: [{ id: "n1", address: "127.0.0.1" }],"#, #"data: "data","#,
            "gossip: { port: \(gossipPort)\(name == nil ? "" : #", keyFile: "gossip.key""#) },",
            "status: { port: \(statusPort) },",
        ]
        if let settings = Self.object(acme) { lines.append("acme: \(settings),") }
        var frontend = "name: \"\(name == nil ? "http" : "https")\", port: \(port)"
        if let address { frontend += ", address: \"\(address)\"" }
        lines.append("frontends: [")
        if let name {
            let order = Self.object([("email", email)]) ?? "true"
            lines += [
                "  { \(frontend), tls: { acme: \(order) }, backend: \"web\", routes: [",
                "    { host: \"\(name)\", backend: \"web\" },", "  ] },",
            ]
        } else {
            lines.append("  { \(frontend), backend: \"web\" },")
        }
        if redirects { lines.append(#"  { name: "http", port: 80, redirect: "https" },"#) }
        let list = servers.map(Self.quoted).joined(separator: ", ")
        // The key keeps TLS on if the user later writes plain addresses.
        let tls = hasTLSServers ? "tls: true, " : ""
        lines += ["],", "backends: [", "  { name: \"web\", \(tls)servers: [\(list)] },", "],"]
        return "{\n\(lines.map { "  \($0)\n" }.joined())}\n"
    }

    /// nil if no key has a value.
    private static func object(_ members: [(String, String?)]) -> String? {
        let given = members.compactMap { key, value in value.map { "\(key): \(quoted($0))" } }
        return given.isEmpty ? nil : "{ \(given.joined(separator: ", ")) }"
    }

    private static func quoted(_ text: String) -> String {
        var writer = JSONWriter()
        writer.element(text)
        return String(decoding: writer.bytes, as: UTF8.self)
    }
}

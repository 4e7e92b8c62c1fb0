// TraefikHost: converts a described Traefik, and checks the printed file.

import NodeConfiguration
import NodeRollout
import NodeSupport

@testable import NodeDockerAgent

/// A host with Traefik and the site shop.example.com.
struct TraefikHost {
    var arguments = [
        "--providers.docker", "--entryPoints.web.address", ":80", "--entrypoints.websecure.address=:443",
        "--entrypoints.websecure.http.tls", "--certificatesresolvers.le.acme.tlschallenge",
    ]
    var environment: [String] = []
    var files: [String: String] = [:]
    var ownLabels: [String: String] = [:]
    var labels = ["traefik.enable": "true", "traefik.http.routers.shop.rule": "Host(`shop.example.com`)"]
    var settings = "{}"
    /// Further keys of Traefik's description.
    var description = ""
    /// Further elements of the engine's list.
    var others: [String] = []
    /// The labels of the shop's image.
    var imageLabels: [String: String] = [:]
    /// The operator's change of the printed file.
    var edit: (String) -> String = { $0 }
    /// The check can read the files that Triad's file names.
    var isLoaded = true
    var folder = "/nowhere"

    init(_ more: String..., dynamic: String? = nil) {
        arguments += more
        files["/rules/a.yml"] = dynamic
        if dynamic != nil { arguments.append("--providers.file.directory=rules/") }
    }

    /// The printed file, which must be valid, its losses, and those of the file that `triad init` writes.
    func convert() throws -> (file: JSONValue, text: String, losses: [SwitchLoss], usual: [SwitchLoss]) {
        func json(_ text: String) -> JSONValue { JSONValue(JSON5.parse(Array(text.utf8)).value) }
        func object(_ labels: [String: String]) -> String {
            "{\(PrintedValue.sorted(labels.mapValues(PrintedValue.text)).body(indent: ""))}"
        }
        let config = "Config: { Env: \(environment), Labels: \(object(ownLabels)) }"
        let edge = json("{ Name: '/edge', Args: \(arguments), HostConfig: \(settings), \(config), \(description) }")
        let container = TraefikContainer(json: edge) { path in
            if let text = files[path] { return [(path, .file(Array(text.utf8)))] }
            return path == "/rules" ? [(path, .directory)] + files.keys.map { ($0, .file([])) } : nil
        }
        let shop = json("{ Names: ['/shop'], Labels: \(object(labels)) }")
        let conversion = TraefikConversion(
            container, others: [shop] + others.map(json), file: try SwitchCheck.usualFile()
        ) { _ in imageLabels }
        let text = edit(conversion.text())
        var reader = SwitchCheck.reader(of: "\(folder)/triad.json5")
        let loaded = try reader.read(Array(text.utf8)).get()
        var first = FirstFile(nodes: [], vip: nil, interface: "")
        first.docker = (names: [], email: nil)
        let checked = isLoaded ? CheckedFile(loaded) : CheckedFile(text: Array(text.utf8))
        let losses = conversion.losses(with: checked).filter { $0.kind != .note }
        return (json(text), text, losses, conversion.losses(with: CheckedFile(text: Array(first.text.utf8))))
    }
}

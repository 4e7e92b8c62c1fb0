// TraefikFuzz: Traefik's configuration. The input is read as an archive, and as both the static and the dynamic file.

import NodeSupport

@testable import NodeDockerAgent

enum TraefikFuzz {
    private static let file = Result { try SwitchCheck.usualFile() }

    static func run(_ input: [UInt8]) throws {
        _ = TarArchive.entries(input)
        let container = TraefikContainer(json: JSONValue(nil)) {
            $0 == "/traefik.yml" ? [(path: "traefik.yml", content: .file(input))] : nil
        }
        let text = TraefikConversion(container, others: [], file: try file.get()).text()
        try require(JSON5.parse(Array(text.utf8)).value != nil, "the printed file isn't JSON5")
    }
}

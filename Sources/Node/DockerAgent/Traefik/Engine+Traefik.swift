// Engine+Traefik: finds the running Traefik among the engine's containers, and fetches its files. Its calls block.

import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

extension Engine {
    /// The id of Traefik's container, and its converted configuration; nil if no Traefik runs.
    mutating func traefik(file: Configuration) throws -> (id: String, conversion: TraefikConversion)? {
        try negotiate()
        let all = try get("/containers/json").elements
        guard let id = all.first(where: TraefikContainer.isTraefik)?["Id"].text else { return nil }
        let place = "/containers/\(Self.escaped(id))"
        let container = TraefikContainer(json: try get("\(place)/json")) { [self] in
            try archive("\(place)/archive?path=\(Self.escaped($0))")
        }
        // The agent refuses a container whose image it can't inspect.
        let conversion = TraefikConversion(container, others: all.filter { $0["Id"].text != id }, file: file) {
            let image = try? get("/images/\(Self.escaped($0["ImageID"].text ?? ""))/json")
            return image?["Config"]["Labels"].dictionary.compactMapValues(\.text) ?? [:]
        }
        return (id, conversion)
    }

    private func archive(_ target: String) throws(HTTPError) -> [TarArchive.Entry]? {
        let response = try HTTPCall(timeoutMs: Self.timeoutMs, bodyBytesMax: TraefikContainer.fileBytesMax).send(
            [], on: try send(target), deadline: System.deadline(afterMs: Self.timeoutMs))
        if response.status == 404 { return nil }
        guard response.status == 200 else { throw HTTPError(description: "status \(response.status)") }
        guard let entries = TarArchive.entries(response.body) else { throw HTTPError(description: "malformed archive") }
        return entries
    }

    private static func escaped(_ text: String) -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain = character.isASCII && (character.isLetter || character.isNumber || "/.-_:".contains(character))
            return isPlain ? "\(character)" : "%\(byte < 16 ? "0" : "")\(String(byte, radix: 16))"
        }.joined()
    }
}

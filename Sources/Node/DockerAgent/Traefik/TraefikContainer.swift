// TraefikContainer: the container in which Traefik runs: its command, variables, published ports and files. Reading a
// file blocks.

import NodeContainers
import NodeSupport

struct TraefikContainer {
    enum Entry {
        case file(String)
        /// The names in it.
        case directory([String])
    }

    static let fileBytesMax = 64 << 20
    private static let linksMax = 8

    /// The engine's description.
    let json: JSONValue
    /// Asks the engine for a tar archive of a path. It returns nil if the path doesn't exist.
    let archive: (String) throws -> [TarArchive.Entry]?

    /// - Parameter summary: an element of the engine's list of containers.
    static func isTraefik(_ summary: JSONValue) -> Bool {
        let image = (summary["Image"].text ?? "").split(separator: "/").last?.prefix { $0 != ":" && $0 != "@" }
        let words = (summary["Command"].text ?? "").lowercased().split(separator: " ")
        let program = words.first { $0 != "/entrypoint.sh" }?.split(separator: "/").last
        let hasOption = words.contains { $0.hasPrefix("--providers.docker") || $0.hasPrefix("--entrypoints.") }
        let title = summary["Labels"]["org.opencontainers.image.title"].text
        return image == "traefik" || program == "traefik" || title == "Traefik" || hasOption
    }

    var name: String { String((json["Name"].text ?? "").trimmingPrefix("/")) }

    var usesHostNetwork: Bool { json["HostConfig"]["NetworkMode"].text == "host" }

    /// The names that the operator has given it on Docker's networks, sorted.
    var aliases: [String] {
        let networks = json["NetworkSettings"]["Networks"].dictionary.values
        let all = networks.flatMap { $0["Aliases"].listedTexts + $0["DNSNames"].listedTexts }
        let id = String((json["Id"].text ?? "").prefix(12))
        let automatic = [name, id, "traefik", json["Config"]["Labels"]["com.docker.compose.service"].text ?? ""]
        return Set(all).subtracting(automatic).sorted()
    }

    var environment: [String: String] {
        let pairs = json["Config"]["Env"].elements.compactMap(\.text).map { line in
            (String(line.prefix { $0 != "=" }), String(line.drop { $0 != "=" }.dropFirst()))
        }
        return Dictionary(pairs) { $1 }
    }

    /// nil if another program starts Traefik, and may give it any arguments.
    var arguments: [String]? {
        let words = ([json["Path"]] + json["Args"].elements).compactMap(\.text)
        let arguments = words.drop { !$0.hasPrefix("-") }
        let programs = words.dropLast(arguments.count)
        let isDirect = programs.allSatisfy { $0 == "/entrypoint.sh" || $0.split(separator: "/").last == "traefik" }
        return isDirect ? Array(arguments) : nil
    }

    /// Where the host publishes a port; nil if Traefik listens on the host itself.
    func bindings(of port: UInt16) -> [(address: String, port: UInt16)]? {
        let settings = json["HostConfig"]
        let hasBindings = settings.members.contains { $0.key == "PortBindings" }
        guard !usesHostNetwork, hasBindings else { return nil }
        let actual = json["NetworkSettings"]["Ports"]["\(port)/tcp"].elements
        return (actual.isEmpty ? settings["PortBindings"]["\(port)/tcp"].elements : actual).compactMap { binding in
            UInt16(binding["HostPort"].text ?? "").map { (binding["HostIp"].text ?? "", $0) }
        }
    }

    func absolute(_ path: String) -> String {
        let full = path.hasPrefix("/") ? path : "\(json["Config"]["WorkingDir"].text ?? "")/\(path)"
        return "/" + full.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
    }

    /// nil unless the path is in a volume or a bind mount.
    func hostPath(of path: String) -> String? {
        let path = absolute(path)
        let mounts = json["Mounts"].elements.compactMap { mount -> (source: String, rest: Substring)? in
            guard let source = mount["Source"].text, let target = mount["Destination"].text.map(absolute),
                !source.isEmpty, "\(path)/".hasPrefix("\(target)/")
            else { return nil }
            return (source, path.dropFirst(target.count))
        }
        return mounts.min { $0.rest.count < $1.rest.count }.map { $0.source + $0.rest }
    }

    /// nil if the path doesn't exist. A mounted file is read on the host if the engine doesn't send it.
    func entry(at path: String) throws(UnreadableOptions) -> Entry? {
        do { return try sentEntry(at: absolute(path)) ?? mountedEntry(at: path) } catch {
            guard let entry = mountedEntry(at: path) else { throw error }
            return entry
        }
    }

    private func mountedEntry(at path: String) -> Entry? {
        guard let source = hostPath(of: path) else { return nil }
        guard Disk.isRegularFile(source) else { return Disk.names(in: source).map(Entry.directory) }
        return (try? Disk().read(source, limit: Self.fileBytesMax)).map { .file(String(decoding: $0, as: UTF8.self)) }
    }

    private func sentEntry(at path: String, links: Int = 0) throws(UnreadableOptions) -> Entry? {
        let entries: [TarArchive.Entry]?
        do { entries = try archive(path) } catch {
            throw UnreadableOptions("the engine doesn't send it (\(error)); use Docker's own socket")
        }
        guard let entries else { return nil }
        switch entries.first?.content {
        case .file(let bytes):
            return .file(String(decoding: bytes, as: UTF8.self))
        case .directory:
            let paths = entries.map { $0.path.split(separator: "/") }
            return .directory(paths.filter { $0.count == 2 }.map { String($0[1]) })
        case .link(let target) where links < Self.linksMax:
            let next = target.hasPrefix("/") ? target : "\(Disk.parent(of: path))/\(target)"
            return try sentEntry(at: next, links: links + 1)
        default:
            throw UnreadableOptions("the engine sends an empty archive or a loop of links; check the path")
        }
    }
}

extension JSONValue {
    /// Of an element of the engine's list of containers.
    var containerName: String { String((self["Names"].elements.first?.text ?? "").trimmingPrefix("/")) }
}

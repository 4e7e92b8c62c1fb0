// Files: `backends[].files`, a backend that serves a published site and has no servers.

import NodeSupport
package import Proxy

extension Configuration.Backend {
    /// nil for a backend with servers.
    package var files: FileSettings? { settings.files }

    package var servesFiles: Bool { settings.files != nil }

    /// Why a command that changes servers can't be used on a backend with `files`.
    package static func refusalOfServers(for name: String) -> String {
        "backend \(name) serves files and has no servers; change its content with `triad publish \(name) FOLDER`"
    }

    /// Why a backend with `files` can't be a login service: a published file would admit every client.
    package static func refusalOfLogins(for name: String) -> String {
        "backend \"\(name)\" serves files, so it can't check a login; name the login service's own backend"
    }
}

extension FileSettings {
    static let keyTable = KeyTable(
        "backends[].files", "A static site. `files: true` selects the defaults.", FileSettings()
    ) {
        Key(
            "fallback", optional: \.fallback, Form("PATH", digested: { .text($0) }, read: { $1.fallbackPath($0) }),
            "The file that a missing path gets if `Accept` names `text/html`, as a single-page application needs.",
            onChange: .canary)
        Key(
            "immutable", \.immutable,
            .list("PATH", "a path or a list of paths, such as \"/assets\"", \.self) { $1.immutablePath($0) },
            "Folders of fingerprinted files. Clients cache these for a year, and get them from the kept releases too.",
            onChange: .untested)
    }
}

extension Form where Value == FileSettings {
    /// `true`, or an object.
    static var files: Form {
        Form(
            .either([.constant(true), .object(FileSettings.keyTable)]),
            digested: { FileSettings.keyTable.digested($0) }, read: { $1.files($0) })
    }
}

extension ConfigurationReader {
    /// Every other key of a backend concerns its servers, so a new key is refused until it is listed here.
    private static let keysOfFileBackends: Set = ["name", "files", "rules", "limits"]

    /// An invalid value counts as `true`, which avoids follow-up errors.
    fileprivate mutating func files(_ setting: Setting) -> FileSettings {
        switch setting.value.content {
        case .boolean(true): break
        case .object: return object(setting, FileSettings.keyTable)?.value ?? FileSettings()
        case .boolean(false): report.add(setting, "can't be false; for a backend with servers, remove files")
        case .string:
            report.add(
                setting,
                "takes no folder, because Triad serves only published releases; write files: true, "
                    + "and then run `triad publish BACKEND FOLDER`")
        default:
            report.add(
                setting, "expected true or an object such as { fallback: \"/index.html\" }, found \(setting.shown)")
        }
        return FileSettings()
    }

    fileprivate mutating func fallbackPath(_ setting: Setting) -> String? {
        guard let path = sitePath(setting, example: "/index.html") else { return nil }
        guard path.hasSuffix("/") else { return path }
        report.add(setting, "\(setting.shown) is a folder; name a file, such as \"\(path)index.html\"")
        return nil
    }

    fileprivate mutating func immutablePath(_ setting: Setting) -> String? { sitePath(setting, example: "/assets") }

    private mutating func sitePath(_ setting: Setting, example: String) -> String? {
        guard let text = setting.string("a path in the site, such as \"\(example)\"", &report) else { return nil }
        let segments = text.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
        let problem: String
        if !Configuration.Route.isPath(text) {
            problem =
                "it must start with \"/\", be URL-encoded, have no query "
                + "and be at most \(Configuration.Route.pathBytesMax) bytes long"
        } else if text.contains("*") {
            problem = "\"*\" isn't a wildcard here"
        } else if segments.dropLast().contains("") || segments.contains(".") || segments.contains("..") {
            problem = "it has an empty segment, \".\" or \"..\""
        } else {
            return text
        }
        report.add(setting, "\(setting.shown) isn't a path in the site: \(problem); write it like \"\(example)\"")
        return nil
    }

    /// Rejects the keys that concern servers, in a backend with `files`.
    mutating func refuseServerKeys(_ fields: Fields) {
        for name in Configuration.Backend.keyTable.names where !Self.keysOfFileBackends.contains(name) {
            guard let setting = fields.optional(name) else { continue }
            let cause = name == "compress" ? "`triad publish` compresses them" : "such a backend has no servers"
            let remedy =
                name == "servers" || name == "discover"
                ? "move it to a second backend, and add a route to that one" : "remove \(name)"
            report.add(setting, "can't be combined with files, because \(cause); \(remedy)")
        }
    }

    /// Rejects a frontend that doesn't read HTTP, and so can't serve files.
    mutating func refuseFileBackends(
        of frontend: Configuration.Frontend, _ setting: Setting, _ backends: [FileBackend]
    ) {
        for index in frontend.backendIndexes where backends.indices.contains(index) {
            guard backends[index].backend.servesFiles else { continue }
            report.add(
                setting,
                "can't use backend \"\(backends[index].backend.name)\", because files are served only over HTTP; "
                    + "use mode \"http\", or a backend with servers")
        }
    }
}

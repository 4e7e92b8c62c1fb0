// HAProxyCookie: haproxy's `cookie`, which keeps clients with their servers, as `stickCookie`.

import NodeConfiguration

extension ImportDraft {
    struct StickCookie: Sendable, Equatable {
        var name: String
        var isSecure = false
        /// nil: `lax`.
        var sameSite: String?
    }
}

extension HAProxyProxy {
    /// What `stickCookie` does without being told.
    private static let cookieDefaults: Set<String> = ["insert", "indirect", "nocache", "httponly", "dynamic"]
    private static let cookieValues: Set<String> = ["domain", "maxidle", "maxlife", "attr"]

    /// `cookie NAME insert indirect nocache`.
    mutating func readCookie(_ words: inout ImportWords, _ notes: inout ImportNotes) -> Verdict {
        let name = words.take() ?? ""
        let options = Set(words.rest)
        stickCookie = nil
        isCookieDynamic = options.contains("dynamic")
        guard options.contains("insert") else {
            return .lost(
                "a stickCookie is one of its own: the servers' cookies pass as they are, and keep no client with its server"
            )
        }
        let isSecure = options.contains("secure")
        guard token(name[...]) != nil, isSecure || !name.hasPrefix("__") else {
            return .lost(
                "stickCookie takes letters, digits and !#$%&'*+-.^_`|~; browsers want secure with __Host- and __Secure-"
            )
        }
        stickCookie = ImportDraft.StickCookie(name: name, isSecure: isSecure)
        while let option = words.take() {
            let value = Self.cookieValues.contains(option) ? words.take() : nil
            if Self.cookieDefaults.contains(option) || option == "secure" { continue }
            let attribute = value?.lowercased() ?? ""
            if option == "attr", ["samesite=none", "samesite=strict", "samesite=lax"].contains(attribute) {
                stickCookie?.sameSite = attribute == "samesite=lax" ? nil : String(attribute.dropFirst(9))
                continue
            }
            let shown = "cookie \(name) … \(option)" + (value.map { " \($0)" } ?? "")
            let remedy =
                "a stickCookie has no options but secure and sameSite: it ends with the browser's session and is this host's own"
            notes.add(words.line.number, shown, .notConverted(remedy))
        }
        return .converted("backends[].stickCookie" + (options.contains("indirect") ? "" : "; servers don't see it"))
    }
}

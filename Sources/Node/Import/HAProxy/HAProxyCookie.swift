// HAProxyCookie: converts haproxy's `cookie` directive (sticky sessions) to `stickCookie`.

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
    /// Options that describe the default behaviour of `stickCookie`.
    private static let cookieDefaults: Set<String> = ["insert", "indirect", "nocache", "httponly", "dynamic"]
    private static let cookieValues: Set<String> = ["domain", "maxidle", "maxlife", "attr"]

    /// `cookie NAME insert indirect nocache`.
    mutating func readCookie(_ words: inout ImportWords, _ notes: inout ImportNotes) -> Verdict {
        let name = words.read() ?? ""
        let options = Set(words.rest)
        stickCookie = nil
        isCookieDynamic = options.contains("dynamic")
        if words.accept("prefix") {
            stickCookie = ImportDraft.StickCookie(name: "SERVERID")
            while words.next.map(Self.cookieDefaults.contains) == true { _ = words.read() }
            return .differs(
                "backends[].stickCookie sets its own cookie, SERVERID, instead of prefixing \(name); clients must return both"
            )
        }
        guard options.contains("insert") else {
            return .lost(
                "only `insert` and `prefix` are supported: stickCookie sets its own cookie, and servers can't choose its value"
            )
        }
        let isSecure = options.contains("secure")
        guard token(name[...]) != nil, isSecure || !name.hasPrefix("__") else {
            return .lost(
                "a stickCookie name may contain only letters, digits and !#$%&'*+-.^_`|~; __Host- and __Secure- names require secure"
            )
        }
        stickCookie = ImportDraft.StickCookie(name: name, isSecure: isSecure)
        while let option = words.read() {
            let value = Self.cookieValues.contains(option) ? words.read() : nil
            if Self.cookieDefaults.contains(option) || option == "secure" { continue }
            let attribute = value?.lowercased() ?? ""
            if option == "attr", ["samesite=none", "samesite=strict", "samesite=lax"].contains(attribute) {
                stickCookie?.sameSite = attribute == "samesite=lax" ? nil : String(attribute.dropFirst(9))
                continue
            }
            let shown = "cookie \(name) … \(option)" + (value.map { " \($0)" } ?? "")
            let remedy =
                "stickCookie supports only secure and sameSite; it is a session cookie for the requested host"
            let isHarmless = ["maxidle", "maxlife", "postonly"].contains(option)
            notes.add(words.line.number, shown, isHarmless ? .differs(remedy) : .notConverted(remedy))
        }
        return .converted(
            "backends[].stickCookie"
                + (options.contains("indirect") ? "; the cookie isn't forwarded to servers" : "; servers don't see it"))
    }
}

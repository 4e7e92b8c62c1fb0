// Sticking: the cookie for sticky sessions (`backends[].stickCookie`).

import Gossip
import Proxy

extension Configuration {
    package struct StickCookie: Sendable, Equatable {
        package var name = ""
        /// Browsers send the cookie over TLS only.
        var isSecure = false
        var sameSite = SameSite.lax

        /// The cookie gets the Secure attribute.
        package var needsTLS: Bool { isSecure || sameSite == .none }

        var digested: DigestValue {
            .composed {
                // The key's name comes first, to tell this apart from the backend's other optional values.
                $0.string("stickCookie")
                $0.string(name)
                $0.flag(isSecure)
                // The default is omitted, to match versions without this key.
                if sameSite != .lax { $0.string(sameSite.rawValue) }
            }
        }

        /// The cookie settings for the data plane.
        func settings(keys: [StickKey]) -> Proxy.StickCookie? {
            Proxy.StickCookie(name: name, isSecure: isSecure, sameSite: sameSite, keys: keys)
        }

        static let keyTable = KeyTable(
            "backends[].stickCookie", "The cookie for sticky sessions. `stickCookie: \"NAME\"` selects the defaults.",
            StickCookie()
        ) {
            Key(
                "name", \.name, Form("NAME", digested: { .text($0) }), "The name of the cookie.", onChange: .canary,
                required: "the cookie's name: name: \"server\"")
            Key(
                "secure", \.isSecure, .flag,
                "Sets the Secure attribute, so that browsers send the cookie only over HTTPS.", onChange: .canary)
            Key(
                "sameSite", \.sameSite, .choice("value of sameSite"),
                """
                The SameSite attribute. Pages that other sites embed in frames need `"none"`, which works only over
                HTTPS. With `"strict"`, browsers omit the cookie even when following a link from another site.
                """, onChange: .canary)
        }
    }

    /// The cookie keys. They are derived from the gossip keys, so that every node can read every cookie, even during
    /// the three steps of a key rotation.
    var stickKeys: [StickKey] {
        gossip.keys.map { StickKey(secret: HMAC(key: $0).tag(Array("triad stickCookie 1".utf8))) }
    }
}

extension ConfigurationReader {
    /// - Parameters:
    ///   - hasKey: a gossip key exists, or its absence has already been reported.
    ///   - hashOn: the backend's hash key.
    mutating func stickCookie(_ setting: Setting?, hasKey: Bool, hashOn: HashOn) -> Configuration.StickCookie? {
        guard let setting else { return nil }
        var (nameSetting, options) = (setting, Configuration.StickCookie())
        if case .object = setting.value.content {
            guard let (cookie, fields) = object(setting, Configuration.StickCookie.keyTable),
                let name = fields.optional("name")
            else { return nil }
            (nameSetting, options) = (name, cookie)
        }
        let expected = "a cookie's name, such as \"server\", or { name: \"server\", secure: true }"
        guard let text = nameSetting.string(expected, &report) else { return nil }
        guard let name = token(Substring(text)) else {
            report.add(
                nameSetting,
                "\(nameSetting.shown) isn't a valid cookie name: use 1 to \(Configuration.tokenBytesMax) letters, digits or any of "
                    + "!#$%&'*+-.^_`|~")
            return nil
        }
        let isPrefixed = ["__secure-", "__host-"].contains { name.lowercased().hasPrefix($0) }
        if isPrefixed, !options.isSecure, options.sameSite != .none {
            report.add(
                nameSetting,
                "browsers refuse a cookie of this name without Secure; write { name: \"\(name)\", secure: true }, or "
                    + "another name")
        }
        if hashOn == .cookie(name) {
            report.add(nameSetting, "is also the cookie in hashOn, which the servers set; use another name")
        }
        if !hasKey {
            report.add(
                setting,
                "needs a gossip key, from which the cookies are derived: run `triad keygen > gossip.key` and add "
                    + "gossip: { keyFile: \"gossip.key\" } (or set TRIAD_GOSSIP_KEY)")
        }
        options.name = name
        return options
    }
}

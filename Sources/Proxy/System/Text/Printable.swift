// Printable: sanitizes untrusted text for terminals, logs and web pages. All displayed text goes through it.

public enum Printable {
    /// Replaces control characters, line breaks and bidirectional controls with `?`, and hides passwords in URLs.
    public static func text(_ text: some StringProtocol) -> String {
        if text.utf8.allSatisfy({ $0 >= 32 && $0 < 127 }) { return withoutPasswords(String(text)) }
        return withoutPasswords(String(String.UnicodeScalarView(text.unicodeScalars.map { isSteering($0) ? "?" : $0 })))
    }

    /// Sanitizes each line, and keeps the line breaks.
    public static func lines(_ text: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { Self.text($0) }.joined(separator: "\n")
    }

    /// `https://user:…@host` for each URL that has a password.
    private static func withoutPasswords(_ whole: String) -> String {
        guard whole.utf8.contains(UInt8(ascii: "@")) else { return whole }
        var (text, rest) = ("", whole[...])
        while let scheme = rest.firstRange(of: "://") {
            let authority = rest[scheme.upperBound...].prefix { !"/?# \"".contains($0) }
            text += rest[..<scheme.upperBound]
            if let at = authority.lastIndex(of: "@"), let colon = authority[..<at].firstIndex(of: ":") {
                text += authority[...colon] + "…" + authority[at...]
            } else {
                text += authority
            }
            rest = rest[authority.endIndex...]
        }
        return text.isEmpty ? whole : text + rest
    }

    /// Whether this is a control character (C0, DEL, C1), a line separator or a bidirectional control.
    public static func isSteering(_ character: Unicode.Scalar) -> Bool {
        switch character.value {
        case 0..<0x20, 0x7f..<0xa0, 0x2028...0x202e, 0x2066...0x2069: true
        default: false
        }
    }
}

// SecretSearch: recognizes a private key, or a copy of a known secret, in a file's content. Pure.
//
// Only whole lines count, because clients can put any text in the middle of a log line.

import CLinux
import NodeSupport
import Proxy

package struct SecretSearch: Sendable {
    /// Larger files are neither secrets nor error pages.
    package static let bytesMax = 1 << 20
    private static let keyEnding = "PRIVATE KEY-----"

    private let secrets: Set<Substring>

    package init(_ secrets: [String]) { self.secrets = Set(secrets.map { $0[...] }) }

    /// What the content is, such as `a private key`; nil if it has no secret.
    package func find(in bytes: [UInt8]) -> String? { mayHaveSecret(bytes) ? findInLines(of: bytes) : nil }

    /// The same without the shortcut, which takes far longer. It also finds a secret that has quotes within it.
    func findInLines(of bytes: [UInt8]) -> String? {
        for line in ((try? SavedText.decode(bytes)) ?? "").split(whereSeparator: \.isNewline).map(\.trimmed) {
            if line.hasPrefix("-----BEGIN "), line.hasSuffix(Self.keyEnding) { return "a private key" }
            let value = line.drop { $0 != "=" }.dropFirst().trimmed.filter { $0 != "\"" && $0 != "'" }
            if secrets.contains(line) || secrets.contains(line.filter { $0 != "\"" }[...])
                || secrets.contains(value[...])
            {
                return "a copy of a token or a gossip key"
            }
        }
        return nil
    }

    /// Searches the bytes without decoding them, so that a whole site takes milliseconds.
    private func mayHaveSecret(_ bytes: [UInt8]) -> Bool {
        let mayBeUTF16 = bytes.prefix(2).contains { $0 == 0 || $0 == 0xff }
        func contains(_ part: [UInt8]) -> Bool { clinux_contains(bytes, bytes.count, part, part.count) != 0 }
        return (secrets + [Self.keyEnding[...]]).contains { secret in
            // ASCII characters with a zero between them match both byte orders.
            contains(Array(secret.utf8)) || mayBeUTF16 && contains(Array(secret.utf8.flatMap { [0, $0] }.dropFirst()))
        }
    }
}

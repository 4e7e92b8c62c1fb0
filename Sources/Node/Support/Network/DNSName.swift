// DNSName: domain names, as text and in a DNS message (RFC 1035, 3.1). Pure.

import ProxySystem

package enum DNSName {
    /// Whether the labels have only letters, digits, `-` and `_`. A final dot is allowed.
    package static func isValid(_ name: some StringProtocol) -> Bool {
        let labels = String(name).withoutFinalDot.utf8.split(
            separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        return name.utf8.count < 255 && labels.allSatisfy { 1...63 ~= $0.count && $0.allSatisfy(DNSAnswer.isOfHosts) }
    }

    /// The name itself and each domain above it, the longest first.
    package static func ancestry(of name: String) -> [String] {
        let labels = name.split(separator: ".")
        return labels.indices.map { labels.dropFirst($0).joined(separator: ".") }
    }

    /// In lower case and without compression, as signatures need it.
    package static func bytes(_ name: String) -> [UInt8] {
        name.lowercased().split(separator: ".").flatMap { [UInt8(clamping: $0.utf8.count)] + Array($0.utf8) } + [0]
    }
}

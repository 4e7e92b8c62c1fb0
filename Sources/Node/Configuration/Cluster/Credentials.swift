// Credentials: what the files with secrets for outside services have in common: `acme.dns.credentialsFile` and
// `alerts.urlsFile`. A node starts without them, nodes compare them, and no message contains them.

import Gossip
import NodeSupport
import Proxy

extension ConfigurationReader {
    mutating func reportCredentials(_ file: Setting, at path: String, errors: [String]) {
        for error in errors { report.add(file, "\(path): \(error)") }
        if (Disk.mode(of: path) ?? 0) & 0o004 != 0 {
            report.warn(file, "the credentials in \(path) are readable by other users: chmod 600 \(path)")
        }
    }

    /// Withdraws the file's errors if the purpose of this reading excuses them.
    /// - Parameter before: the report from before the file was read.
    /// - Returns: the first error that was withdrawn.
    mutating func excuseCredentials(at path: String, since before: ConfigurationReport, isInUse: Bool) -> String? {
        guard before.count == 0, let error = report.problems.first,
            purpose.excuses(.credentials, at: path, isInUse: isInUse)
        else { return nil }
        report = before
        return error.text
    }
}

/// Gossip isn't encrypted, so the digest is keyed, and comparable only between nodes with the same first gossip key.
package struct CredentialsDigest: Sendable {
    /// Both are 0 without credentials.
    package private(set) var content: UInt64 = 0
    package private(set) var key: UInt64 = 0

    package init() {}

    package init(of lines: [String], label: String, in configuration: Configuration) {
        guard !lines.isEmpty, let gossipKey = configuration.gossip.keys.first else { return }
        func digest(_ lines: [String]) -> UInt64 {
            let text = "triad \(label) 1\n\(lines.sorted().joined(separator: "\n"))"
            return UInt64(HMAC(key: gossipKey).tag(Array(text.utf8)).number(0, count: 4) ?? 0)
        }
        content = digest(lines)
        key = digest([])
    }
}

extension String {
    /// A part of a secret that is this long is hidden too, because a script's output may be truncated.
    private static let fragmentBytes = 8

    /// Replaces the secrets with `…`.
    func hiding(_ secrets: [String]) -> String {
        let bytes = Array(utf8)
        var hidden: Set<Int> = []
        for secret in secrets.map({ Array($0.utf8) }) {
            let width = Swift.min(secret.count, Self.fragmentBytes)
            let fragments = Set(secret.indices.map { secret.part($0, count: width) }.filter { $0.count == width })
            for start in bytes.indices where fragments.contains(bytes.part(start, count: width)) {
                hidden.formUnion(start..<start +| width)
            }
        }
        let shown = bytes.indices.flatMap { index -> [UInt8] in
            if !hidden.contains(index) { return [bytes[index]] }
            return hidden.contains(index - 1) ? [] : Array("…".utf8)
        }
        return String(decoding: shown, as: UTF8.self)
    }
}

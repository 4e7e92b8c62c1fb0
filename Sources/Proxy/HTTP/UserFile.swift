// UserFile: parses an htpasswd file as nginx does. It computes no hash, so a large file loads quickly. Pure.
//
//     # a comment
//     NAME:HASH
//     NAME:HASH:a comment
//
// The first line for a name counts.

import CLinux

public struct UserFile: Sendable {
    public static let bytesMax = 32 << 20

    public let users: UserList
    /// The numbers of the lines without a usable hash. Their users can't log in.
    public private(set) var unusableLines: [Int] = []

    public init(_ text: String) {
        var hashes: [String: String] = [:]
        var locked: Set<String> = []
        var number = 0
        for line in Array(text.utf8).split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false) {
            number &+= 1
            let content = line.drop { $0 <= 32 }
            guard let last = content.lastIndex(where: { $0 > 32 }), content.first != UInt8(ascii: "#") else { continue }
            let fields = content.prefix(through: last).split(separator: Bytes.colon, omittingEmptySubsequences: false)
            let name = String(decoding: fields.first ?? [], as: UTF8.self)
            let hash = String(decoding: fields.dropFirst().first ?? [], as: UTF8.self)
            if hashes[name] != nil || locked.contains(name) { continue }
            // Nine fields are a line of /etc/shadow. Clients must not be able to test the passwords of the machine's accounts.
            if fields.count != 9, !name.isEmpty, PasswordHash(hash) != nil {
                hashes[name] = hash
            } else {
                if fields.count > 1 { locked.insert(name) }
                unusableLines.append(number)
            }
        }
        users = UserList(realm: "", hashes: hashes)
    }
}

/// A password hash in one of the forms that nginx accepts.
enum PasswordHash {
    /// As in crypt(5).
    case crypt(String)
    case apache(ApachePassword)
    /// `{SHA}` and `{SSHA}`.
    case sha1(digest: [UInt8], salt: [UInt8])
    case plain([UInt8])

    private static let sha1Bytes = 20
    private static let desLength = 13
    private static let bcryptLength = 60

    /// nil if this machine can't check the hash, or would need more than a second or two.
    init?(_ text: String) {
        let bytes = text.utf8
        if bytes.starts(with: "{PLAIN}".utf8) {
            self = .plain(Array(bytes.dropFirst("{PLAIN}".utf8.count)))
        } else if bytes.starts(with: "{SHA}".utf8) || bytes.starts(with: "{SSHA}".utf8) {
            guard let decoded = Base64.decode(text.drop { $0 != "}" }.dropFirst()), decoded.count >= Self.sha1Bytes
            else { return nil }
            self = .sha1(digest: Array(decoded.prefix(Self.sha1Bytes)), salt: Array(decoded.dropFirst(Self.sha1Bytes)))
        } else if bytes.starts(with: "$apr1$".utf8) {
            guard let hash = ApachePassword(text) else { return nil }
            self = .apache(hash)
        } else {
            guard Self.isAffordable(text), clinux_password_is_supported(text) == 1 else { return nil }
            self = .crypt(text)
        }
    }

    private static func isAffordable(_ text: String) -> Bool {
        let parts = text.utf8.split(separator: UInt8(ascii: "$"))
        guard text.utf8.first == UInt8(ascii: "$") else { return text.utf8.count == desLength }
        let cost = String(decoding: parts.dropFirst().first.map(Array.init) ?? [], as: UTF8.self)
        if text.hasPrefix("$2") { return text.utf8.count == bcryptLength && Int(cost) ?? .max <= 15 }
        return parts.count >= 3 && (!cost.hasPrefix("rounds=") || Int(cost.dropFirst(7)) ?? .max <= 5_000_000)
    }

    func matches(_ password: [UInt8]) -> Bool {
        switch self {
        case .crypt(let hash): clinux_password_matches(String(decoding: password, as: UTF8.self), hash) == 1
        case .apache(let hash): hash.fits(password)
        // Comparing digests reveals nothing about where the passwords differ.
        case .sha1(let digest, let salt): SHA1.hash([password, salt].flatMap(\.self)) == digest
        case .plain(let expected): SHA1.hash(password) == SHA1.hash(expected)
        }
    }
}

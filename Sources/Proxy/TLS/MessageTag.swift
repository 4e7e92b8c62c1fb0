// MessageTag: an HMAC (RFC 2104) with any hash function of OpenSSL, for protocols that let the peer choose it.

import COpenSSL

public enum MessageTag {
    /// - Parameter hash: OpenSSL's name for it, such as `sha512`.
    /// - Returns: nil if OpenSSL is missing, or refuses the hash or the key.
    public static func of(_ message: [UInt8], key: [UInt8], hash: String) -> [UInt8]? {
        guard TLSLibrary.problem == nil, let kind = EVP_get_digestbyname(hash) else { return nil }
        defer { ERR_clear_error() }
        // EVP_MAX_MD_SIZE
        var tag = [UInt8](repeating: 0, count: 64)
        var length: UInt32 = 0
        guard HMAC(kind, key, Int32(clamping: key.count), message, message.count, &tag, &length) != nil else {
            return nil
        }
        return Array(tag.prefix(Int(length)))
    }
}

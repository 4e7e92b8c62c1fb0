// BulkDigest: SHA-256 by OpenSSL, which uses the processor's instructions for it.

import COpenSSL

public enum BulkDigest {
    /// nil without OpenSSL; `TLSLibrary.problem` then says why.
    public static func sha256(_ bytes: [UInt8]) -> [UInt8]? {
        guard TLSLibrary.problem == nil else { return nil }
        var digest = [UInt8](repeating: 0, count: 32)
        return EVP_Digest(bytes, bytes.count, &digest, nil, EVP_sha256(), nil) == 1 ? digest : nil
    }
}

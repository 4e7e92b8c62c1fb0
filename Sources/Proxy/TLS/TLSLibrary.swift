// TLSLibrary: loads the system's OpenSSL when TLS is first needed. Everything except TLS works without it.

import COpenSSL

/// Why TLS or a certificate is unusable: the file, the cause and the remedy, in one line.
public struct TLSError: Error, Equatable, Sendable, CustomStringConvertible {
    public let description: String
    /// The path of the file that can't be read, if that is the error.
    public let unreadableFile: String?

    init(_ description: String, unreadableFile: String? = nil) {
        self.description = description
        self.unreadableFile = unreadableFile
    }
}

public enum TLSLibrary {
    /// Why TLS is unavailable on this machine; nil if it is available. Evaluated once.
    public static let problem = find([3, 4].map { ("libssl.so.\($0)", "libcrypto.so.\($0)") })

    /// `OpenSSL 3.0.19 27 Jan 2026`; nil without the library.
    public static var version: String? {
        problem == nil ? String(cString: OpenSSL_version(Int32(OPENSSL_VERSION))) : nil
    }

    /// Loads the first usable pair of libraries.
    static func find(_ candidates: [(ssl: String, crypto: String)]) -> TLSError? {
        var reasons: [String] = []
        for (ssl, crypto) in candidates {
            guard let reason = copenssl_load(ssl, crypto) else { return providerProblem() }
            reasons.append(String(cString: reason))
        }
        return TLSError(
            "TLS needs OpenSSL 3 or 4, which can't be loaded (\(reasons.joined(separator: "; "))): "
                + SystemPackages.command(installing: "openssl"))
    }

    /// OpenSSL loads even if its configuration leaves it without algorithms. Every key would then look invalid.
    private static func providerProblem() -> TLSError? {
        var digest = [UInt8](repeating: 0, count: 32)
        if EVP_Digest("", 0, &digest, nil, EVP_sha256(), nil) == 1 { return nil }
        ERR_clear_error()
        return TLSError(
            "OpenSSL provides no algorithms, probably because its configuration requires a missing FIPS module: "
                + "install the module or correct openssl.cnf, and check with `openssl list -providers`")
    }

    /// Must succeed before any OpenSSL function is called.
    static func require() throws(TLSError) {
        if let problem { throw problem }
    }
}

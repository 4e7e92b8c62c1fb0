// PEMFile: reads certificates and keys from a file (RFC 7468). Each failure names the file, the cause and the remedy.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc

struct PEMFile {
    let path: String
    private let bytes: [UInt8]

    /// Wraps PEM data that is already in memory. `path` names its source in messages.
    init(_ path: String, bytes: [UInt8]) { (self.path, self.bytes) = (path, bytes) }

    /// Reads the whole file at once, so that certificates and key match even if the file is replaced meanwhile.
    init(_ path: String) throws(TLSError) {
        self.path = path
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        if descriptor < 0 { throw Self.unreadable(path, Glibc.errno) }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(descriptor, &piece, piece.count)
            if count < 0, Glibc.errno == EINTR { continue }
            if count < 0 { throw Self.unreadable(path, Glibc.errno) }
            if count == 0 { break }
            bytes.append(contentsOf: piece.prefix(count))
            if bytes.count > TLSLimits.fileBytesMax {
                throw TLSError("\(path): the file is too large to be a certificate file; specify a PEM file")
            }
        }
        self.bytes = bytes
    }

    private typealias PasswordCallback =
        @convention(c) (UnsafeMutablePointer<CChar>?, Int32, Int32, UnsafeMutableRawPointer?) -> Int32

    private static func unreadable(_ path: String, _ code: Int32) -> TLSError {
        let remedy =
            switch code {
            case ENOENT: "create the file on every node, or correct the path"
            case EACCES: "give read permission to the user that runs Triad"
            case EISDIR: "specify a file instead"
            default: "make sure that the file is readable"
            }
        return TLSError("\(TLSError.unreadableMark) \(path): \(System.explain(code)); \(remedy)")
    }

    /// Runs `body` with a BIO that reads the file's bytes.
    private func reading<Result>(_ body: (OpaquePointer) -> Result?) -> Result? {
        bytes.withUnsafeBytes { bytes in
            guard let bio = BIO_new_mem_buf(bytes.baseAddress, Int32(clamping: bytes.count)) else { return nil }
            defer { BIO_free(bio) }
            return body(bio)
        }
    }

    /// Returns all certificates in file order; throws if there is none.
    func certificates() throws(TLSError) -> [X509Certificate] {
        var found: [X509Certificate] = []
        let damage: UInt? = reading { bio in
            while let certificate = PEM_read_bio_X509(bio, nil, nil, nil) {
                found.append(X509Certificate(owning: certificate))
            }
            defer { ERR_clear_error() }
            let error = Int(truncatingIfNeeded: ERR_peek_error())
            let isEnd =
                error >> ERR_LIB_OFFSET & ERR_LIB_MASK == ERR_LIB_PEM
                && error & ERR_REASON_MASK == PEM_R_NO_START_LINE
            return isEnd ? nil : UInt(truncatingIfNeeded: error)
        }
        if let damage {
            throw TLSError(
                "\(path): certificate \(found.count + 1) in it is damaged (\(TLSFailure.other(damage))); "
                    + "copy the file again")
        }
        if found.isEmpty {
            throw TLSError(
                "\(path): there is no certificate in it; it has to begin with one in PEM form "
                    + "(-----BEGIN CERTIFICATE-----)")
        }
        return found
    }

    /// Returns the file's first private key, or nil if there is none.
    func privateKey() throws(TLSError) -> PrivateKey? {
        guard String(decoding: bytes, as: UTF8.self).contains("PRIVATE KEY-----") else { return nil }
        var isLocked = false
        let key = withUnsafeMutablePointer(to: &isLocked) { isLocked in
            reading { bio in
                // OpenSSL calls this if the key needs a passphrase.
                let refuse: PasswordCallback = { _, _, _, isLocked in
                    isLocked?.storeBytes(of: true, as: Bool.self)
                    return -1
                }
                return PEM_read_bio_PrivateKey(bio, nil, refuse, isLocked)
            }
        }
        ERR_clear_error()
        if let key { return PrivateKey(owning: key) }
        if isLocked {
            throw TLSError(
                "\(path): the key has a passphrase, and a node can't prompt for it at startup; remove the passphrase: "
                    + "openssl pkey -in \(path) -out FILE")
        }
        throw TLSError("\(path): the private key in it is damaged; copy the file again")
    }
}

extension TLSError {
    /// Begins the error about a file that can't be read. A wire format: commands of other versions look for it.
    public static let unreadableMark = "can't read"
}

// TLSClientTemplate: the trusted CAs and the client certificate of connections to servers, as OpenSSL holds them. Loading
// the system's CAs takes 30 ms and a megabyte, so all backends and threads with equal settings share one context.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc
import Synchronization

// WHY: @unchecked: the context isn't changed once it is built, and OpenSSL locks its store of CAs.
final class TLSClientTemplate: @unchecked Sendable {
    private struct Key: Hashable {
        enum Trust: Hashable {
            /// The inode, size and time of the system's file of CAs.
            case system([Int])
            case bundle(fingerprints: [String])
            case anyone
        }

        let trust: Trust
        let chain: [String]
        let versionMin: TLSVersion
    }

    private struct Known {
        weak var context: TLSClientTemplate?
    }

    private static let known = Mutex<[Key: Known]>([:])

    let template: OpaquePointer
    private let key: Key
    /// The context without a client certificate, whose store of CAs this one uses.
    private let base: TLSClientTemplate?

    /// Builds the context unless one with these settings is in use.
    static func shared(for settings: TLSClientSettings) throws(TLSError) -> TLSClientTemplate {
        try TLSLibrary.require()
        let trust: Key.Trust =
            switch settings.trust {
            case .system: .system(systemStamp)
            case .bundle(let caBundle): .bundle(fingerprints: caBundle.fingerprints)
            case .anyone: .anyone
            }
        let key = Key(
            trust: trust, chain: settings.certificate?.chainFingerprints ?? [], versionMin: settings.versionMin)
        if let context = known.withLock({ $0[key]?.context }) { return context }
        // Outside the lock, which workers take too.
        let context = try TLSClientTemplate(key, settings)
        known.withLock { $0[key] = Known(context: context) }
        return context
    }

    private static var systemStamp: [Int] {
        guard let file = getenv("SSL_CERT_FILE").map({ UnsafePointer($0) }) ?? X509_get_default_cert_file() else {
            return []
        }
        var status = stat()
        stat(file, &status)
        return [Int(truncatingIfNeeded: status.st_ino), status.st_size, status.st_ctim.tv_sec, status.st_ctim.tv_nsec]
    }

    private init(_ key: Key, _ settings: TLSClientSettings) throws(TLSError) {
        var plain = settings
        plain.certificate = nil
        self.key = key
        base = settings.certificate == nil ? nil : try Self.shared(for: plain)
        template = try TLSPolicy.template(TLS_client_method(), versionMin: settings.versionMin)
        if let base, let certificate = settings.certificate {
            SSL_CTX_set1_cert_store(template, SSL_CTX_get_cert_store(base.template))
            guard TLSIdentity(certificate)?.add(toTemplate: template) == true else {
                throw TLSPolicy.failed("the certificate in \(certificate.file)")
            }
        } else if case .bundle(let caBundle) = settings.trust {
            TLSPolicy.trust(caBundle, template)
        } else if settings.trust == .system {
            // WHY not the default paths: they add a lookup by URI, which crashes OpenSSL 3.0.17 and 3.3.4 in two threads.
            guard SSL_CTX_set_default_verify_file(template) == 1, SSL_CTX_set_default_verify_dir(template) == 1 else {
                throw TLSPolicy.failed("the system's CA certificates")
            }
        }
        if settings.trust != .anyone { SSL_CTX_set_verify(template, Int32(SSL_VERIFY_PEER), nil) }
        TLSClient.cacheSessions(of: template)
    }

    deinit {
        SSL_CTX_free(template)
        // Releasing a context takes the lock, so a successor must outlive it.
        let successor = Self.known.withLock { known in
            let successor = known[key]?.context
            if successor == nil { known[key] = nil }
            return successor
        }
        withExtendedLifetime(successor) {}
    }
}

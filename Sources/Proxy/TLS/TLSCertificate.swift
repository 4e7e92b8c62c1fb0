// TLSCertificate: a certificate with its chain and private key, read from files and checked before anybody meets it.

import Glibc

public struct TLSCertificate: Sendable, Equatable {
    public enum KeyKind: String, Sendable {
        case rsa = "RSA"
        case ecdsa = "ECDSA"
        case ed25519 = "Ed25519"
        case other
    }

    /// Where it came from.
    public let file: String
    /// Host names in lower case, `*.example.com` included, and addresses.
    public let names: [String]
    /// Seconds since 1970.
    public let validFrom: Int
    public let validUntil: Int
    public let keyKind: KeyKind
    /// The SHA-256 of the certificate, in hexadecimal. Nodes that serve the same have the same.
    public let fingerprint: String
    /// Why OpenSSL won't show it to anybody: `ee key too small`; nil: it will.
    private var refusal: String?

    let own: X509Certificate
    /// Its issuer's certificate, that one's issuer's, and so on; without the root, as a rule.
    let issuers: [X509Certificate]
    private let issuerFingerprints: [String]
    let key: PrivateKey

    /// Reads a certificate with its chain, and its key.
    /// - Parameter keyFile: where the key is; nil: in the same file.
    public init(file: String, keyFile: String? = nil) throws(TLSError) {
        try TLSLibrary.require()
        let pem = try PEMFile(file)
        try self.init(file: file, pem, keyPEM: keyFile.map { (path) throws(TLSError) in try PEMFile(path) } ?? pem)
    }

    /// The same from memory: certificate, issuers' certificates and key.
    /// - Parameter origin: where it came from, in place of a file's name.
    public init(_ origin: String, pem: [UInt8]) throws(TLSError) {
        try TLSLibrary.require()
        let pem = PEMFile(origin, bytes: pem)
        try self.init(file: origin, pem, keyPEM: pem)
    }

    private init(file: String, _ pem: PEMFile, keyPEM: PEMFile) throws(TLSError) {
        let chain = try pem.certificates()
        guard let key = try keyPEM.privateKey() else {
            let remedy = keyPEM.path == file ? "add it, or name the key's own file" : "name the file that has it"
            throw TLSError("\(keyPEM.path): there is no private key in it; \(remedy)")
        }
        guard chain[0].fits(key) else {
            let isLater = chain.contains { $0.fits(key) }
            throw TLSError(
                isLater
                    ? "\(file): the certificate that belongs to the key isn't the first; put it before its issuers'"
                    : "the key in \(keyPEM.path) doesn't belong to the certificate in \(file); take both from the same issue"
            )
        }
        self.file = file
        own = chain[0]
        issuers = Array(chain.dropFirst())
        issuerFingerprints = issuers.map(\.fingerprint)
        self.key = key
        keyKind = key.kind
        names = own.names
        validFrom = own.validFrom
        validUntil = own.validUntil
        fingerprint = own.fingerprint
        refusal = TLSPolicy.refusal(of: self)
    }

    /// Who issued it: `Let's Encrypt`, or the name that its certificate has.
    public var issuer: String { own.issuer }

    /// What an authority knows it by that says when to renew (RFC 9773, 4.1); nil when it names no authority's key.
    public var renewalID: String? { own.renewalID }

    /// Certificate, issuers' and key in PEM form, as `init(_:pem:)` reads it. To be kept secret.
    public var pem: String {
        ([own] + issuers).map { PEMText.write($0.bytes, "CERTIFICATE") }.joined()
            + PEMText.write(key.bytes, "PRIVATE KEY")
    }

    /// Why peers will refuse it although it can be shown, with the remedy; nil when nothing is known against it.
    /// - Parameters:
    ///   - now: seconds since 1970.
    ///   - isServer: clients look for their server's name in it. A server may know its clients by something else.
    public func objection(now: Int, isServer: Bool = true) -> String? {
        if now >= validUntil { return "\(file): the certificate expired on \(Self.day(validUntil)); renew it" }
        if now < validFrom {
            return "\(file): the certificate is valid from \(Self.day(validFrom)) on; "
                + "use the former one until then, or set this machine's clock"
        }
        if let refusal {
            return "\(file): OpenSSL refuses it on this machine (\(refusal)), so no client can connect; "
                + "order one with an ECDSA key, or an RSA key of 2048 bits"
        }
        if names.isEmpty, isServer {
            return
                "\(file): the certificate has no names (subjectAltName), without which clients refuse it; order one with names"
        }
        return issuers.isEmpty && !own.isSelfSigned && own.namesIssuersPlace ? chainIsMissing : nil
    }

    private var chainIsMissing: String {
        "\(file): the certificates of its issuers are missing, without which many clients refuse it; "
            + "use the file with the whole chain (certbot: fullchain.pem)"
    }

    /// Why peers would be worse off with it than with the one that they meet now; nil: they wouldn't be.
    public func objection(insteadOf former: TLSCertificate, now: Int, isServer: Bool = true) -> String? {
        if former.objection(now: now, isServer: isServer) != nil { return nil }
        // The same issuer's certificate was there before.
        let lacksChain = issuers.isEmpty && former.issuers.contains { $0.subject == own.issuerName }
        return objection(now: now, isServer: isServer) ?? (lacksChain ? chainIsMissing : nil)
    }

    /// The same, or that it has to be renewed soon: 21 days before its end, or in the last quarter of a shorter life.
    public func concern(now: Int, isServer: Bool = true) -> String? {
        if let objection = objection(now: now, isServer: isServer) { return objection }
        return isDue(now: now) ? "\(file): the certificate expires on \(Self.day(validUntil)); renew it" : nil
    }

    /// Whether it should be renewed by now.
    /// - Parameter now: seconds since 1970.
    public func isDue(now: Int) -> Bool { validUntil - now < min(21 * 86_400, (validUntil - validFrom) / 4) }

    /// `2027-03-01`, UTC.
    public var lastDay: String { Self.day(validUntil) }

    /// The same certificate with the same issuers', from wherever.
    public static func == (left: TLSCertificate, right: TLSCertificate) -> Bool {
        left.fingerprint == right.fingerprint && left.issuerFingerprints == right.issuerFingerprints
    }

    /// `2026-03-01`, UTC.
    private static func day(_ seconds: Int) -> String {
        var (time, parts) = (time_t(seconds), tm())
        gmtime_r(&time, &parts)
        func two(_ number: Int32) -> String { (number < 10 ? "0" : "") + String(number) }
        return "\(1_900 + parts.tm_year)-\(two(1 + parts.tm_mon))-\(two(parts.tm_mday))"
    }
}

/// Who may have issued the certificates of the other side.
public struct CABundle: Sendable, Equatable {
    public let file: String
    let certificates: [X509Certificate]

    /// Of their certificates; see `TLSCertificate.fingerprint`. Made once: each server's settings are compared by them.
    public let fingerprints: [String]

    public init(file: String) throws(TLSError) {
        try TLSLibrary.require()
        self.file = file
        certificates = try PEMFile(file).certificates()
        fingerprints = certificates.map(\.fingerprint)
    }

    public static func == (left: CABundle, right: CABundle) -> Bool {
        left.fingerprints == right.fingerprints
    }
}

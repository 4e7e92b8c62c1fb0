// TLSCertificate: a certificate with its chain and private key, read from files and validated before use.

import Glibc

public struct TLSCertificate: Sendable, Equatable {
    public enum KeyKind: String, Sendable {
        case rsa = "RSA"
        case ecdsa = "ECDSA"
        case ed25519 = "Ed25519"
        case other
    }

    /// Clients refuse a certificate of about this size.
    static let namesMax = 10_000

    /// The file name, or another description of the source.
    public let file: String
    /// Host names in lower case, `*.example.com` included, and addresses.
    public let names: [String]
    /// Seconds since 1970.
    public let validFrom: Int
    public let validUntil: Int
    public let keyKind: KeyKind
    /// The SHA-256 of the certificate, in hexadecimal. Equal on all nodes that serve the same certificate.
    public let fingerprint: String
    /// Why OpenSSL refuses to serve the certificate, such as `ee key too small`; nil if it is accepted.
    private(set) var refusal: String?

    let own: X509Certificate
    /// The file's other certificates: `path`, and then the rest.
    let issuers: [X509Certificate]
    /// The certificate's issuer, the issuer of that, and so on as far as the file has them.
    let path: [X509Certificate]
    /// When the intermediate certificate that issued this one expires; nil if the file has none.
    let issuerValidUntil: Int?
    private let issuerFingerprints: [String]
    let key: PrivateKey

    /// Reads a certificate with its chain, and its key.
    /// - Parameter keyFile: the file with the private key; nil if the key is in `file`.
    public init(file: String, keyFile: String? = nil) throws(TLSError) {
        try TLSLibrary.require()
        let pem = try PEMFile(file)
        try self.init(file: file, pem, keyPEM: keyFile.map { (path) throws(TLSError) in try PEMFile(path) } ?? pem)
    }

    /// Reads a certificate, its chain and its key from PEM data in memory.
    /// - Parameter origin: the source of the data, used in place of a file name.
    public init(_ origin: String, pem: [UInt8]) throws(TLSError) {
        try TLSLibrary.require()
        let pem = PEMFile(origin, bytes: pem)
        try self.init(file: origin, pem, keyPEM: pem)
    }

    private init(file: String, _ pem: PEMFile, keyPEM: PEMFile) throws(TLSError) {
        let chain = try pem.certificates()
        guard let key = try keyPEM.privateKey() else {
            let remedy =
                keyPEM.path == file
                ? "add the key, or specify a separate key file" : "specify the file that contains the key"
            throw TLSError("\(keyPEM.path): there is no private key in it; \(remedy)")
        }
        // CAs deliver chains in any order.
        guard let own = chain.first(where: { $0.fits(key) }) else {
            throw TLSError(
                "the key in \(keyPEM.path) doesn't belong to the certificate in \(file); use the key that the certificate was issued for"
            )
        }
        self.file = file
        self.own = own
        let fingerprint = own.fingerprint
        self.fingerprint = fingerprint
        var others = chain.filter { $0.fingerprint != fingerprint }
        // A cross-signed CA has several certificates.
        let signers = others.filter { $0.hasIssued(own) }
        issuerValidUntil = signers.contains(where: \.isSelfSigned) ? nil : signers.map(\.validUntil).max()
        path = Self.takePath(of: own, from: &others)
        issuers = path + others
        issuerFingerprints = issuers.map(\.fingerprint)
        self.key = key
        keyKind = key.kind
        names = own.names
        guard names.count <= Self.namesMax else {
            throw TLSError(
                "\(file): the certificate has \(names.count) names; at most \(Self.namesMax): use wildcards, or several certificates"
            )
        }
        validFrom = own.validFrom
        validUntil = own.validUntil
        refusal = TLSPolicy.refusal(of: self)
    }

    private static func takePath(of own: X509Certificate, from others: inout [X509Certificate]) -> [X509Certificate] {
        var path: [X509Certificate] = []
        var last = own
        while !last.isSelfSigned, let index = others.firstIndex(where: { $0.hasIssued(last) }) {
            last = others.remove(at: index)
            path.append(last)
        }
        return path
    }

    /// The issuer's organization, such as `Let's Encrypt`, or else its name.
    public var issuer: String { own.issuer }

    /// The certificate's ID for ACME Renewal Information (RFC 9773, 4.1); nil without an authority key identifier.
    public var renewalID: String? { own.renewalID }

    /// The certificate, chain and key in the PEM form that `init(_:pem:)` reads. Keep it secret.
    public var pem: String {
        ([own] + issuers).map { PEMText.write($0.bytes, "CERTIFICATE") }.joined()
            + PEMText.write(key.bytes, "PRIVATE KEY")
    }

    /// Returns `objection`, or else a renewal warning in the last 21 days or the last quarter of the validity period,
    /// whichever is shorter.
    public func concern(now: Int, isServer: Bool = true) -> String? {
        if let objection = objection(now: now, isServer: isServer) { return objection }
        return isDue(now: now) ? "\(file): the certificate expires on \(Self.day(validUntil)); renew it" : nil
    }

    /// Whether the certificate is due for renewal.
    /// - Parameter now: seconds since 1970.
    public func isDue(now: Int) -> Bool { validUntil - now < min(21 * 86_400, (validUntil - validFrom) / 4) }

    /// The expiry date in UTC, such as `2027-03-01`.
    public var lastDay: String { Self.day(validUntil) }

    var chainFingerprints: [String] { [fingerprint] + issuerFingerprints }

    /// Compares certificates and chains, and ignores their source.
    public static func == (left: TLSCertificate, right: TLSCertificate) -> Bool {
        left.fingerprint == right.fingerprint && left.issuerFingerprints == right.issuerFingerprints
    }

    /// Formats a date in UTC, such as `2026-03-01`.
    static func day(_ seconds: Int) -> String {
        var (time, parts) = (time_t(seconds), tm())
        gmtime_r(&time, &parts)
        func two(_ number: Int32) -> String { (number < 10 ? "0" : "") + String(number) }
        return "\(1_900 + parts.tm_year)-\(two(1 + parts.tm_mon))-\(two(parts.tm_mday))"
    }
}

// TLSCertificate+Flaws: why peers would reject a certificate that has loaded, and whether it may replace another one.
//
// Triad doesn't know which roots its peers trust. So a chain counts as broken only with evidence that the certificate's
// own issuer is an intermediate CA, and a replacement is rejected only for a flaw that the certificate in use lacks.
// A replacement that works only for some peers, such as those that trust another root, is a `Doubt`, which the
// operator decides.

extension TLSCertificate {
    public enum Doubt: Sendable, CustomStringConvertible {
        /// Its issuer, with this name, is either a missing intermediate CA or a private root.
        case unknownIssuer(String)
        case selfSigned
        /// The key is neither RSA nor ECDSA. Many programs accept it, but no browser does.
        case keyThatBrowsersReject

        /// The doubt and the remedy if it is justified.
        public var description: String {
            switch self {
            case .unknownIssuer(let name):
                "the file lacks the certificate's issuer (\(name)), which may be an intermediate CA; add the issuer's certificate"
            case .selfSigned: "the certificate is self-signed, unlike the one in use; install one from your CA"
            case .keyThatBrowsersReject:
                "browsers reject the type of the certificate's key; order one with an ECDSA or RSA key"
            }
        }
    }

    /// P-256, P-384 and P-521 as they appear in a public key (RFC 5480, 2.1.1).
    private static let commonCurves = ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"].map {
        ["1.2.840.10045.2.1", $0].flatMap(DER.identifier)
    }

    /// The CA/Browser Forum's policies EV, DV, OV and IV. Every publicly trusted certificate has one, and only an
    /// intermediate CA may issue it (Baseline Requirements, 6.1.7 and 7.1.6.1).
    private static let publicPolicies = ["2.23.140.1.1", "2.23.140.1.2.1", "2.23.140.1.2.2", "2.23.140.1.2.3"].map(
        DER.identifier)

    /// The access method `caIssuers`, which gives the URL of the issuer's certificate (RFC 5280, 4.2.2.1).
    private static let issuerURL = DER.identifier("1.3.6.1.5.5.7.48.2")

    private enum Flaw {
        case expired, notYetValid, refused, nameless, wrongPurpose, expiredIssuer, brokenChain, cannotSign, rareCurve

        /// No peer accepts the certificate. The other flaws depend on what the peer verifies.
        var isFatal: Bool { self == .expired || self == .notYetValid || self == .refused }
    }

    /// Why peers will reject this certificate, with the file and the remedy; nil if no problem is known.
    /// - Parameters:
    ///   - now: seconds since 1970.
    ///   - isServer: false for a client certificate that is presented to servers.
    public func objection(now: Int, isServer: Bool = true) -> String? {
        flaws(now: now, isServer: isServer).first.map { "\(file): \(describe($0, isServer: isServer))" }
    }

    /// Why this certificate would be worse for peers than `former`, which is in use; nil if it wouldn't be. The text
    /// has the remedy, but not the file.
    public func regression(from former: TLSCertificate, now: Int, isServer: Bool = true) -> String? {
        let known = former.flaws(now: now, isServer: isServer)
        if known.contains(where: \.isFatal) { return nil }
        var found = flaws(now: now, isServer: isServer).filter { $0 != .brokenChain }
        if breaksChain(of: former) { found.append(.brokenChain) }
        if former.own.maySign, !own.maySign { found.append(.cannotSign) }
        if hasRareCurve, !former.hasRareCurve { found.append(.rareCurve) }
        return found.first { !known.contains($0) }.map { describe($0, isServer: isServer) }
    }

    /// Why peers that accept `former`, which is in use, may not trust this certificate; nil if nothing suggests that.
    public func doubt(replacing former: TLSCertificate, now: Int, isServer: Bool = true) -> Doubt? {
        if !former.flaws(now: now, isServer: isServer).isEmpty { return nil }
        if isServer, former.hasKeyForBrowsers, !hasKeyForBrowsers { return .keyThatBrowsersReject }
        if own.isSelfSigned { return former.own.isSelfSigned ? nil : .selfSigned }
        let hadIntermediate = former.path.contains { !$0.isSelfSigned }
        guard lacksIssuer, own.issuerName != former.rootName else { return nil }
        return hadIntermediate || hasIssuerURL ? .unknownIssuer(own.issuerName) : nil
    }

    /// A warning if the file lacks the certificate's issuer, but has other certificates or the issuer's URL. That is
    /// harmless only if peers trust the issuer directly.
    public var chainWarning: String? {
        guard lacksIssuer else { return nil }
        if !issuers.isEmpty { return "\(file): \(describe(.brokenChain, isServer: true))" }
        return hasIssuerURL ? "\(file): \(Doubt.unknownIssuer(own.issuerName)), unless peers trust it directly" : nil
    }

    private var isPubliclyTrusted: Bool {
        let bytes = own.bytes
        return Self.publicPolicies.contains { bytes.firstRange(of: $0) != nil }
    }

    private var hasIssuerURL: Bool { own.bytes.firstRange(of: Self.issuerURL) != nil }

    private var hasKeyForBrowsers: Bool { keyKind == .rsa || keyKind == .ecdsa }

    private var lacksIssuer: Bool { path.isEmpty && !own.isSelfSigned }

    /// The CA at the end of the chain. Peers that accept the certificate trust it.
    private var rootName: String { (path.last ?? own).issuerName }

    /// The key's curve is one that TLS 1.3 lacks, or is given by explicit parameters.
    private var hasRareCurve: Bool {
        guard keyKind == .ecdsa else { return false }
        let bytes = own.bytes
        return Self.commonCurves.allSatisfy { bytes.firstRange(of: $0) == nil }
    }

    private func flaws(now: Int, isServer: Bool) -> [Flaw] {
        var flaws: [Flaw] = []
        if now >= validUntil { flaws.append(.expired) }
        if now < validFrom { flaws.append(.notYetValid) }
        if refusal != nil { flaws.append(.refused) }
        if names.isEmpty, isServer { flaws.append(.nameless) }
        if !own.hasPurpose(isServer: isServer) { flaws.append(.wrongPurpose) }
        if now >= issuerValidUntil ?? .max { flaws.append(.expiredIssuer) }
        if lacksIssuer, isPubliclyTrusted { flaws.append(.brokenChain) }
        return flaws
    }

    private func breaksChain(of former: TLSCertificate) -> Bool {
        guard lacksIssuer else { return false }
        let issuer = own.issuerName
        if issuer == former.rootName { return false }
        return !issuers.isEmpty || isPubliclyTrusted || former.path.first?.subject == issuer
    }

    private func describe(_ flaw: Flaw, isServer: Bool) -> String {
        let peers = isServer ? "clients" : "servers"
        return switch flaw {
        case .expired: "the certificate expired on \(lastDay); renew it"
        case .notYetValid:
            "the certificate is valid from \(Self.day(validFrom)) on; "
                + "use the previous certificate until then, or correct this machine's clock"
        case .refused where refusal == "ca md too weak":
            "OpenSSL refuses its signature on this machine (ca md too weak), so no client can connect; "
                + "order one whose whole chain is signed with SHA-256 or better"
        case .rareCurve:
            "the key has an unusual curve or explicit curve parameters, so \(peers) will reject it; "
                + "order one with a key on the named curve P-256 or P-384"
        case .refused:
            "OpenSSL refuses it on this machine (\(refusal ?? "")), so no client can connect; "
                + "order one with an ECDSA key, or an RSA key of 2048 bits"
        case .nameless:
            "the certificate has no names (subjectAltName), without which clients refuse it; order one that lists the host names"
        case .wrongPurpose:
            "the certificate's extendedKeyUsage lacks \(isServer ? "serverAuth" : "clientAuth"), so \(peers) will reject it; "
                + "order one with that purpose\(isServer ? "" : ", from a private CA if yours no longer offers it")"
        case .cannotSign:
            "the certificate's keyUsage lacks digitalSignature, so \(peers) will reject it; order one with that usage"
        case .expiredIssuer:
            "the intermediate certificate expired on \(Self.day(issuerValidUntil ?? 0)), so \(peers) will reject the chain; "
                + "use the CA's current chain"
        case .brokenChain where issuers.isEmpty:
            "the intermediate certificates are missing, so many \(peers) will reject it; "
                + "use the file with the whole chain (certbot: fullchain.pem)"
        case .brokenChain:
            "the chain lacks the certificate's issuer (\(own.issuerName)), so many \(peers) will reject it; "
                + "use the chain that came with this certificate"
        }
    }
}

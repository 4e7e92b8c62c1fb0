// PEMFile: reads certificates, keys and revocation lists from a file in PEM, DER or PKCS #7. Each failure names the
// file, the cause and the remedy.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc

struct PEMFile {
    let path: String
    private let blocks: [PEMBlock]

    /// Wraps PEM data that is already in memory. `path` names its source in messages.
    init(_ path: String, bytes: [UInt8]) {
        self.path = path
        blocks = PEMBlock.all(in: bytes)
    }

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
        blocks = PEMBlock.all(in: bytes)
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
        return TLSError("\(TLSError.unreadableMark) \(path): \(System.explain(code)); \(remedy)", unreadableFile: path)
    }

    // MARK: certificates and revocation lists

    /// The public objects of a file, in file order.
    struct Contents {
        var certificates: [X509Certificate] = []
        var revocationLists: [RevocationList] = []
        /// A block that may be a revocation list can't be parsed.
        var hasDamagedList = false
        /// See `PEMBlock.isErrorPage`.
        var hasErrorPage = false
        /// Describes each kind of other content that was skipped, although it may be meant as a revocation list.
        var unknown: [String] = []

        /// Why the file may lack a revocation list that it should have, and the remedy.
        var damage: String? {
            if hasErrorPage {
                // It begins with `WireText.expected`, so that a running node refuses to restart into this error.
                return
                    "expected certificates and revocation lists, found HTML, XML or JSON, as from a failed download: "
                    + "remove that text, and download the revocation list again"
            }
            return hasDamagedList ? "a revocation list in it is damaged; copy the list again" : nil
        }
    }

    private static let certificateLabels = ["CERTIFICATE", "X509 CERTIFICATE"]
    private static let bundleLabels = ["PKCS7", "PKCS #7 SIGNED DATA", "CMS"]
    private static let listLabel = "X509 CRL"

    /// Returns all certificates in file order; throws if there is none.
    func certificates() throws(TLSError) -> [X509Certificate] { try contents().certificates }

    /// Throws if there is no certificate, or if a standard block is damaged. Other blocks may be comments.
    func contents() throws(TLSError) -> Contents {
        var contents = Contents()
        contents.hasErrorPage = blocks.contains(where: \.isErrorPage)
        var firstError: TLSError?
        for block in blocks where !block.holdsKey {
            let isCertificate = block.label.map(Self.certificateLabels.contains) ?? true
            let isList = block.label == Self.listLabel || block.label == nil
            let isWanted = isCertificate || isList || Self.bundleLabels.contains(block.label ?? "")
            if block.strayForm != nil || !isWanted && block.damage == nil {
                Self.takeLists(from: block, into: &contents)
                continue
            }
            if block.damage == nil, Self.parse(block.bytes, into: &contents) { continue }
            if block.label == nil, Self.binaryKey(block) != nil { continue }
            try refuseArchive(block)
            let subject = isCertificate ? "certificate \(contents.certificates.count + 1)" : "a block"
            let error = TLSError(
                "\(path): \(subject) in it is damaged (\(block.damage ?? "OpenSSL can't parse it")); copy the file again"
            )
            if block.isStandard, isCertificate || block.damage != nil { throw error }
            firstError = firstError ?? error
            contents.hasDamagedList = contents.hasDamagedList || isList
            if !isCertificate, !isList { contents.addUnknown(block) }
        }
        if !contents.certificates.isEmpty { return contents }
        let isRequest = blocks.contains { $0.label?.hasSuffix("CERTIFICATE REQUEST") ?? false }
        let remedy =
            isRequest
            ? "it is a signing request (CSR), so use the certificate that the CA issued for it"
            : "specify a file in PEM (-----BEGIN CERTIFICATE-----), DER or PKCS #7"
        throw firstError ?? TLSError("\(path): there is no certificate in it; \(remedy)")
    }

    /// Reads content in an unusual form. Its certificates are skipped, because trusting a CA needs a clear statement.
    private static func takeLists(from block: PEMBlock, into contents: inout Contents) {
        var found = Contents()
        _ = parse(block.bytes, into: &found)
        contents.revocationLists.append(contentsOf: found.revocationLists)
        if found.revocationLists.isEmpty { contents.addUnknown(block) }
    }

    /// Tries every kind of object, because Windows labels PKCS #7 bundles as certificates.
    /// - Returns: false if the bytes are none of them.
    private static func parse(_ bytes: [UInt8], into contents: inout Contents) -> Bool {
        if let certificate = DER.decoded(bytes, { d2i_X509(nil, $0, $1) }) {
            contents.certificates.append(X509Certificate(owning: certificate))
        } else if let list = DER.decoded(bytes, { d2i_X509_CRL(nil, $0, $1) }) {
            contents.revocationLists.append(RevocationList(owning: list))
        } else if let bundle = DER.decoded(bytes, { d2i_CMS_ContentInfo(nil, $0, $1) }) {
            contents.certificates.append(contentsOf: elements(CMS_get1_certs(bundle)).map(X509Certificate.init))
            contents.revocationLists.append(contentsOf: elements(CMS_get1_crls(bundle)).map(RevocationList.init))
            CMS_ContentInfo_free(bundle)
            ERR_clear_error()
        } else {
            return false
        }
        return true
    }

    /// Frees a stack, and passes its elements' references to the caller.
    private static func elements(_ stack: OpaquePointer?) -> [OpaquePointer] {
        defer { OPENSSL_sk_free(stack) }
        return (0..<max(0, OPENSSL_sk_num(stack))).compactMap { OpaquePointer(OPENSSL_sk_value(stack, $0)) }
    }

    /// Throws if the block is a PKCS #12 archive. Those need a password, and often ciphers that OpenSSL has disabled.
    private func refuseArchive(_ block: PEMBlock) throws(TLSError) {
        guard let archive = DER.decoded(block.bytes, { d2i_PKCS12(nil, $0, $1) }) else { return }
        PKCS12_free(archive)
        throw TLSError(
            "\(path): it is a PKCS #12 archive (.pfx, .p12); convert it to PEM, with -legacy if OpenSSL reports an "
                + "unsupported algorithm: openssl pkcs12 -in \(path) -nodes -out \(path).pem")
    }

    // MARK: keys

    /// Returns the file's first private key, or nil if there is none.
    func privateKey() throws(TLSError) -> PrivateKey? {
        let keys = blocks.filter(\.holdsKey)
        guard let block = keys.first(where: \.isStandard) ?? keys.first, let label = block.label else {
            for block in blocks where block.label == nil && block.strayForm == nil {
                if let key = Self.binaryKey(block) { return key }
                try refuseArchive(block)
            }
            return nil
        }
        if block.isEncrypted || label.hasPrefix("ENCRYPTED") {
            throw TLSError(
                "\(path): the key has a passphrase, and a node can't prompt for it at startup; remove the passphrase: "
                    + "openssl pkey -in \(path) -out \(path).unencrypted")
        }
        // The label tells OpenSSL the key's format.
        let key: OpaquePointer? = Array(PEMText.write(block.bytes, label).utf8).withUnsafeBytes { text in
            guard let bio = BIO_new_mem_buf(text.baseAddress, Int32(clamping: text.count)) else { return nil }
            defer { BIO_free(bio) }
            // Without a callback, OpenSSL may prompt for a passphrase.
            let refuse: PasswordCallback = { _, _, _, _ in -1 }
            return PEM_read_bio_PrivateKey(bio, nil, refuse, nil)
        }
        ERR_clear_error()
        guard let key else { throw TLSError("\(path): the private key in it is damaged; copy the file again") }
        return PrivateKey(owning: key)
    }

    private static func binaryKey(_ block: PEMBlock) -> PrivateKey? {
        DER.decoded(block.bytes) { d2i_AutoPrivateKey(nil, $0, $1) }.map(PrivateKey.init)
    }
}

extension PEMFile.Contents {
    private static let unknownMax = 5
    private static let unrelatedLabels = ["PARAMETERS", "PUBLIC KEY", "REQUEST"]

    /// The description quotes no content, which may be secret.
    fileprivate mutating func addUnknown(_ block: PEMBlock) {
        let label = block.label ?? ""
        if Self.unrelatedLabels.contains(where: { label.hasSuffix($0) }) { return }
        let shown = String(decoding: label.utf8.filter { (0x20..<0x7f).contains($0) }.prefix(40), as: UTF8.self)
        let form = block.strayForm ?? "a block with the label \"\(shown)\""
        if unknown.count < Self.unknownMax, !unknown.contains(form) { unknown.append(form) }
    }
}

extension PEMBlock {
    fileprivate var holdsKey: Bool { label?.hasSuffix("PRIVATE KEY") ?? false }
}

extension TLSError {
    /// Begins the error about a file that can't be read. A wire format: see `WireText`.
    public static let unreadableMark = "can't read"
}

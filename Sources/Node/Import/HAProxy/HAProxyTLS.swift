// HAProxyTLS: converts TLS settings and certificates: `bind … ssl crt`, `crt-list`, `server … ssl verify`, and the
// defaults in `global`.

import Proxy
import NodeConfiguration

/// The TLS options of a `bind … ssl` line or a `crt-list` entry.
struct HAProxyBindTLS: Sendable, Equatable {
    /// Files and directories, as written.
    var certificates: [String] = []
    var lists: [String] = []
    var policy = HAProxyTLSPolicy()
    var clientCA: String?
    /// `none`, `optional` or `required`; nil if unspecified.
    var verifies: String?
    /// `strict-sni`: names that no certificate covers are rejected.
    var isStrict = false
    var protocols: [String] = []
    /// Why the converted listener would admit clients that haproxy rejects.
    var opening: String?

    /// The client certificate requirement (mode and CA file), for comparison; empty if there is none.
    var demand: [String] { verifies == nil || verifies == "none" ? [] : [verifies ?? "", clientCA ?? ""] }

    /// Parses a TLS option; returns false for any other.
    mutating func read(_ option: String, _ words: inout ImportWords, _ notes: inout ImportNotes) -> Bool {
        func lose(_ remedy: String) {
            notes.add(words.line.number, "\(words.keyword) … \(option)", .notConverted(remedy))
        }
        switch option {
        case "crt": certificates.append(words.read() ?? "")
        case "crt-list": lists.append(words.read() ?? "")
        case "ca-file": clientCA = words.read()
        case "verify": verifies = words.read()
        case "strict-sni": isStrict = true
        case "no-alpn": protocols = ["http/1.1"]
        case "alpn", "npn": protocols = words.read()?.split(separator: ",").map(String.init) ?? []
        case "crl-file":
            _ = words.read()
            opening = "revoked client certificates would be accepted"
            lose("append the CRL to the clientCA file; all clients are denied until you resolve the DECIDE comment")
        case "ca-verify-file":
            _ = words.read()
            lose("clientCA is used both to request and to verify client certificates")
        case "ca-ignore-err", "crt-ignore-err":
            _ = words.read()
            lose("errors in client certificates can't be ignored")
        case "ca-sign-file", "ca-sign-pass", "tls-ticket-keys":
            _ = words.read()
            lose("Triad doesn't sign certificates itself, and the leader generates the session ticket keys")
        case "generate-certificates": lose("Triad doesn't generate certificates on demand; provide certificate files")
        case "allow-0rtt":
            let how = "clients send their first request after the handshake, because early data can be replayed"
            notes.add(words.line.number, "\(words.keyword) … \(option)", .differs(how))
        default:
            guard let outcome = policy.read(option, &words) else { return false }
            notes.add(words.line.number, "\(words.keyword) … \(option)", outcome)
        }
        return true
    }
}

/// The TLS options of a `server` line.
struct HAProxyServerTLS: Sendable, Equatable {
    /// `isOn`: requests use TLS. `isForChecks`: `check-ssl` or `no-check-ssl` overrides that for checks.
    var isOn = false
    var isForChecks: Bool?
    var isVerified = true
    var caFile: String?
    var name: String?
    var certificate: String?
    var offersHTTP2 = false

    /// Parses a TLS option; returns false for any other.
    mutating func read(
        _ option: String, _ words: inout ImportWords, _ shown: String, _ notes: inout ImportNotes
    ) -> Bool {
        func annotate(_ value: String?, _ outcome: ImportNote.Outcome) {
            notes.add(words.line.number, HAProxyServerOptions.directive(shown, option, value), outcome)
        }
        switch option {
        case "ssl": isOn = true
        case "no-ssl": isOn = false
        case "check-ssl": isForChecks = true
        case "no-check-ssl": isForChecks = false
        case "verify": isVerified = words.read() != "none"
        // Without a file, the system's CAs are trusted.
        case "ca-file": caFile = words.read().flatMap { $0 == "@system-ca" ? nil : $0 }
        case "crt": certificate = words.read()
        case "alpn", "npn":
            let offered = words.read() ?? ""
            offersHTTP2 = offered == "h2"
            if !offersHTTP2, offered != "http/1.1" {
                let remedy =
                    "Triad uses HTTP/1.1 to servers; set http2: true on the backend if all of them support HTTP/2"
                annotate(offered, offered.contains("http/1.1") ? .differs(remedy) : .notConverted(remedy))
            }
        case "verifyhost": name = words.read()
        case "no-verifyhost": name = nil
        // Only a constant such as `str(shop.example)` converts, not a name from the request.
        case "sni", "check-sni":
            let text = words.read() ?? ""
            let plain =
                option == "check-sni" ? text : text.hasPrefix("str(") ? String(text.dropFirst(4).dropLast()) : nil
            if let plain {
                name = name ?? plain
            } else {
                annotate(
                    text,
                    .notConverted("the SNI sent to a server can't depend on the request; set a fixed name in tls.name"))
            }
        case "check-alpn": annotate(words.read(), .notConverted("checks use HTTP/1.1"))
        case "crl-file":
            annotate(
                words.read(), .notConverted("revoked server certificates are accepted; CRLs apply only to clients"))
        case "ssl-reuse", "no-ssl-reuse", "renegotiate", "no-renegotiate", "allow-0rtt":
            annotate(nil, .notNeeded("TLS session reuse has no effect on requests"))
        default:
            guard let outcome = HAProxyTLSPolicy.read(forServers: option, &words) else { return false }
            annotate(nil, outcome)
        }
        return true
    }
}

extension HAProxyReader {
    /// The TLS settings and access restrictions of a `bind`.
    struct BindSecurity {
        var tls: ImportDraft.TLS?
        /// The protocols offered through `alpn`.
        var protocols: [String] = []
        /// Hosts that require a client certificate when the rest of the listener doesn't. Their requests are denied.
        var guarded: [String] = []
        /// Why all clients are denied.
        var denialReason: String?
    }

    /// Converts the TLS settings of a `bind`, reading the files that it refers to.
    mutating func security(_ bind: HAProxyBind, of proxy: HAProxyProxy) -> BindSecurity {
        guard let said = bind.tls else { return BindSecurity(denialReason: bind.denialReason) }
        var security = BindSecurity(denialReason: bind.denialReason ?? said.opening)
        var files = said.certificates
        var entries: [(tls: HAProxyBindTLS, names: [String])] = []
        for list in said.lists {
            let found = listed(list, bind, said)
            if found.isEmpty {
                notes.add(
                    bind.line.number, "bind … crt-list \(list)",
                    .notConverted("the crt-list can't be read; list its files in certificates"))
                security.denialReason = "the unreadable crt-list may require client certificates"
            }
            entries += found
        }
        security.denialReason = security.denialReason ?? entries.lazy.compactMap(\.tls.opening).first
        files += entries.flatMap(\.tls.certificates)
        // If all entries have the same client certificate requirement, it applies to the whole frontend.
        let isUniform =
            said.certificates.isEmpty && !entries.isEmpty
            && entries.allSatisfy { $0.tls.demand == entries[0].tls.demand }
        let common = isUniform ? entries[0].tls : said
        for (tls, names) in entries where tls.demand != common.demand {
            let hosts = names.map { $0.lowercased() }
            let isKnown = !hosts.isEmpty && hosts.allSatisfy(Configuration.Route.isHost)
            if isKnown {
                security.guarded += hosts
            } else {
                security.denialReason = "the crt-list requires client certificates for some hosts"
            }
            let remedy =
                "client certificates are set per frontend, not per host; these clients are denied until you resolve the DECIDE comment"
            notes.add(
                bind.line.number, "bind … crt-list: verify for \(names.joined(separator: " "))", .notConverted(remedy))
        }
        listDifferences(entries, common, bind)
        var tls = ImportDraft.TLS(certificates: files.map { certificate($0) })
        tls.policy = common.policy.inheriting(bindPolicy)
        if !common.demand.isEmpty {
            tls.clientCA = common.clientCA.map { Self.path($0, in: caFolder) }
            tls.isClientCertificateOptional = common.verifies == "optional"
            if tls.clientCA == nil {
                security.denialReason = "client certificates are required, but no CA file is given"
            }
        }
        security.protocols = common.protocols
        tls.protocols = proxy.isTCP ? common.protocols : []
        tls.refusesUnnamed = said.isStrict
        // haproxy's default is the first certificate, also in a directory.
        if !said.isStrict { tls.defaultCertificate = tls.certificates.first?.file }
        security.tls = tls
        return security
    }

    /// Notes per-site settings of a `crt-list` that Triad sets per frontend.
    private mutating func listDifferences(
        _ entries: [(tls: HAProxyBindTLS, names: [String])], _ common: HAProxyBindTLS, _ bind: HAProxyBind
    ) {
        if entries.contains(where: { ($0.tls.policy, $0.tls.protocols) != (common.policy, common.protocols) }) {
            let remedy =
                "these settings apply to the whole frontend; those of the `bind` line or the first entry are used"
            notes.add(bind.line.number, "bind … crt-list: alpn, versions or ciphers for some", .notConverted(remedy))
        }
        if entries.contains(where: { !$0.names.isEmpty }) {
            let remedy = "SNI filters are ignored; a certificate is used for all names that it contains"
            notes.add(bind.line.number, "bind … crt-list: names", .notConverted(remedy))
        }
    }

    /// The lines of a `crt-list`: `FILE [options] NAME…`.
    private mutating func listed(
        _ list: String, _ bind: HAProxyBind, _ said: HAProxyBindTLS
    ) -> [(tls: HAProxyBindTLS, names: [String])] {
        (open(list).map { HAProxyMap.lines($0) } ?? []).compactMap { text in
            var parts = text.split(separator: "[", maxSplits: 1, omittingEmptySubsequences: false)
            let rest =
                parts.count == 2 ? parts[1].split(separator: "]", maxSplits: 1, omittingEmptySubsequences: false) : []
            guard let file = parts.removeFirst().split(whereSeparator: \.isWhitespace).first else { return nil }
            let names =
                rest.isEmpty
                ? text.split(whereSeparator: \.isWhitespace).dropFirst()
                : (rest.dropFirst().first ?? "").split(whereSeparator: \.isWhitespace)[...]
            var tls = said
            (tls.certificates, tls.lists) = ([String(file)], [])
            let options = (rest.first ?? "").split(whereSeparator: \.isWhitespace).map(String.init)
            var words = ImportWords(ImportLine(number: bind.line.number, words: ["crt-list"] + options))
            while let option = words.read() {
                if !tls.read(option, &words, &notes) { words.leave(option) }
            }
            if !words.left.isEmpty { notes.annotate(words, .converted("frontends[].tls")) }
            return (tls, names.map(String.init))
        }
    }

    /// A certificate file, with its key in `FILE.key` if the file itself has none.
    private func certificate(_ file: String) -> ImportDraft.Certificate {
        let path = Self.path(file, in: certificateFolder)
        guard let text = open(path), !text.contains("PRIVATE KEY"), open("\(path).key") != nil else {
            return ImportDraft.Certificate(file: path)
        }
        return ImportDraft.Certificate(file: path, keyFile: "\(path).key")
    }

    /// The backend's TLS settings, from the options of its first server.
    func tls(_ options: HAProxyServerOptions) -> ImportDraft.ServerTLS? {
        let said = options.tls
        guard said.isOn || said.isForChecks == true else { return nil }
        var tls = ImportDraft.ServerTLS(isVerified: said.isVerified, name: said.name)
        tls.caFile = said.isVerified ? said.caFile.map { Self.path($0, in: caFolder) } : nil
        tls.certificate = said.certificate.map { Self.path($0, in: certificateFolder) }
        return tls
    }

    private static func path(_ file: String, in folder: String?) -> String {
        guard let folder, !file.hasPrefix("/") else { return file }
        return folder.hasSuffix("/") ? folder + file : "\(folder)/\(file)"
    }
}

// ConfigurationACME: certificates that the cluster orders by itself: `certificates[].acme` and `acme`.

import Gossip
package import Proxy
import NodeBase

/// Names that share one certificate, which the file has the cluster order.
package struct OrderedSite: Sendable, Equatable {
    /// In lower case; `*.example.com` stands for every name below.
    package var names: [String]
    /// Where the authority writes to; nil: nowhere.
    package var email: String?

    package init(names: [String], email: String? = nil) { (self.names, self.email) = (names, email) }
}

extension Configuration {
    /// Who issues certificates, and how it is shown that a name leads here.
    package struct ACMESection: Sendable, Equatable {
        static let production = "https://acme-v02.api.letsencrypt.org/directory"
        static let staging = "https://acme-staging-v02.api.letsencrypt.org/directory"

        package var directory = production
        package var isStaging = false
        /// For an authority whose own server isn't trusted by the system.
        package var authorities: CABundle?
        package var account: ExternalAccount?
        package var dns: DNSCommand?
        package var profile: String?

        package init() {}

        static let keyTable = KeyTable(
            "acme", "The authority that `certificates[].acme` are ordered from.", ACMESection()
        ) {
            Key(
                "directory", \.directory,
                Form("URL", written: { "\"\($0)\"" }, digested: { .text($0) }, read: { $1.directory($0) }),
                "The address of the authority's ACME directory. By default Let's Encrypt's.")
            Key(
                "staging", \.isStaging, .flag,
                "Let's Encrypt's test authority, which has higher limits, and whose certificates browsers refuse."
            ).unless { $0.directory == production ? nil : "belongs to Let's Encrypt; leave it or directory out" }
            Key(
                "caFile", optional: \.authorities, .authorities,
                "A PEM file with the authorities that the directory's own certificate is trusted by. By default the system's."
            )
            Key(
                "account", optionalObject: \.account, ExternalAccount.keyTable,
                "An account that you have at the authority, where it wants one (external account binding).",
                read: { $1.externalAccount($0) })
            Key(
                "dns", optionalObject: \.dns, DNSCommand.keyTable,
                "A command that changes your DNS. Needed for `*.` names; the other names are shown with it, too.")
            Key(
                "profile", optional: \.profile,
                Form("NAME", digested: { .text($0) }) { $0.name("a profile", &$1.report) },
                "The kind of certificate, where the authority offers several, such as Let's Encrypt's `shortlived`.")
        }

        /// The address that counts.
        package var url: String { isStaging ? Self.staging : directory }
    }

    package struct ExternalAccount: Sendable, Equatable {
        package var id: String
        /// What the authority gave for it. Secret.
        package var key: [UInt8]

        package init(id: String = "", key: [UInt8] = []) { (self.id, self.key) = (id, key) }

        static let keyTable = KeyTable("acme.account", "Both come from the authority.", ExternalAccount()) {
            Key(
                "id", \.id, Form("TEXT", digested: { .text($0) }) { $0.string("the key's id", &$1.report) },
                "The key's id.", required: "the id that the authority gave you: id: \"…\"")
            Key(
                "keyFile", elsewhere: "PATH", files: .confidential,
                "A file with the HMAC key, as the authority shows it (base64url).")
        }
    }

    package struct DNSCommand: Sendable, Equatable {
        package var command: [String]
        package var wait: Duration

        package init(command: [String] = [], wait: Duration = .seconds(30)) {
            (self.command, self.wait) = (command, wait)
        }

        static let keyTable = KeyTable("acme.dns", "The command that writes TXT records.", DNSCommand()) {
            Key(
                "command", \.command, .command,
                """
                The program's absolute path and its arguments. It gets three more: `present` or `cleanup`, the record's name, which ends
                with a dot, and its value.
                """, required: "the program: command: [\"/usr/local/bin/dns\"]")
            Key(
                "wait", \.wait, .duration(.zero...Duration.seconds(3_600)),
                "How long your name servers take until all of them have a new record.")
        }
    }
}

extension Form where Value == OrderedSite {
    /// Beside `names`.
    static var acme: Form {
        Form("true | { email: ADDRESS }", digested: { .list([$0.email ?? ""] + $0.names) }) { setting, reader in
            guard case .object = setting.value.content else {
                return setting.flag(&reader.report) == true ? OrderedSite(names: []) : nil
            }
            guard let fields = Fields(setting, known: ["email"], &reader.report) else { return nil }
            let email = fields.optional("email").flatMap { $0.string("an email address", &reader.report) }
            if let email, !email.contains("@") || email.contains(" ") || email.contains(",") {
                reader.report.add(fields.optional("email") ?? setting, "\(email.printable) isn't an email address")
            }
            return OrderedSite(names: [], email: email)
        }
    }
}

extension Form where Value == [String] {
    /// Host names that a certificate is ordered for.
    static var certificateNames: Form {
        Form("[ NAME… ]", digested: { .list($0) }) { setting, reader in
            let example = "a list of host names, such as [\"shop.example.com\"]"
            guard let elements = setting.elements(example, &reader.report) else { return nil }
            if elements.isEmpty || elements.count > ConfigurationReader.certificateNamesMax {
                reader.report.add(
                    setting,
                    "has \(elements.count) names; a certificate has from 1 to \(ConfigurationReader.certificateNamesMax)"
                )
            }
            return elements.compactMap { element in
                guard let text = element.string("a host name, such as \"shop.example.com\"", &reader.report) else {
                    return nil
                }
                let name = text.lowercased().withoutFinalDot
                if ConfigurationReader.isCertificateName(name) { return name }
                if let address = SocketAddress(address: name, port: 0), address.unusableKind == nil {
                    return address.host
                }
                reader.report.add(
                    element,
                    "\(element.shown) isn't a host name that an authority certifies; write one with a dot, such as "
                        + "\"shop.example.com\" or \"*.example.com\"")
                return nil
            }
        }
    }
}

extension ConfigurationReader {
    /// Let's Encrypt's limit.
    static let certificateNamesMax = 100
    /// As many as the agreed state has room for.
    static let orderedSitesMax = 256

    /// Stricter than what a route may name.
    static func isCertificateName(_ name: String) -> Bool {
        let host = name.hasPrefix("*.") ? name.dropFirst(2) : name[...]
        let labels = host.split(separator: ".", omittingEmptySubsequences: false)
        let areLabels = labels.allSatisfy {
            (1...63).contains($0.utf8.count) && !$0.hasPrefix("-") && !$0.hasSuffix("-") && !$0.contains("_")
        }
        return Configuration.Route.isHost(name) && areLabels && labels.count > 1 && name.utf8.count <= 253
            && SocketAddress(address: name, port: 0) == nil
    }

    fileprivate mutating func directory(_ setting: Setting) -> String? {
        guard let text = setting.string("the URL of an ACME directory", &report) else { return nil }
        if WebAddress(text) != nil { return text }
        report.add(
            setting,
            "\(setting.shown) isn't the URL of a directory; write it as the authority does: \"https://HOST/PATH\"")
        return nil
    }

    fileprivate mutating func externalAccount(_ setting: Setting) -> Configuration.ExternalAccount? {
        guard let (found, fields) = object(setting, Configuration.ExternalAccount.keyTable) else { return nil }
        var account = found
        guard let file = fields.optional("keyFile") else {
            fields.reportMissing("keyFile", "the file that has the account's HMAC key", &report)
            return nil
        }
        guard let name = file.string("the path of a key file", &report),
            let text = secretFile(file, name, remedy: "write the account's HMAC key into it")
        else { return nil }
        guard let key = Base64.decodeURL(text.trimmed), !key.isEmpty else {
            let path = resolve(name)
            report.add(file, "\(path) must hold the HMAC key as the authority shows it: base64url on one line")
            return nil
        }
        account.key = key
        return account
    }

    /// What orders need beyond themselves.
    mutating func checkACME(_ configuration: Configuration, _ fields: Fields) {
        guard let place = fields.optional("certificates"), !orderedSites.isEmpty else { return }
        if orderedSites.count > Self.orderedSitesMax {
            report.add(place, "\(orderedSites.count) certificates to be ordered; at most \(Self.orderedSitesMax)")
        }
        if configuration.gossip.keys.isEmpty {
            report.add(
                place,
                "the nodes keep what they order encrypted with the gossip key, and there is none: run "
                    + "`triad keygen > gossip.key` and add gossip: { keyFile: \"gossip.key\" }")
        }
        if let wildcard = orderedSites.flatMap(\.names).first(where: { $0.hasPrefix("*") }),
            configuration.acme.dns == nil
        {
            report.add(
                place, "\(wildcard) can be shown to lead here by DNS only: add acme: { dns: { command: [\"…\"] } }")
        }
    }
}

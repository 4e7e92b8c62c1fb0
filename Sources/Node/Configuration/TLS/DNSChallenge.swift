// DNSChallenge: `acme.dns`, which says who publishes the TXT records of DNS-01 challenges, and how to wait for them.

import Gossip
import NodeSupport
package import Proxy

/// The service that changes a zone's records.
package enum DNSProviderName: RawRepresentable, Sendable, Equatable {
    case cloudflare
    case rfc2136
    /// One of the providers of the program `lexicon`.
    case lexicon(String)

    package init?(rawValue: String) {
        let inner = rawValue.trimmingPrefix("lexicon:")
        let isWord = !inner.isEmpty && inner.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "_") }
        switch rawValue {
        case "cloudflare": self = .cloudflare
        case "rfc2136", "dnsupdate": self = .rfc2136
        case _ where inner != rawValue && isWord: self = .lexicon(String(inner))
        default: return nil
        }
    }

    package var rawValue: String {
        switch self {
        case .cloudflare: "cloudflare"
        case .rfc2136: "rfc2136"
        case .lexicon(let name): "lexicon:\(name)"
        }
    }
}

extension Configuration {
    package struct DNSSection: Sendable, Equatable {
        /// nil if `command` publishes the records.
        package var provider: DNSProviderName?
        package var command: [String] = []
        package var credentials = DNSCredentials()
        /// Empty for the public resolvers.
        package var resolvers: [SocketAddress] = []
        package var timeout = Duration.seconds(180)
        /// The pause that replaces polling: always if the file sets it (`hasFixedWait`), else if polling is impossible.
        package var wait = Duration.seconds(30)
        package var hasFixedWait = false
        package var followsCNAME = false

        package init() {}

        static let example = "acme: { dns: { provider: \"cloudflare\", credentialsFile: \"dns.env\" } }"

        static let keyTable = KeyTable(
            "acme.dns", "The provider or command that creates and deletes the TXT records of DNS-01 challenges.",
            DNSSection()
        ) {
            Key(
                "provider", optional: \.provider,
                Form(
                    .either([.words(["cloudflare", "rfc2136"]), "\"lexicon:NAME\""]), digested: { .text($0.rawValue) }
                ) {
                    $1.dnsProvider($0)
                },
                """
                The DNS provider. `rfc2136` sends dynamic updates to a name server such as BIND. `lexicon:NAME` runs the
                program `lexicon` with its provider NAME.
                """, onChange: .trial)
            Key(
                "command", \.command, .command("the command and its arguments: command: [\"/usr/local/bin/dns\"]"),
                """
                Instead of `provider`: the absolute path of a command, and its arguments. Triad appends three arguments:
                `present` or `cleanup`, the record's name with a trailing dot, and the record's value.
                """, onChange: .trial
            ).unless { $0.provider == nil ? nil : "can't be combined with provider; remove command or provider" }
            Key(
                "credentialsFile", \.credentials, Form("PATH", files: .secret, digested: { _ in .bytes([]) }),
                """
                A file of `NAME=value` lines on every node, such as `CF_DNS_API_TOKEN=…`. A provider requires it. A
                command gets the lines as environment variables.
                """, onChange: .trial
            ).ownToNode
            Key(
                "resolvers", \.resolvers, .nameServers,
                """
                The resolvers that find a zone's name servers. They must see the same zone as the CA. By default the
                public resolvers of Cloudflare and Google.
                """, onChange: .untested
            ).defaultInMeaning
            Key(
                "timeout", \.timeout, .duration(Duration.seconds(1)...Duration.seconds(3_600)),
                "How long to poll the zone's name servers for a new record. After that, the CA is asked anyway.",
                onChange: .untested)
            Key(
                "wait", \.wait, .duration(.zero...Duration.seconds(3_600)),
                """
                A fixed time to wait for a new record, instead of polling. By default Triad polls, and waits 30s if it
                can't reach the name servers.
                """, onChange: .untested
            ).defaultInMeaning
            Key(
                "followCNAME", \.followsCNAME, .flag,
                "If `_acme-challenge.NAME` is a CNAME, creates the record at its target. A wildcard CNAME is never followed.",
                onChange: .untested)
        }
    }
}

extension ConfigurationReader {
    fileprivate mutating func dnsProvider(_ setting: Setting) -> DNSProviderName? {
        guard let text = setting.string("a DNS provider, such as \"cloudflare\"", &report) else { return nil }
        if let provider = DNSProviderName(rawValue: text) { return provider }
        let near = Nearest.match(text, in: ["cloudflare", "rfc2136"]).map { "did you mean \"\($0)\"?" }
        let known =
            "expected \"cloudflare\", \"rfc2136\", or \"lexicon:NAME\" for a name in `lexicon --help`, such as \"lexicon:route53\""
        report.add(setting, "\(WireText.unknown) DNS provider \(setting.shown); \(near ?? known)")
        return nil
    }

    mutating func dnsSection(_ setting: Setting) -> Configuration.DNSSection? {
        guard let (found, fields) = object(setting, Configuration.DNSSection.keyTable) else { return nil }
        var dns = found
        if let resolvers = fields.optional("resolvers"), resolvers.value.content == .array([]) {
            report.add(resolvers, "is empty; remove it to use public resolvers, or set wait to query none")
        }
        dns.hasFixedWait = fields.optional("wait") != nil
        if dns.provider == nil, fields.optional("command") == nil {
            if fields.optional("provider") == nil {
                fields.reportMissing("provider", "provider: \"cloudflare\", or your own script as command", &report)
            }
        } else if let file = fields.optional("credentialsFile") {
            let before = report
            dns.credentials = dnsCredentials(file, for: dns.provider)
            let path = locate(JSONValue(file.value).text ?? "")
            let used = inUse.paths.contains(path) && inUse.dns?.provider == dns.provider ? inUse.dns : nil
            if let error = excuseCredentials(at: path, since: before, isInUse: used != nil) {
                dns.credentials = used?.credentials ?? DNSCredentials(problem: error)
            }
            let hasOwnTimeout = dns.credentials.values.keys.contains { $0.hasSuffix("_PROPAGATION_TIMEOUT") }
            if hasOwnTimeout, dns.provider != nil, fields.optional("timeout") == nil {
                report.warn(file, "its PROPAGATION_TIMEOUT has no effect; set acme.dns.timeout instead")
            }
        } else if dns.provider != nil {
            fields.reportMissing("credentialsFile", "the provider's credentials: credentialsFile: \"dns.env\"", &report)
        }
        return dns
    }

    private mutating func dnsCredentials(_ file: Setting, for provider: DNSProviderName?) -> DNSCredentials {
        let remedy =
            "create it on every node, with the DNS credentials as NAME=value lines (`triad apply` sends no secrets)"
        guard let name = file.string("the path of a credentials file", &report),
            let text = secretFile(file, name, remedy: remedy)
        else { return DNSCredentials() }
        let (credentials, errors) = DNSCredentials.parse(text, for: provider)
        let path = resolve(name)
        reportCredentials(file, at: path, errors: errors)
        if credentials.cloudflareURL?.isPlain == true {
            report.warn(file, "\(path): CLOUDFLARE_BASE_URL isn't https, so the token is sent unencrypted")
        }
        return credentials
    }
}

// DNSVariables: the names that a DNS provider's credentials file may have. They are those of lego and Traefik. Any other
// name is refused, because a variable such as LD_PRELOAD or BASH_ENV would make a script run other code. Pure.

import NodeSupport

struct DNSVariables {
    /// nil for a command.
    let provider: DNSProviderName?

    /// lego's timing settings. They are accepted so that an existing file works, but `acme.dns.timeout` applies instead.
    private static let timing = [
        "TTL", "POLLING_INTERVAL", "PROPAGATION_TIMEOUT", "HTTP_TIMEOUT", "DNS_TIMEOUT", "SEQUENCE_INTERVAL",
    ]
    private static let cloudflare = ["DNS_API_TOKEN", "ZONE_API_TOKEN", "API_KEY", "API_EMAIL", "BASE_URL"]
    private static let cloudflareAliases = ["EMAIL": "API_EMAIL", "API_TOKEN": "DNS_API_TOKEN"]
    private static let update = ["NAMESERVER", "TSIG_KEY", "TSIG_SECRET", "TSIG_ALGORITHM", "ZONES"]

    /// lexicon's options by provider and by lego's name.
    private static let lexicon: [String: [String: String]] = [
        "digitalocean": ["DO_AUTH_TOKEN": "AUTH_TOKEN"],
        "godaddy": ["GODADDY_API_KEY": "AUTH_KEY", "GODADDY_API_SECRET": "AUTH_SECRET"],
        "netcup": [
            "NETCUP_CUSTOMER_NUMBER": "AUTH_CUSTOMER_ID", "NETCUP_API_KEY": "AUTH_API_KEY",
            "NETCUP_API_PASSWORD": "AUTH_API_PASSWORD",
        ],
        "ovh": [
            "OVH_ENDPOINT": "AUTH_ENTRYPOINT", "OVH_APPLICATION_KEY": "AUTH_APPLICATION_KEY",
            "OVH_APPLICATION_SECRET": "AUTH_APPLICATION_SECRET", "OVH_CONSUMER_KEY": "AUTH_CONSUMER_KEY",
        ],
        "porkbun": ["PORKBUN_API_KEY": "AUTH_KEY", "PORKBUN_SECRET_API_KEY": "AUTH_SECRET"],
        "powerdns": ["PDNS_API_KEY": "AUTH_TOKEN", "PDNS_API_URL": "PDNS_SERVER"],
        "route53": [
            "AWS_ACCESS_KEY_ID": "AUTH_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY": "AUTH_ACCESS_SECRET",
            "AWS_HOSTED_ZONE_ID": "ZONE_ID",
        ],
        "vultr": ["VULTR_API_KEY": "AUTH_TOKEN"],
    ]

    /// The last words of the names that a command may get.
    private static let secretWords = ["TOKEN", "KEY", "APIKEY", "SECRET", "PASSWORD", "PASS", "URL"]
    private static let plainWords = [
        "USER", "USERNAME", "EMAIL", "ID", "NUMBER", "ENDPOINT", "HOST", "PORT", "SERVER", "NAMESERVER", "REGION",
        "DOMAIN", "ZONE", "ZONES", "DELEGATED", "ALGORITHM", "TTL", "TIMEOUT", "INTERVAL",
    ]

    static func isSecret(_ name: String) -> Bool {
        !plainWords.contains(lastWord(of: name)) && name != "RFC2136_TSIG_KEY" && name != "CF_BASE_URL"
    }

    /// The one spelling of a name that the provider reads; nil if the name is refused.
    func canonical(_ name: String) -> String? {
        func rest(after prefixes: String...) -> String {
            prefixes.first { name.hasPrefix($0) }.map { String(name.dropFirst($0.count)) } ?? ""
        }
        switch provider {
        case .cloudflare:
            let written = rest(after: "CF_", "CLOUDFLARE_")
            let option = Self.cloudflareAliases[written] ?? written
            return (Self.cloudflare + Self.timing).contains(option) ? "CF_\(option)" : nil
        case .rfc2136:
            let option = rest(after: "RFC2136_", "DNSUPDATE_")
            return (Self.update + Self.timing).contains(option) ? "RFC2136_\(option)" : nil
        case .lexicon(let provider):
            let prefix = "LEXICON_\(provider.uppercased())_"
            if name.hasPrefix(prefix) || ["LEXICON_DELEGATED", "LEXICON_TTL", "AWS_REGION"].contains(name) {
                return name
            }
            if Self.isTiming(name, of: provider) { return name }
            return Self.lexicon[provider]?[name].map { prefix + $0 }
        case nil:
            let isCredential = (Self.secretWords + Self.plainWords).contains(Self.lastWord(of: name))
            return isCredential && !name.hasPrefix("LD_") || name.hasPrefix("DNS_") ? name : nil
        }
    }

    /// Which names are accepted, for an error message.
    var advice: String {
        switch provider {
        case .cloudflare: "cloudflare takes \(Self.cloudflare.map { "CF_\($0)" }.listed), also with CLOUDFLARE_ for CF_"
        case .rfc2136: "rfc2136 takes \(Self.update.map { "RFC2136_\($0)" }.listed)"
        case .lexicon(let provider):
            "write an option of `lexicon \(provider) --help`, such as --auth-token, as LEXICON_\(provider.uppercased())_AUTH_TOKEN"
        case nil: "a command takes names that begin with DNS_, or end in a word such as TOKEN, KEY, SECRET, USER or URL"
        }
    }

    /// lego's names for one provider share their first word, such as `DO` for `digitalocean`.
    private static func isTiming(_ name: String, of provider: String) -> Bool {
        let word = lexicon[provider]?.keys.first.map { String($0.prefix { $0 != "_" }) } ?? provider.uppercased()
        return timing.contains { name == "\(word)_\($0)" }
    }

    private static func lastWord(of name: String) -> String { name.split(separator: "_").last?.uppercased() ?? "" }
}

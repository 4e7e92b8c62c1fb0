// TraefikResolvers: converts Traefik's certificate resolvers. Triad has one CA and one DNS provider, so the resolver with
// the most users decides. Credentials are never read.

import NodeConfiguration
import NodeContainers
import NodeSupport
import Proxy

struct TraefikResolvers {
    private static let letsEncrypt = Configuration.ACMESection().directory
    /// The providers that lego and lexicon name alike.
    private static let lexicon: Set<String> = [
        "azure", "cloudns", "digitalocean", "dnsimple", "dnsmadeeasy", "dnspod", "dreamhost", "duckdns", "dynu",
        "easydns", "gandi", "godaddy", "hetzner", "infomaniak", "inwx", "namecheap", "namesilo", "netcup", "njalla",
        "ovh", "porkbun", "route53", "transip", "vultr",
    ]
    private static let otherProviders: [String: DNSProviderName] = [
        "cloudflare": .cloudflare, "rfc2136": .rfc2136, "dnsupdate": .rfc2136, "pdns": .lexicon("powerdns"),
        "gandiv5": .lexicon("gandi"), "linode": .lexicon("linode4"), "namedotcom": .lexicon("namecom"),
    ]

    private let setup: TraefikSetup
    /// The top-level `acme`.
    private(set) var section: PrintedValue?
    /// `docker.acme`; nil if Traefik orders no certificates.
    private(set) var order: PrintedValue?
    private(set) var certificates: [PrintedValue] = []

    init(_ setup: TraefikSetup, _ entrypoints: [TraefikEntrypoint]) {
        self.setup = setup
        let generated = setup.files.compactMap { $0.options["tls.stores.default.defaultGeneratedCert"] }
        let sections = entrypoints.map { $0.options["http.tls"] } + setup.routers.map { $0.options["tls"] }
        let users = sections.compactMap(\.self) + generated
        defer { for user in users { user.ignore("certResolver", "domains") } }
        func uses(of resolver: OptionTree) -> [OptionTree] {
            users.filter { ($0.text("certResolver") ?? $0.text("resolver"))?.lowercased() == resolver.key.lowercased() }
        }
        let defined = setup.options.members("certificatesResolvers").sorted { uses(of: $0).count > uses(of: $1).count }
        let main = defined.first { $0["acme"] != nil }
        let used = defined.filter { $0 === main || !uses(of: $0).isEmpty }
        let publisher = used.first { Self.provider(of: $0) != nil }
        for resolver in used { compare(resolver, main: main) }
        for resolver in defined where resolver !== main { resolver.ignore("") }
        guard let main, let acme = main["acme"] else { return }
        let email = acme.text("email").flatMap { $0.contains("@") ? PrintedValue.text($0) : nil }
        func settings(_ resolver: OptionTree) -> PrintedValue {
            let usesTLS = resolver.isEnabled("acme.tlsChallenge")
            // Triad would try the challenge tls first, which can't pass a CDN.
            let needsHTTP = !usesTLS && resolver.isEnabled("acme.httpChallenge")
            let namesChallenge = Self.provider(of: resolver) == nil && (publisher != nil || needsHTTP)
            let challenge = namesChallenge ? PrintedValue.text(usesTLS ? "tls" : "http") : nil
            return PrintedValue.keys(["email": email, "challenge": challenge]).nonEmpty ?? .flag(true)
        }
        order = settings(main)
        section = authority(of: main, dns: publisher.flatMap(dns))
        var covered: Set<String> = []
        for resolver in used {
            let domains = uses(of: resolver).flatMap { $0.members("domains") + [$0["domain"]].compactMap(\.self) }
            for domain in domains {
                let names = names(of: domain, hasDNS: Self.provider(of: resolver) != nil)
                if covered.isSuperset(of: names) { continue }
                covered.formUnion(names)
                certificates.append(.keys(["names": .texts(names), "acme": settings(resolver)]))
            }
        }
    }

    private static func provider(of resolver: OptionTree) -> DNSProviderName? {
        resolver.text("acme.dnsChallenge.provider").flatMap { lexicon.contains($0) ? .lexicon($0) : otherProviders[$0] }
    }

    private static func directory(of resolver: OptionTree) -> String { resolver.text("acme.caServer") ?? letsEncrypt }

    private func compare(_ resolver: OptionTree, main: OptionTree?) {
        let subject = "resolver \(resolver.key)"
        let users = setup.sites.filter {
            $0.options.text("tls.certResolver")?.lowercased() == resolver.key.lowercased()
        }
        let names = users.flatMap { $0.hosts ?? [] }
        // A resolver that only entry points name may serve any site.
        let lost: SwitchLoss.Kind = names.isEmpty ? .certificate : .outage
        let hasOwnCertificates = { (file: CheckedFile) -> Bool in
            !names.isEmpty && names.allSatisfy { file.hasCertificateFile(for: $0) || file.listsOrder(for: $0) }
        }
        guard let main, resolver["acme"] != nil else {
            let reason = "Triad orders only by ACME; add its certificates as files"
            return setup.lose(lost, subject, reason, unless: hasOwnCertificates)
        }
        if let name = resolver.text("acme.dnsChallenge.provider"), Self.provider(of: resolver) == nil {
            let remedy = "set acme.dns.command (wildcards.md), or another docker.acme.challenge"
            setup.lose(.outage, subject, "Triad has no provider \(name) for the DNS challenge; \(remedy)") {
                let hasOtherChallenge = ["http", "tls"].contains($0["docker"]["acme"]["challenge"].text)
                return !$0["acme"]["dns"].isMissing || hasOtherChallenge || !$0.ordersForContainers
            }
        } else if Self.directory(of: resolver) != Self.directory(of: main) {
            setup.lose(.certificate, subject, "Triad has one CA, that of \(main.key); add other certificates as files")
        } else if Self.provider(of: resolver) != Self.provider(of: main) {
            let reason = "sites get the challenge of \(main.key); list its names in certificates, with their challenge"
            setup.lose(lost, subject, reason, unless: hasOwnCertificates)
        }
    }

    private func authority(of resolver: OptionTree, dns: PrintedValue?) -> PrintedValue? {
        let subject = "resolver \(resolver.key)"
        let directory = Self.directory(of: resolver)
        resolver["acme"]?.ignore("storage", "keyType", "httpChallenge", "tlsChallenge", "dnsChallenge", "eab")
        resolver["acme"]?.ignore("certificatesDuration", "certificateTimeout", "clientTimeout")
        setup.keep(.certificate, subject) {
            $0.ordersForContainers && ($0["acme"]["directory"].text ?? Self.letsEncrypt) == directory
        }
        let account = resolver.text("acme.eab.kid").map { id -> PrintedValue in
            setup.lose(.note, subject, "write its eab.hmacEncoded into eab.key, beside Triad's file") {
                $0.configuration != nil && !$0["acme"]["account"].isMissing
            }
            return .keys(["id": .text(id), "keyFile": .text("eab.key")])
        }
        let roots = resolver.list("acme.caCertificates").first ?? setup.container.environment["LEGO_CA_CERTIFICATES"]
        return PrintedValue.keys([
            "directory": directory == Self.letsEncrypt ? nil : .text(directory),
            "caFile": roots.flatMap(setup.adopt).map(PrintedValue.text), "account": account,
            "profile": resolver.text("acme.profile").map(PrintedValue.text), "dns": dns,
        ]).nonEmpty
    }

    private func dns(of resolver: OptionTree) -> PrintedValue? {
        guard let provider = Self.provider(of: resolver), let options = resolver["acme.dnsChallenge"] else {
            return nil
        }
        let subject = "the DNS challenge of resolver \(resolver.key)"
        setup.keep(.certificate, subject) { !$0["acme"]["dns"].isMissing }
        setup.lose(.note, subject, "its credentials belong into dns.env, beside Triad's file (wildcards.md)") { file in
            file.configuration?.acme.dns.map { $0.credentials.problem == nil } ?? false
        }
        if case .lexicon = provider {
            setup.lose(.note, subject, "it needs the program lexicon, which Triad's image lacks (wildcards.md)")
        }
        let servers = options.list("resolvers")
        let addresses = servers.filter { (SocketAddress($0) ?? SocketAddress(address: $0, port: 53)) != nil }
        if addresses != servers { setup.lose(.option, subject, "acme.dns.resolvers takes no names; add the addresses") }
        // Triad polls the name servers, so a delay matters only where Traefik doesn't.
        let skipsChecks = ["disablePropagationCheck", "propagation.disableChecks"].contains { options.flag($0) == true }
        let delay = options.text("propagation.delayBeforeChecks") ?? options.text("delayBeforeCheck") ?? ""
        let wait = skipsChecks ? Quantity.duration(delay) ?? Quantity.duration("\(delay)s") : nil
        let followsCNAME = setup.container.environment["LEGO_DISABLE_CNAME_SUPPORT"] != "true"
        return .keys([
            "provider": .text(provider.rawValue), "credentialsFile": .text("dns.env"), "resolvers": .texts(addresses),
            "wait": wait.flatMap { $0 > .zero ? .text(Quantity.text($0)) : nil },
            "followCNAME": followsCNAME ? .flag(true) : nil,
        ])
    }

    /// The names of one of `tls.domains` that Triad can order.
    private func names(of domain: OptionTree, hasDNS: Bool) -> [String] {
        let all = Set((domain.list("main") + domain.list("sans")).map { $0.lowercased() })
        return all.sorted().filter { name in
            // Let's Encrypt rejects an order that has a name beside its wildcard.
            let isCovered = hasDNS && all.contains(name.wildcard)
            guard name.hasPrefix("*") else { return name.contains(".") && !isCovered }
            let reason = hasDNS ? SwitchLoss.converted : "a wildcard needs acme.dns; each site gets its own certificate"
            setup.lose(.certificate, name, reason) {
                $0["certificates"].elements.contains { $0["names"].listedTexts.contains(name) }
            }
            return hasDNS
        }
    }
}

// CertificateReview: whether a file has or can get a certificate for each name that containers serve over HTTPS. Pure.
//
// When an order fails, Traefik falls back to its self-signed certificate, whereas Triad refuses the handshake. So a
// name without a certificate is an outage.

import NodeConfiguration
import NodeSupport
import Proxy

struct CertificateReview {
    private let file: CheckedFile
    /// The names without a certificate file, sorted.
    private let names: [String]

    init(_ names: Set<String>, with file: CheckedFile) {
        self.file = file
        self.names = names.filter { !file.hasCertificateFile(for: $0) }.sorted()
    }

    var losses: [SwitchLoss] {
        let unlisted = names.filter { !file.listsOrder(for: $0) }
        let ordered = file.ordersForContainers ? names : names.filter(file.listsOrder)
        let limit = file["docker"]["ordersPerHour"]
        var found: [SwitchLoss] = []
        if !file.ordersForContainers {
            found += outage(of: unlisted, "it has no certificate; add one to certificates, or set docker.acme")
        } else if unlisted.count > (limit.isMissing ? Configuration.DockerSection().ordersPerHour : limit.integer) {
            let reason = "those beyond docker.ordersPerHour wait for their certificates; add a wildcard (wildcards.md)"
            found.append(SwitchLoss(.certificate, "\(unlisted.count) names with HTTPS", reason))
        }
        let usesLetsEncrypt = file["acme"]["directory"].text?.contains("letsencrypt.org") ?? true
        if usesLetsEncrypt {
            let reason = "Let's Encrypt won't issue this order, and Triad has no self-signed certificate"
            found += outage(of: ordered.filter(Self.isPrivate), "\(reason); add one to certificates (https.md)")
        }
        let hasHTTPPort = file["frontends"].elements.contains { $0["port"].integer == 80 }
        if file.ordersForContainers, file["docker"]["acme"]["challenge"].text == "http", !hasHTTPPort {
            found += outage(of: unlisted, "the challenge http needs a frontend on port 80; add one, or use another")
        }
        return found
    }

    private func outage(of names: [String], _ reason: String) -> [SwitchLoss] {
        let secure = file["frontends"].elements.map { $0["tls"] }.filter { !$0.isMissing }
        let hasFallback = secure.allSatisfy { !$0["defaultCertificate"].isMissing }
        if names.isEmpty { return [] }
        return [SwitchLoss(hasFallback ? .certificate : .outage, "HTTPS for \(names.listed(atMost: 3))", reason)]
    }

    private static func isPrivate(_ name: String) -> Bool {
        let isAddress = SocketAddress(address: name, port: 0) != nil
        let isReserved = Configuration.ACMESection.privateSuffixes.contains(where: name.hasSuffix)
        return isAddress || isReserved || !name.contains(".")
    }
}

extension CheckedFile {
    var ordersForContainers: Bool {
        let order = self["docker"]["acme"]
        return order.flag || !order.members.isEmpty
    }

    /// Whether `certificates` orders one for this name.
    func listsOrder(for name: String) -> Bool {
        KeptCertificates.has(name, Set(self["certificates"].elements.flatMap { $0["names"].listedTexts }))
    }

    /// Until the file can be loaded, each of its certificate files may cover any name.
    func hasCertificateFile(for name: String) -> Bool {
        guard let configuration else { return self["certificates"].elements.contains { !$0["file"].isMissing } }
        let all = configuration.certificates + configuration.frontends.flatMap { $0.settings.tls?.certificates ?? [] }
        return KeptCertificates.has(name, Set(all.flatMap(\.names)))
    }
}

// TraefikTLS: converts Traefik's TLS options and certificate files. Traefik chooses options by host name, and Triad by
// frontend, so a name that needs its own client certificates is closed.

import NodeSupport

struct TraefikTLS {
    private enum Clients: Equatable {
        case anybody
        case verified(caFile: String, isOptional: Bool)
        case unsupported
    }

    private struct Options {
        var clients = Clients.anybody
        var needsVersion13 = false
        var needsSNI = false
    }

    private let setup: TraefikSetup
    private var options: [String: Options] = [:]
    private var defaultCertificate: String?
    /// The key's file by the certificate's.
    private var files: [String: String] = [:]

    init(_ setup: TraefikSetup) {
        self.setup = setup
        for (path, tree) in setup.files {
            for named in tree.members("tls.options") {
                let found = read(named)
                options[named.key] = options[named.key] ?? found
            }
            for certificate in tree.members("tls.certificates") { _ = add(certificate, in: path) }
            if let certificate = tree["tls.stores.default.defaultCertificate"] {
                defaultCertificate = add(certificate, in: path)
            }
        }
        options["default"] = options["default"] ?? Options()
        for router in setup.routers { review(router) }
    }

    var certificates: [PrintedValue] {
        files.sorted(by: <).map { .keys(["file": .text($0), "keyFile": $0 == $1 ? nil : .text($1)]) }
    }

    /// The options that labels may name.
    var openOptions: [String] { options.filter { $0 != "default" && $1.clients == .anybody }.keys.sorted() }

    /// The `tls` key of an entry point's frontend.
    func settings(of entrypoint: TraefikEntrypoint) -> PrintedValue {
        let own = options(named: entrypoint.options.text("http.tls.options") ?? "default")
        // A router with a `tls` label gets the default options instead of the entry point's.
        let both = [own, options(named: "default")]
        let demands = both.map(\.clients).filter { $0 != .anybody }
        let subject = "the client certificates of \(entrypoint.title)"
        var authority: PrintedValue?
        var demand: PrintedValue?
        if case .verified(let path, let isOptional) = demands.first, demands.first == demands.last,
            let file = setup.adopt(file: path)
        {
            authority = .text(file)
            demand = isOptional ? .text("optional") : nil
            entrypoint.keep(.guard, subject) {
                !$0["tls"]["clientCA"].isMissing && (isOptional || $0["tls"]["clientCertificate"].text != "optional")
            }
        } else if !demands.isEmpty {
            let reason =
                "its TLS options are missing or need more than one CA file, so the printed frontend answers 503"
            setup.lose(.guard, subject, "\(reason); set tls.clientCA", closes: .entrypoints([entrypoint.name]))
        }
        let needsVersion13 = both.contains(where: \.needsVersion13)
        if needsVersion13 {
            entrypoint.keep(.option, "minVersion of \(entrypoint.title)") { $0["tls"]["minVersion"].text == "1.3" }
        }
        let settings = PrintedValue.keys([
            "minVersion": needsVersion13 ? .text("1.3") : nil, "strictSNI": own.needsSNI ? .flag(true) : nil,
            "defaultCertificate": own.needsSNI ? nil : defaultCertificate.map(PrintedValue.text),
            "clientCA": authority, "clientCertificate": demand,
        ])
        return settings.nonEmpty ?? .flag(true)
    }

    /// Whether the router's TLS options may ask for client certificates that the frontends don't.
    func hasOwnClients(_ router: TraefikSetup.Router) -> Bool {
        let clients = options(named: router.options.text("tls.options") ?? "default").clients
        return clients != .anybody && clients != options(named: "default").clients
    }

    private func options(named reference: String) -> Options {
        options[reference.replacing("@file", with: "")] ?? Options(clients: .unsupported)
    }

    private func review(_ router: TraefikSetup.Router) {
        let hosts = setup.names.filter { router.hosts?.contains($0) ?? false }
        guard let name = router.options.text("tls.options"), !["default", "default@file"].contains(name), !hosts.isEmpty
        else { return }
        let subject = "TLS options \(name) of \(router.title)"
        if options(named: name).clients != .anybody {
            let reason = "they are missing or ask for client certificates, so the printed file closes its names"
            setup.lose(.guard, subject, "\(reason); give them a frontend with tls.clientCA", closes: .names(hosts))
        } else if options(named: name).needsVersion13, !options(named: "default").needsVersion13 {
            setup.lose(.option, subject, "minVersion can't differ by site; set tls.minVersion on the frontend")
        }
    }

    private func read(_ tree: OptionTree) -> Options {
        var found = Options()
        found.needsVersion13 = tree.text("minVersion") == "VersionTLS13"
        found.needsSNI = tree.flag("sniStrict") == true
        if ["VersionTLS10", "VersionTLS11"].contains(tree.text("minVersion")) {
            setup.lose(.option, "minVersion of TLS options \(tree.key)", "Triad needs TLS 1.2 or later")
        }
        // Empty options are valid.
        _ = tree.members("")
        tree.ignore("preferServerCipherSuites")
        let files = tree.list("clientAuth.caFiles")
        let implied = files.isEmpty ? "NoClientCert" : "RequireAndVerifyClientCert"
        switch (tree.text("clientAuth.clientAuthType") ?? implied, files.count) {
        case ("NoClientCert", _): break
        case ("RequireAndVerifyClientCert", 1): found.clients = .verified(caFile: files[0], isOptional: false)
        case ("VerifyClientCertIfGiven", 1): found.clients = .verified(caFile: files[0], isOptional: true)
        default: found.clients = .unsupported
        }
        if tree["clientAuth"]?.takeUnread().isEmpty == false { found.clients = .unsupported }
        return found
    }

    /// - Returns: the certificate's file in Triad's configuration.
    private mutating func add(_ tree: OptionTree, in source: String) -> String? {
        tree.ignore("stores", "keyFile")
        guard let file = tree.text("certFile").flatMap(setup.adopt), let key = tree.text("keyFile").flatMap(setup.adopt)
        else {
            setup.lose(.certificate, source, "a certificate or key isn't a file; save it, and add it to certificates")
            return nil
        }
        files[file] = key
        let name = file.split(separator: "/").last
        setup.keep(.certificate, file) {
            $0["certificates"].elements.contains { $0["file"].text?.split(separator: "/").last == name }
        }
        return file
    }
}

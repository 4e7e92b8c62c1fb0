// ImportTLSTests: haproxy's certificates, TLS to servers and redirections, as they come out of `triad import`.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeImport

@Suite("Import: TLS") struct ImportTLSTests: ImportSuite {
    private let site: SiteFiles

    init() throws { site = try SiteFiles() }

    private func configuration(_ haproxy: String) throws -> Configuration {
        let result = try convert(haproxy.replacing("DIR", with: site.scratch.path))
        return try load(result)
    }

    @Test(arguments: [
        ("ECDHE-RSA-AES256-GCM-SHA384:ECDHE-RSA-AES128-GCM-SHA256", "converted", 2),
        ("ECDH+AESGCM:RSA+AES", "differs", 4),
        ("AES128-SHA", "lost", 6), ("nonsense", "lost", 6),
    ]) func ciphersAndTickets(list: String, mark: String, count: Int) throws {
        let global = "global\n  ssl-default-bind-ciphers \(list)\n  ssl-default-bind-options no-tls-tickets\n"
        let bind = "bind :443 ssl crt \(site.scratch.path)/whole.pem ciphersuites TLS_AES_256_GCM_SHA384"
        let result = try convert(global + backend("server a 10.0.1.1:80").replacing("bind :80", with: bind))
        let tls = try #require(try load(result).frontends[0].settings.tls)
        #expect(tls.ciphers.v12.count == count && tls.ciphers.v13 == ["TLS_AES_256_GCM_SHA384"] && tls.tickets == nil)
        #expect(try fate(result, "ssl-default-bind-ciphers") == mark)
    }

    @Test func frontends() throws {
        let configuration = try configuration(
            """
            global
              crt-base DIR
              ca-base DIR
              ssl-default-bind-options ssl-min-ver TLSv1.2
            defaults
              mode http
            frontend web
              bind :80
              bind :443 ssl crt whole.pem alpn h2,http/1.1
              bind :444 ssl crt DIR/whole.pem verify optional ca-file blog.pem ssl-min-ver TLSv1.3 strict-sni
              redirect scheme https code 301 if !{ ssl_fc }
              http-response set-header Strict-Transport-Security "max-age=16000000; includeSubDomains; preload;"
              default_backend api
            frontend secrets
              mode tcp
              bind :993 ssl crt whole.pem
              default_backend mail
            backend api
              server a 10.0.1.1:80 check
            backend mail
              mode tcp
              server a 10.0.1.1:143 check
            """)
        let frontends = configuration.frontends
        #expect(frontends.map(\.port) == [80, 443, 444, 993])
        #expect(frontends.map { $0.requestRules.count { $0.isDecision } } == [1, 0, 0, 0], "in clear text alone")
        #expect(frontends[0].requestRules.compactMap(\.redirection).first?.description == "https://{host}")
        let (first, second) = (try #require(frontends[1].settings.tls), try #require(frontends[2].settings.tls))
        #expect(
            first.defaultCertificates.count == 1 && first.versionMin == .v12 && first.clientCertificates == .ignored)
        #expect(
            second.refusesUnnamed && second.defaultCertificates.isEmpty && second.versionMin == .v13
                && second.clientCertificates != .ignored)
        #expect(
            frontends[1].requestRules.contains {
                $0.fields.setInResponses.contains { $0.name == "Strict-Transport-Security" }
            })
        #expect(frontends[3].mode == .tcp && frontends[3].settings.tls != nil)
    }

    /// HTTP/2 is spoken where haproxy does: over TLS unless it is left out, in clear text where it is asked for.
    @Test func http2() throws {
        let configuration = try configuration(
            """
            global
              crt-base DIR
            defaults
              mode http
            frontend web
              bind :80
              bind :81 proto h2
              bind :443 ssl crt whole.pem alpn h2,http/1.1
              bind :444 ssl crt whole.pem alpn http/1.1
              default_backend api
            backend api
              server a 10.0.1.1:80 check proto h2
            """)
        #expect(configuration.frontends.map(\.http2) == [true, true, nil, false], "in clear text by its first bytes")
        #expect(configuration.frontends.map { $0.settings.tls?.protocols.first } == [nil, nil, "h2", "http/1.1"])
        #expect(configuration.frontends.map(\.speaksClearHTTP2) == [true, true, false, false])
        #expect(configuration.backends[0].speaksHTTP2)
    }

    @Test func servers() throws {
        func tls(_ options: String) throws -> (Configuration.Backend, String) {
            let text = backend("option httpchk GET /up\n  server a 10.0.1.1:443 check \(options)")
                .replacing("DIR", with: site.scratch.path)
            let result = try convert(text)
            return (try load(result).backends[0], result.text ?? "")
        }
        let (unverified, _) = try tls("ssl verify none")
        #expect(unverified.settings.tls?.trust == .anyone && unverified.probe.tls == unverified.settings.tls)
        let (verified, text) = try tls("ssl verify required ca-file DIR/site.pem verifyhost shop.example")
        #expect(verified.settings.tls?.name == "shop.example" && !text.contains("tls.name"))
        #expect(try tls("ssl verify required ca-file DIR/site.pem").1.contains("DECIDE: the name in the servers'"))
        #expect(try tls("ssl verify none no-check-ssl").0.probe.tls == nil)
        let (known, _) = try tls("ssl verify required ca-file @system-ca verifyhost shop.example")
        #expect(known.settings.tls?.trust == .system)
    }

    @Test("each server keeps its certificate name and its resolvers") func names() throws {
        func result(_ servers: String) throws -> ImportCommand.Result {
            let sections =
                "resolvers consul\n  nameserver a udp@127.0.0.1:8600\n  hold valid 5s\nresolvers other\n  parse-resolv-conf\n"
            return try convert(sections + backend(servers))
        }
        let mixed = try result(
            """
            server a a.lab:443 ssl verify none sni str(a.example) resolvers consul
              server b b.lab:443 ssl verify none verifyhost b.example resolvers consul
              server c c.lab:443 ssl verify none
            """)
        let configuration = try load(mixed)
        #expect(configuration.backends[0].servers.map(\.names.certificate) == ["a.example", "b.example", nil])
        #expect(configuration.backends[0].settings.tls?.name == nil)
        #expect(configuration.resolvers.servers.map(\.description) == ["127.0.0.1:8600"])
        #expect(try fate(mixed, "nameserver a") == "converted" && fate(mixed, "resolvers other") == "needless")
        #expect(try fate(mixed, "server c without resolvers") == "lost")
        let alike = try load(try result("server a 10.0.0.7:443 ssl verify none sni str(a.example)"))
        #expect(alike.backends[0].settings.tls?.name == "a.example" && alike.resolvers.servers.isEmpty)
    }

    @Test(
        "a crt-list determines which clients must present a certificate",
        arguments: [
            ("[ca-file DIR/site.pem verify required]", "shop.example", true, 0),
            ("[alpn h2]", "shop.example", false, 0),
            ("[verify required ca-file DIR/site.pem] shop.example\nDIR/whole.pem", "blog.example", false, 1),
        ]) func lists(options: String, name: String, isRequired: Bool, refusals: Int) throws
    {
        let text =
            "frontend web\n  mode http\n  bind :443 ssl crt-list sites.txt\n  default_backend api\nbackend api\n  server a 10.0.1.1:80\n"
        let list = "# ours\nDIR/whole.pem \(options) \(name)\n".replacing("DIR", with: site.scratch.path)
        let result = try ImportCommand.convert(haproxy: ("haproxy.cfg", text), open: { $0 == "sites.txt" ? list : nil })
        let frontend = try load(result).frontends[0]
        let demand = try #require(frontend.settings.tls).clientCertificates
        #expect((demand != .ignored) == isRequired)
        #expect(frontend.requestRules.map(\.answer) == Array(repeating: 403, count: refusals))
        let unread = try convert(text)
        #expect(try unread.text == nil && fate(unread, "bind … crt-list") == "lost", "nobody knows who may come in")
    }

    @Test("crt-list options that apply to only some sites are reported") func listsThatDiffer() throws {
        let text = "listen web\n  mode http\n  bind :443 ssl crt-list sites.txt\n  server a 10.0.1.1:80\n"
        func notes(_ list: String) throws -> [String] {
            try ImportCommand.convert(haproxy: ("haproxy.cfg", text), open: { $0 == "sites.txt" ? list : nil })
                .notes.filter(\.isLost).map(\.directive)
        }
        #expect(try notes("/a.pem [alpn h2]\n/b.pem [alpn h2]\n").isEmpty)
        #expect(
            try notes("/a.pem\n/b.pem [ssl-min-ver TLSv1.3]\n") == [
                "bind … crt-list: alpn, versions or ciphers for some"
            ])
        #expect(try notes("/a.pem shop.example\n") == ["bind … crt-list: names"])
    }

    @Test("defaults in global apply to every line") func defaults() throws {
        let text = """
            global
              ssl-default-bind-options ssl-min-ver TLSv1.3
              ssl-server-verify none
            listen web
              mode http
              bind :443 ssl crt DIR/whole.pem
              bind :444 ssl crt DIR/whole.pem ssl-min-ver TLSv1.2
              bind :445 ssl crt DIR/whole.pem crl-file x.pem
              server a 10.0.1.1:443 ssl
            """
        let configuration = try configuration(text)
        #expect(configuration.frontends.map { $0.settings.tls?.versionMin } == [.v13, .v12, .v13])
        #expect(configuration.frontends.map { $0.requestRules.first?.answer } == [nil, nil, 403])
        #expect(configuration.backends[0].settings.tls?.trust == .anyone)
    }

    @Test("requiring client certificates on one address denies all requests to the wildcard listener on that port")
    func oneAddress() throws {
        let text = """
            listen web
              mode http
              bind *:443 ssl crt DIR/whole.pem
              bind 10.0.0.5:443 ssl crt DIR/whole.pem ca-file DIR/site.pem verify required
              server a 10.0.1.1:80
            """
        let result = try convert(text.replacing("DIR", with: site.scratch.path))
        #expect(try load(result).frontends.map { $0.requestRules.first?.answer } == [403])
        #expect(try fate(result, "bind 10.0.0.5:443") == "lost")
    }

    @Test("a statistics page that required client certificates requires a password") func statistics() throws {
        func result(_ rule: String) throws -> ImportCommand.Result {
            let stats = "listen stats\n  mode http\n  bind :8404 ssl crt a.pem ca-file b.pem verify required\n"
            return try convert("\(stats)  stats enable\n\(rule)\(backend("server a 10.0.1.1:80"))")
        }
        let plain = try result("")
        #expect(try load(plain).status.user == "admin" && fate(plain, "bind … ssl") == "lost")
        let ruled = try result("  http-request deny unless { src 10.0.0.0/8 }\n")
        #expect(try fate(ruled, "http-request deny") == "differs")
    }

    @Test("certificate files that exist only on another machine aren't an error") func elsewhere() throws {
        let result = try convert(
            "listen web\n  mode http\n  bind :443 ssl crt /nowhere/a.pem\n  server a 10.0.1.1:80\n")
        #expect(result.problems.isEmpty && result.files == ["/nowhere/a.pem"])
    }
}

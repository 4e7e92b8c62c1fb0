// TraefikConversionTests: Traefik's own configuration is converted or named, and no guard vanishes.

import Glibc
import NodeSupport
import Testing

@testable import NodeDockerAgent

@Suite(.enabled(if: dlopen("libyaml-0.so.2", RTLD_NOW) != nil, "needs libyaml"))
struct TraefikConversionTests {
    @Test func aPlainTraefikLosesNothing() throws {
        let result = try TraefikHost("--log.level=DEBUG").convert()
        #expect(result.losses.isEmpty && result.usual.isEmpty)
        #expect(result.text.contains(#"names: ["*.example.com"]"#))
    }

    @Test(arguments: [("example.com.ng", "example.com.ng"), ("a.example.co.uk", "*.example.co.uk")])
    func noWildcardCoversACountrysRegistry(name: String, delegated: String) throws {
        var host = TraefikHost()
        host.labels["traefik.http.routers.shop.rule"] = "Host(`\(name)`)"
        #expect(try host.convert().file["docker"]["names"].elements.map(\.text) == [delegated])
    }

    @Test(arguments: ["nas.local", "nas", "192.0.2.1"]) func aNameThatGetsNoCertificateIsALoss(name: String) throws {
        var host = TraefikHost()
        host.labels["traefik.http.routers.shop.rule"] = "Host(`\(name)`)"
        #expect(try host.convert().losses.map(\.kind) == [.outage])
        host.arguments.append("--certificatesresolvers.le.acme.caserver=https://ca.example.com/directory")
        #expect(try host.convert().losses.isEmpty)
    }

    @Test func onlyThePrintedFileKeepsTheGuardsOfAnEntryPoint() throws {
        let dynamic = """
            x-lan: &lan { sourceRange: [10.0.0.0/8, {{ env "OFFICE" }}] }
            HTTP: { middlewares: { lan: { ipAllowList: { <<: *lan } } } }
            """
        let option = "--entrypoints.web.http.middlewares"
        var host = TraefikHost("\(option)=lan@file", "\(option)=staff@docker", dynamic: dynamic)
        host.environment = ["OFFICE=192.0.2.1"]
        host.ownLabels = ["traefik.http.middlewares.staff.basicauth.usersfile": "/users"]
        host.files["/users"] = "# staff\nann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n"
        let result = try host.convert()
        #expect(result.losses.isEmpty)
        #expect(result.usual.map(\.kind) == [.guard, .guard, .guard, .guard])
        #expect(result.text.contains(#"frontendPolicies: { web: ["lan@file", "staff@docker"] }"#))
        #expect(result.text.contains("10.0.0.0/8,192.0.2.1") && result.text.contains("ann:{SHA}"))
    }

    @Test func aFileBeatsArgumentsAndThoseBeatVariables() throws {
        var host = TraefikHost()
        func ports() throws -> [Int] { try host.convert().file["frontends"].elements.map { $0["port"].integer } }
        host.environment = ["TRAEFIK_PROVIDERS_DOCKER=true", "TRAEFIK_ENTRYPOINTS_A_ADDRESS=:81"]
        host.files["/etc/traefik/traefik.yml"] = "providers:\n  docker: {}\nentrypoints: { b: { address: ':82' } }"
        #expect(try ports() == [82])
        host.files = [:]
        #expect(try ports() == [80, 443])
        host.arguments = []
        #expect(try ports() == [81])
    }

    @Test(arguments: [
        ("/traefik.toml", "[api]"), ("/rules/b.toml", "[http]"), ("/rules/b.yml", "{{ range . }}"),
        ("/rules/b.yml", "a: ["), ("/rules/b.yml", "a: &a [*a, *a]"),
    ])
    func anUnreadFileClosesEverything(path: String, text: String) throws {
        var host = TraefikHost(dynamic: "")
        host.files[path] = text
        let result = try host.convert()
        #expect(result.losses.filter(\.isDangerous).map(\.subject) == [path])
        #expect(result.file["frontends"].elements.map { PrintedValue.closed.matches($0["rules"]) } == [true, true])
    }

    @Test(arguments: [
        (
            "--entrypoints.web.http.middlewares=a@file",
            "http: { middlewares: { a: { plugin: { b: { key: s3cret } } } } }"
        ),
        ("--entrypoints.web.http.middlewares=missing@file", ""), ("--entrypoints.web.http.novelty=s3cret", ""),
        ("--log", "tls: { options: { default: { clientAuth: { clientAuthType: RequireAnyClientCert } } } }"),
        ("--log", "http: { routers: { a: { rule: Host(`shop.example.com`) && Path(`/a`), middlewares: [b] } } }"),
        ("--log", "http: { routers: { a: { rule: Host(`shop.example.com`) && Path(`/a`), service: noop@internal } } }"),
        ("--providers.docker.constraints=Label(`public`, `yes`)", ""), ("--providers.redis", ""),
        ("--novelty=s3cret", ""), ("--providers.docker.novelty", ""), ("--providers.file.novelty", ""),
        ("--log", "http: { models: { a: { middlewares: [b] } } }"), ("--entrypoints.lan.address=:unheard", ""),
        ("--log", "tls: { options: { default: { novelty: s3cret } } }"), ("--ping.entrypoint=web", ""),
        ("--metrics.prometheus.entrypoint=websecure", ""),
        ("--log", "http: { routers: { a: { rule: 'Host(`*.example.com`) || Host(`b.test`)', service: b } } }"),
        ("--log", "tcp: { routers: { a: { rule: HostSNI(`*`), service: a } } }"),
    ])
    func aGuardThatIsNotConvertedCloses(argument: String, dynamic: String) throws {
        let result = try TraefikHost(argument, dynamic: dynamic).convert()
        #expect(result.losses.first?.isDangerous == true)
        #expect(result.text.contains("answer: 503") && !result.text.contains("s3cret"))
    }

    @Test func otherOptionsAndRoutersAreNamed() throws {
        let dynamic = "{ http: { routers: { nas: { rule: 'Header(`Key`, `s3cret`)' } } }, tls: { novelty: 1 } }"
        let result = try TraefikHost("--ocsp", dynamic: dynamic).convert()
        #expect(!result.text.contains("s3cret"))
        #expect(result.losses.map(\.subject) == ["tls.novelty in /rules/a.yml", "router nas@file", "ocsp"])
    }

    @Test func theDNSChallengeIsConvertedWithoutCredentials() throws {
        let tls = "--entrypoints.websecure.http.tls"
        var host = TraefikHost(
            "--certificatesresolvers.cf.acme.dnschallenge.provider=cloudflare", "\(tls).certresolver=cf",
            "\(tls).domains[0].main=example.com", "\(tls).domains[0].sans=*.example.com,www.example.com",
            "--entrypoints.web.http.redirections.entrypoint.to=websecure")
        host.environment = ["CF_DNS_API_TOKEN=s3cret"]
        let result = try host.convert()
        #expect(result.losses.isEmpty && !result.text.contains("s3cret"))
        #expect(!result.text.contains("www.example.com"))
        #expect(result.usual.map(\.kind) == [.redirect, .certificate, .certificate, .note])
    }

    @Test func aRedirectOfAllRequestsSparesStrongerRouters() throws {
        var host = TraefikHost()
        host.ownLabels = [
            "traefik.http.routers.all.rule": "HostRegexp(`.+`)", "traefik.http.routers.all.middlewares": "up",
            "traefik.http.middlewares.up.redirectscheme.scheme": "https",
        ]
        let result = try host.convert()
        #expect(result.losses.isEmpty && result.usual.first?.kind == .redirect)
        #expect(result.text.contains(#"unless: { host: ["shop.example.com"] }"#))
    }

    @Test func aGuardThatHasItsTLSFromTheEntryPointIsNotLost() throws {
        var host = TraefikHost()
        host.labels["traefik.http.routers.admin.rule"] = "Host(`shop.example.com`) && PathPrefix(`/admin`)"
        host.labels["traefik.http.routers.admin.middlewares"] = "lan"
        host.labels["traefik.http.middlewares.lan.ipallowlist.sourcerange"] = "10.0.0.0/8"
        #expect(try host.convert().losses.isEmpty)
        host.labels["traefik.http.routers.shop.tls"] = "true"
        let result = try host.convert()
        #expect(result.losses.isEmpty && result.usual.map(\.kind) == [.guard])
    }

    @Test(arguments: [("novelty: 1", ["outage"]), (#"contentSecurityPolicy: "a;\nb\n""#, [])])
    func onlyHeadersThatAreNotConvertedAreAnOutage(option: String, kinds: [String]) throws {
        var host = TraefikHost(dynamic: "http: { middlewares: { a: { headers: { \(option) } } } }")
        host.labels["traefik.http.routers.shop.middlewares"] = "a@file"
        #expect(try host.convert().losses.map(\.kind.rawValue) == kinds)
    }

    @Test(arguments: ["Host(`www.example.com`)", "HostRegexp(`.+`)"])
    func aRedirectOnTraefiksContainerIsNamed(rule: String) throws {
        var host = TraefikHost()
        host.ownLabels = [
            "traefik.http.routers.www.rule": rule, "traefik.http.routers.www.middlewares": "bare,up",
            "traefik.http.routers.www.service": "api@internal",
            "traefik.http.middlewares.bare.redirectregex.regex": "^http://www.(.*)",
            "traefik.http.middlewares.bare.redirectregex.replacement": "https://${1}",
            "traefik.http.middlewares.up.redirectscheme.scheme": "https",
        ]
        #expect(try host.convert().losses.map(\.kind) == [.redirect])
    }

    @Test func aRedirectNamesPort443WhereverDockerPublishesIt() throws {
        var host = TraefikHost("--entrypoints.web.http.redirections.entrypoint.to=websecure")
        host.settings = "{ PortBindings: { '80/tcp': [{ HostPort: '8000' }], '443/tcp': [{ HostPort: '8443' }] } }"
        #expect(try host.convert().text.contains(#"redirect: "https://{host}""#))
    }

    @Test func anEntryPointOfPlainSitesStaysPlain() throws {
        var host = TraefikHost("--entrypoints.lan.address=:81")
        host.labels["traefik.http.routers.shop.tls"] = "true"
        host.labels["traefik.http.routers.inner.rule"] = "Host(`inner.example.com`)"
        host.labels["traefik.http.routers.inner.entrypoints"] = "lan"
        #expect(try host.convert().text.contains(#"{ name: "lan", port: 81 }"#))
        host.labels["traefik.http.routers.shop.entrypoints"] = "lan"
        #expect(try host.convert().losses.map(\.subject) == ["router inner@docker"])
    }

    @Test func aDirectoryThatWasNeverMountedClosesNothing() throws {
        #expect(try TraefikHost("--providers.file.directory=/absent").convert().losses.isEmpty)
    }

    @Test func aTraefikWithoutSitesKeepsItsPort() throws {
        var host = TraefikHost()
        host.arguments = ["--providers.docker", "--entrypoints.web.address=:8000"]
        host.labels = [:]
        #expect(try host.convert().file["frontends"].elements.map { $0["port"].integer } == [8_000])
    }

    @Test func aPrivatePortStaysPrivate() throws {
        var host = TraefikHost()
        host.settings = "{ PortBindings: { '80/tcp': [{ HostIp: '10.0.0.5', HostPort: '8000' }] } }"
        let result = try host.convert()
        let places = result.file["frontends"].elements.map { "\($0["address"].text ?? ""):\($0["port"].integer)" }
        #expect(places == ["10.0.0.5:8000", "127.0.0.1:443"] && result.usual.first?.kind == .guard)
    }

    @Test func theDefaultRuleGivesNames() throws {
        var host = TraefikHost("--providers.docker.defaultRule=Host(`{{ normalize .ContainerName }}.lab.test`)")
        host.labels = ["traefik.enable": "true"]
        let result = try host.convert()
        #expect(
            result.file["docker"]["defaultHost"].text == "{container}.lab.test" && result.text.contains("*.lab.test"))
    }

    @Test func aTruncatedArchiveIsRefused() {
        var bytes = [UInt8](repeating: 0, count: 1_536)
        for (offset, text) in [(0, "a.yml"), (124, "00000000002"), (156, "0"), (512, "ab")] {
            bytes.replaceSubrange(offset..<offset + text.count, with: text.utf8)
        }
        #expect(TarArchive.entries(bytes)?.map(\.content) == [.file([97, 98])])
        #expect(TarArchive.entries(Array(bytes.prefix(1_024))) == nil)
    }
}

// ConfigurationACMETests: certificates that the cluster orders: `certificates[].acme` and `acme`.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon

@Suite("Configuration: ordered certificates") struct ConfigurationACMETests {
    private let site: SiteFiles
    private static let key = "gossip: { keyFile: \"gossip.key\" },"
    private static let frontends = """
        { name: "https", port: 443, tls: true, backend: "api" }, { name: "http", port: 80, redirect: "https" }
        """

    init() throws {
        site = try SiteFiles()
        site.scratch.write("gossip.key", Examples.key + "\n")
        site.scratch.write("account.key", Array("AQIDBA\n".utf8))
    }

    @Test("one line is enough to configure ACME") func least() throws {
        let configuration = try site.load(
            frontends: Self.frontends,
            "\(Self.key) certificates: [{ names: [\"Shop.example\", \"www.shop.example\"], acme: { email: \"ops@shop.example\" } }],"
        )
        #expect(
            configuration.orderedSites == [
                OrderedSite(names: ["shop.example", "www.shop.example"], email: "ops@shop.example")
            ])
        #expect(configuration.acme.url.hasPrefix("https://acme-v02.api.letsencrypt.org/"))
        #expect(configuration.challengeTypes == [.tls, .http] && configuration.frontends[0].tlsOptions != nil)
    }

    @Test func everything() throws {
        let configuration = try site.load(
            frontends: """
                { name: "a", port: 8443, backend: "api", tls: { certificates: [{ names: ["*.shop.example"], acme: true }] } }
                """,
            """
            \(Self.key) acme: { directory: "https://ca.internal:9000/acme/directory", caFile: "site.pem",
              account: { id: "shop", keyFile: "account.key" }, dns: { command: ["/bin/true", "x"], wait: "5s" } },
            """
        )
        #expect(
            configuration.acme.url == "https://ca.internal:9000/acme/directory"
                && configuration.acme.usesDNS(OrderedSite(names: [])))
        #expect(configuration.acme.account?.key == [1, 2, 3, 4] && configuration.acme.dns?.wait == .seconds(5))
        #expect(configuration.frontends[0].tlsOptions?.orderedNames == ["*.shop.example"])
        let staging = try site.load(
            frontends: Self.frontends,
            "\(Self.key) certificates: [{ names: [\"a.example\"], acme: true }], acme: { staging: true },")
        #expect(staging.acme.url.contains("staging"))
    }
}

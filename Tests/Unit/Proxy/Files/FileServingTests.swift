// FileServingTests: what clients get from a backend with a published site, through real connections.

import Testing

@testable import Proxy

@Suite("Published sites: responses") struct FileServingTests {
    private static let pages = [
        "/index.html": "home", "/docs/index.html": "docs", "/über uns.html": "we", "/a;b/index.html": "odd",
        "/digits.txt": "0123456789", "/empty.css": "", "/LICENSE": "free",
    ]

    @Test func findsFilesByTheUsualReadingOfAPath() throws {
        let plane = try TestPlane.serving(TestSite(Self.pages).site())
        let found = [
            "/": "home", "/?a=/b": "home", "/index.html": "home", "/docs/": "docs", "//docs/./index.html": "docs",
            "/x/../docs/;v=1": "docs", "/%C3%BCber%20uns.html": "we", "/../../digits.txt": "0123456789",
            "http://a": "home", "http://a?b": "home", "/empty.css": "",
        ]
        for (target, text) in found {
            let response = try plane.ask(target)
            #expect(response.status == 200 && response.text == text, "\(target)")
        }
        for target in ["/none", "/DOCS/", "/digits.txt/", "/digits.txt%00", "/%2564ocs/", "/docs/index.html/"] {
            #expect(try plane.ask(target).status == 404, "\(target)")
        }
        #expect(try plane.ask("/")["content-type"] == ["text/html; charset=utf-8"])
        #expect(try plane.ask("/LICENSE")["content-type"] == ["application/octet-stream"])
        #expect(try plane.ask("/")["cache-control"] == ["no-cache"])
    }

    @Test func findsEachOfManyFiles() throws {
        let files = Dictionary(uniqueKeysWithValues: (0..<3_000).map { ("/\($0).txt", "file \($0)") })
        let plane = try TestPlane.serving(TestSite(files).site())
        let wire = try plane.connect()
        for (path, text) in files {
            try wire.send("GET \(path) HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(try wire.readMessage().text == text)
        }
    }

    @Test func servesOnlyGetAndHead() throws {
        let plane = try TestPlane.serving(TestSite(Self.pages).site())
        let wire = try plane.connect()
        try wire.send(["HEAD", "DELETE", "GET"].map { "\($0) /digits.txt HTTP/1.1\r\nHost: a\r\n\r\n" }.joined())
        #expect(try wire.readMessage(hasBody: false)["content-length"] == ["10"])
        let refused = try wire.readMessage()
        #expect(refused.status == 405 && refused["allow"] == ["GET, HEAD"])
        #expect(try wire.readMessage().text == "0123456789")
        // A body is never read, so it must not be taken for the next request.
        let smuggled = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
        try wire.send("GET /LICENSE HTTP/1.1\r\nHost: a\r\nContent-Length: \(smuggled.utf8.count)\r\n\r\n\(smuggled)")
        #expect(try wire.readMessage().text == "free")
        #expect(wire.isClosed())
    }

    @Test func redirectsToAFolderOnTheSameHost() throws {
        let plane = try TestPlane.serving(TestSite(Self.pages).site())
        let locations = [
            "/docs": "/docs/", "/docs?a=%20": "/docs/?a=%20", "//docs": "/docs/", "/\\docs": "/docs/",
            "//other.example/../docs": "/docs/", "/a%3Bb": "/a%3Bb/",
        ]
        for (target, location) in locations {
            let response = try plane.ask(target)
            #expect(response.status == 301 && response["location"] == [location], "\(target)")
        }
    }

    @Test(arguments: [false, true]) func aRedirectKeepsAStrippedPrefix(isOfBackend: Bool) throws {
        let whole = RequestRule(path: "/start") {
            $0.path = PathChange(from: "")
            $0.path?.template = RuleText([.text("/docs/")])
            $0.path?.replacesAll = true
        }
        let plane = try TestPlane.serving(TestSite(Self.pages).site()) {
            let rules = [whole, .stripping("/app")]
            if isOfBackend { $0.backends[0].requestRules = rules } else { $0.frontends[0].requestRules = rules }
        }
        #expect(try plane.ask("/app/docs?a")["location"] == ["/app/docs/?a"])
        #expect(try plane.ask("/app")["location"] == ["/app/"])
        #expect(try plane.ask("/app/").text == "home")
        #expect(try plane.ask("/app/docs/?a").text == "docs")
        #expect(try plane.ask("/start").text == "docs")
    }

    @Test func conditions() throws {
        let site = TestSite(Self.pages)
        let plane = try TestPlane.serving(site.site())
        let tag = try #require(plane.ask("/digits.txt")["etag"].first)
        let (high, low) = TestSite.tag(Array("0123456789".utf8), 0..<10)
        let hashes = [high, low].map { String($0, radix: 16) }
        #expect(tag == "\"" + hashes.map { String(repeating: "0", count: 16 - $0.count) + $0 }.joined() + "\"")
        let statuses = [
            "If-None-Match: \(tag)": 304, "If-None-Match: \"a\", W/\(tag)": 304, "If-None-Match: *": 304,
            "If-None-Match: \"a\"": 200, "If-Match: \(tag)": 200, "If-Match: W/\(tag)": 412, "If-Match: \"a\"": 412,
            "If-Match: \"a\"\r\nIf-None-Match: \(tag)": 412, "If-Modified-Since: Sun, 06 Nov 2094 08:49:37 GMT": 200,
            "Range: bytes=1-\r\nIf-Range: \(tag)": 206, "Range: bytes=1-\r\nIf-Range: W/\(tag)": 200,
            "Range: bytes=1-\r\nIf-Range: Sun, 06 Nov 2094 08:49:37 GMT": 200,
            "Range: bytes=99-\r\nIf-None-Match: \(tag)": 304,
        ]
        for (lines, status) in statuses { #expect(try plane.ask("/digits.txt", lines).status == status, "\(lines)") }
        let cached = try plane.ask("/digits.txt", "If-None-Match: \(tag)")
        #expect(cached["etag"] == [tag] && cached["cache-control"] == ["no-cache"] && cached["content-length"].isEmpty)
    }

    @Test func ranges() throws {
        let plane = try TestPlane.serving(TestSite(Self.pages).site())
        let parts = ["2-4": "234", "7-": "789", "-2": "89", "8-99999999999999999999": "89", "-99": "0123456789"]
        for (range, text) in parts {
            let response = try plane.ask("/digits.txt", "Range: bytes=\(range)")
            #expect(response.status == 206 && response.text == text)
            #expect(response["content-range"] == ["bytes \(text.prefix(1))-\(text.suffix(1))/10"])
        }
        for range in ["10-", "-0"] {
            let response = try plane.ask("/digits.txt", "Range: bytes=\(range)")
            #expect(response.status == 416 && response["content-range"] == ["bytes */10"])
        }
        for range in ["bytes=4-2", "bytes=0-1,4-5", "bytes=a-", "bytes=-", "lines=1-2"] {
            let response = try plane.ask("/digits.txt", "Range: \(range)")
            #expect(response.status == 200 && response.body.count == 10, "\(range)")
        }
    }

    @Test func choosesTheShortestAcceptedEncoding() throws {
        let site = TestSite(Self.pages)
        site.add(
            "/app.js", Array("uncompressed".utf8), encoded: [.zstd: "by zstd", .brotli: "by br", .gzip: "by gzip!"])
        let plane = try TestPlane.serving(site.site()) { $0.frontends[0].compression = CompressionSettings() }
        var tags: Set<[String]> = []
        let choices = [
            ("gzip, zstd, br", "br", "by br"), ("gzip, zstd", "zstd", "by zstd"),
            ("gzip, br;q=0.5", "gzip", "by gzip!"),
            ("deflate", nil, "uncompressed"),
        ]
        for (accepted, encoding, text) in choices {
            let response = try plane.ask("/app.js", "Accept-Encoding: \(accepted)")
            #expect(response["content-encoding"].first == encoding && response.text == text)
            #expect(response["vary"] == ["Accept-Encoding"])
            tags.insert(response["etag"])
            let cached = try plane.ask(
                "/app.js", "Accept-Encoding: \(accepted)", "If-None-Match: \(response["etag"][0])")
            #expect(cached.status == 304 && cached["vary"] == ["Accept-Encoding"])
        }
        #expect(tags.count == 4)
        let part = try plane.ask("/app.js", "Accept-Encoding: br", "Range: bytes=0-1")
        #expect(part.text == "un" && part["content-encoding"].isEmpty)
        #expect(try plane.ask("/digits.txt", "Accept-Encoding: br")["vary"].isEmpty)
    }

    @Test func fallbackAndNotFoundPage() throws {
        let site = TestSite(["/index.html": "home", "/404.html": "lost"])
        let plane = try TestPlane.serving(site.site(), FileSettings(fallback: "/index.html", immutable: ["/orders"]))
        let page = try plane.ask("/orders/7", "Accept: application/json, text/html;q=0.1")
        #expect(page.status == 200 && page.text == "home" && page["vary"] == ["Accept"])
        #expect(page["cache-control"] == ["no-cache"])
        for accept in ["*/*", "text/*", "text/html;q=0"] {
            let missing = try plane.ask("/app.js", "Accept: \(accept)", "Range: bytes=1-", "If-None-Match: *")
            #expect(missing.status == 404 && missing.text == "lost" && missing["vary"] == ["Accept"])
        }
        plane.publish(TestSite(["/other.html": ""]).site())
        #expect(try plane.ask("/orders/7", "Accept: text/html").status == 404)
    }

    @Test func keptReleasesServeOnlyImmutablePaths() throws {
        let site = TestSite(["/assets/new.js": "new", "/assets2/a.js": "other"])
        for path in ["/assets/old.js", "/offer.txt", "/404.html"] { site.add(path, Array("old".utf8), isEarlier: true) }
        let plane = try TestPlane.serving(site.site(), FileSettings(immutable: ["/assets"]))
        for path in ["/assets/new.js", "/assets/old.js"] {
            #expect(try plane.ask(path)["cache-control"] == ["max-age=31536000, immutable"])
        }
        #expect(try plane.ask("/assets2/a.js")["cache-control"] == ["no-cache"])
        for path in ["/offer.txt", "/assets/../offer.txt", "/assets/none.js"] {
            let response = try plane.ask(path)
            #expect(response.status == 404 && response.text != "old" && response["cache-control"] == ["no-store"])
        }
    }

    @Test func headerRulesApply() throws {
        let plane = try TestPlane.serving(TestSite(Self.pages).site()) {
            $0.frontends[0].hstsSeconds = 60
            $0.frontends[0].requestRules = [
                RequestRule(path: "/digits.txt") { $0.requestFields = [FieldChange(.remove, "Range")] }
            ]
            $0.backends[0].requestRules = [
                RequestRule(path: nil) {
                    $0.responseFields = [FieldChange(.set, "Cache-Control", RuleText([.text("max-age=5")]))]
                }
            ]
        }
        let response = try plane.ask("/digits.txt", "Range: bytes=1-")
        #expect(response.status == 200 && response["cache-control"] == ["max-age=5"])
        #expect(response["strict-transport-security"] == ["max-age=60"])
        #expect(try plane.ask("/LICENSE", "Range: bytes=1-").text == "ree")
    }

    @Test func requestsCountAsThoseOfAnyBackend() throws {
        var settings: ProxySettings?
        let plane = try TestPlane.serving(nil) { settings = $0 }
        #expect(try plane.ask("/").status == 503)
        plane.publish(TestSite(Self.pages).site())
        try plane.plane.apply(#require(settings))
        plane.awaitMail()
        #expect(try ["/", "/docs", "/none"].map { try plane.ask($0).status } == [200, 301, 404])
        let metrics = plane.metrics { $0.backends["site"]?[.served] == 3 && $0.totals[.inFlight] == 0 }
        let counted = try #require(metrics.backends["site"])
        #expect([counted[.served], counted[.failed], counted[.refused], counted[.waiting]] == [3, 1, 0, 0])
        #expect(metrics.causes[.notPublished] == 1 && metrics.totals[.inFlight] == 0)
        #expect(eventually { plane.plane.recentRequests().requests.count == 4 })
        plane.publish(nil)
        #expect(try plane.ask("/").status == 503)
    }
}

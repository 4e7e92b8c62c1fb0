// StoredBodyTests: long files and pages over each transport, and downloads that meet a publish, a cold cache or a bad disk.

import Glibc
import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite("Published sites: bodies") struct StoredBodyTests {
    /// More than the socket buffers hold.
    private static let filmBytes = 12 << 20

    private static func film(_ count: Int = filmBytes, seed: UInt8 = 0) -> TestSite {
        let site = TestSite(["/small.txt": "small"])
        site.add("/film.mp4", TestSite.pattern(count, seed: seed))
        return site
    }

    /// Returns a connection whose response has begun, and can't have ended.
    private func begin(_ plane: TestPlane, _ path: String = "/film.mp4") throws -> Wire {
        let wire = try plane.connect(receiveBytes: 64 << 10)
        try wire.send("GET \(path) HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        #expect(try wire.readHead().status == 200)
        return wire
    }

    @Test func sizesAroundBuffersAndBlocks() throws {
        let sizes = [1, 16_000, 16_200, 16_384, 70_000, 262_144, 262_145, 3_000_000]
        let site = TestSite()
        for size in sizes { site.add("/\(size)", TestSite.pattern(size)) }
        let plane = try TestPlane.serving(site.site()) { $0.frontends[0].speaksClearHTTP2 = true }
        let (wire, shared) = (try plane.connect(), try HTTP2Wire(plane.connect()))
        for size in sizes {
            let expected = TestSite.pattern(size)
            let whole = "GET /\(size) HTTP/1.1\r\nHost: a\r\n"
            try wire.send("\(whole)\r\n\(whole)Range: bytes=\(size / 3)-\r\n\r\n")
            #expect(try wire.readMessage().body == expected, "\(size)")
            #expect(try wire.readMessage().body == Array(expected.dropFirst(size / 3)), "\(size)")
            let text = Array(try shared.response(shared.send(whole + "\r\n")).utf8)
            #expect(Array(text.suffix(size + 2)) == [13, 10] + expected, "\(size)")
        }
    }

    @Test(.needs("curl"), arguments: ["--http1.1", "--http2"]) func overTLS(version: String) throws {
        let (files, certificates) = (try ScratchFiles(), try TestCertificates.shared())
        _ = try files.write("ca.pem", certificates.text("ca.pem"))
        let site = Self.film(3_000_000)
        let plane = try TestPlane.serving(site.site()) {
            $0.frontends[0].tls = TLSServerSettings(certificates: [certificates.shop])
        }
        let url = "https://shop.example:\(plane.port)"
        let output = try files.run(
            "curl --silent --show-error --max-time 60 --cacert ca.pem --resolve shop.example:\(plane.port):127.0.0.1 "
                + "\(version) \(url)/film.mp4 \(url)/small.txt"
        ).output
        let isWhole = Array(output.utf8) == TestSite.pattern(3_000_000) + Array("small".utf8)
        #expect(isWhole)
    }

    @Test func aDownloadEndsWithItsReleaseAndThenClosesIt() throws {
        let plane = try TestPlane.serving(nil)
        weak var replaced: ContentFile?
        do {
            let site = Self.film()
            let file = site.open()
            replaced = file
            plane.publish(site.site(in: file))
        }
        let (reader, leaver) = (try begin(plane), try begin(plane))
        for seed in UInt8(1)...2 { plane.publish(Self.film(100, seed: seed).site()) }
        #expect(try plane.ask("/film.mp4").body == TestSite.pattern(100, seed: 2))
        let isWhole = try reader.readToEnd() == TestSite.pattern(Self.filmBytes)
        #expect(isWhole && replaced != nil)
        leaver.resetOnClose()
        _ = consume leaver
        #expect(eventually { replaced == nil })
    }

    @Test func readsFilesThatAreNotCached() throws {
        let site = Self.film(3_000_000)
        let file = site.open()
        let plane = try TestPlane.serving(site.site(in: file))
        #expect(file.handle.isCached(block: 1) && !file.handle.isCached(block: 12))
        fsync(file.descriptor)
        posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_DONTNEED)
        let wires = try (0..<4).map { _ in try plane.connect() }
        for wire in wires { try wire.send("GET /film.mp4 HTTP/1.1\r\nHost: a\r\n\r\n") }
        let expected = TestSite.pattern(3_000_000)
        #expect(try wires.count { try $0.readMessage().body == expected } == 4)
    }

    @Test func unreadableContentGets503() throws {
        let site = Self.film(100_000)
        let plane = try TestPlane.serving(nil)
        let wire = try plane.connect()
        func expectErrors(from published: PublishedSite) throws {
            plane.publish(published)
            for path in ["/small.txt", "/film.mp4"] {
                try wire.send("GET \(path) HTTP/1.1\r\nHost: a\r\n\r\n")
                #expect(try wire.readMessage().status == 503)
            }
        }
        try expectErrors(from: site.site(in: nil))
        // Every read of this descriptor fails.
        try expectErrors(from: site.site(in: site.open(flags: O_WRONLY)))
        let metrics = plane.metrics { $0.causes[.fileUnreadable] == 4 }
        #expect(metrics.causes[.fileUnreadable] == 4 && metrics.backends["site"]?[.failed] == 4)
    }

    @Test func aTruncatedFileEndsOnlyItsDownloads() throws {
        let site = Self.film()
        site.add("/last.txt", Array("last".utf8))
        let plane = try TestPlane.serving(site.site())
        let wire = try begin(plane)
        #expect(truncate(site.path, Self.filmBytes - 100_000) == 0)
        #expect(try wire.readToEnd().count < Self.filmBytes)
        #expect(try plane.ask("/last.txt").status == 503)
        #expect(try plane.ask("/small.txt").text == "small")
        #expect(plane.metrics { $0.causes[.fileUnreadable] == 2 }.causes[.fileUnreadable] == 2)
    }

    @Test func aClientThatStopsReadingTimesOut() throws {
        let site = Self.film()
        let plane = try TestPlane.serving(site.site()) { $0.timeouts.clientMs = 200 }
        let wire = try begin(plane)
        #expect(plane.metrics { $0.causes[.clientTimeout] == 1 }.totals[.slowReaders] == 1)
        withExtendedLifetime(wire) {}
    }

    @Test func openFilesTakeDescriptorsFromConnections() {
        let settings = ProxySettings(frontends: [], backends: [])
        let limits = DescriptorBudget(descriptors: 1_024, workers: 1).applied(to: settings).limits
        let reduced = DescriptorBudget.reserving(300, of: limits)
        #expect(reduced.descriptorsMax == limits.descriptorsMax - 300)
        #expect(reduced.connectionsMax < reduced.descriptorsMax)
        #expect(DescriptorBudget.reserving(5_000, of: limits).connectionsMax == 1)
    }

    @Test func largePagesOutlastAReload() throws {
        let page = TestSite.pattern(ProxyLimits.pageBytesMax)
        var settings: ProxySettings?
        let plane = try TestPlane.serving(nil) {
            $0.frontends[0].speaksClearHTTP2 = true
            settings = $0
            $0.frontends[0].errorPages = [ErrorPage(status: 503, contentType: "text/html", body: page.reversed())]
            $0.frontends[0].requestRules = [
                RequestRule(path: "/page") {
                    $0.answer = .status(200)
                    $0.body = ErrorPage(status: 200, contentType: "text/html", body: page)
                }
            ]
        }
        let isErrorPage = try plane.ask("/").body == page.reversed()
        #expect(isErrorPage)
        #expect(try plane.ask("/page", method: "HEAD")["content-length"] == ["\(page.count)"])
        // Flow control holds this response back until the client reads.
        let client = try HTTP2Wire(plane.connect())
        let stream = try client.send("GET /page HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(plane.metrics { $0.totals[.requests] == 3 && $0.totals[.inFlight] == 1 }.totals[.inFlight] == 1)
        try plane.plane.apply(#require(settings))
        plane.awaitMail()
        let isWhole = try Array(client.response(stream).utf8.suffix(page.count)) == page
        #expect(isWhole)
        #expect(try plane.ask("/page").body.count < 1_000)
    }
}

// TestSite: published sites for tests, with their contents in real files, and data planes that serve them.

import Glibc
import Testing

@testable import CommonTestSupport
@testable import Proxy

/// Stores contents one after another in one file, as a release does.
final class TestSite {
    private let scratch = Scratch()
    private var bytes = Array("padding".utf8)
    private var stored: [(path: String, isEarlier: Bool, parts: [Range<Int>?])] = []

    var path: String { scratch.file("contents") }

    init(_ files: [String: String] = [:]) {
        for (path, text) in files { add(path, Array(text.utf8)) }
    }

    /// Bytes in which a wrong offset shows.
    static func pattern(_ count: Int, seed: UInt8 = 0) -> [UInt8] {
        let period = (0..<4_099).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) % 90 + 33 &+ seed }
        return Array(Array(repeating: period, count: count / period.count + 1).flatMap(\.self).prefix(count))
    }

    /// - Parameter encoded: texts that stand for the compressed contents.
    func add(_ path: String, _ content: [UInt8], encoded: [ContentEncoding: String] = [:], isEarlier: Bool = false) {
        let contents = [content] + ContentEncoding.allCases.map { encoded[$0].map { Array($0.utf8) } }
        let parts = contents.map { content in
            content.map { content in
                bytes += content
                return bytes.count - content.count..<bytes.count
            }
        }
        stored.append((path, isEarlier, parts))
    }

    static func tag(_ bytes: [UInt8], _ part: Range<Int>) -> (UInt64, UInt64) {
        let span = bytes.span
        let high = Bytes.hash(span, part, seed: 1)
        let low = Bytes.hash(span, part, seed: 2)
        return (high, low)
    }

    /// Writes the file.
    /// - Parameter flags: for opening it.
    func open(flags: Int32 = O_RDONLY) -> ContentFile {
        scratch.write("contents", bytes)
        return ContentFile(descriptor: Glibc.open(path, flags | O_CLOEXEC))
    }

    func site() -> PublishedSite { site(in: open()) }

    /// - Parameter file: nil makes all contents damaged.
    func site(in file: ContentFile?) -> PublishedSite {
        func content(_ part: Range<Int>?) -> SiteContent? {
            guard let part else { return nil }
            return SiteContent(file: file, offset: part.lowerBound, length: part.count, tag: Self.tag(bytes, part))
        }
        func files(isEarlier: Bool) -> [SiteFile] {
            stored.filter { $0.isEarlier == isEarlier }.compactMap { path, _, parts in
                content(parts[0]).map {
                    SiteFile(
                        path: Array(path.utf8), identity: $0, zstd: content(parts[1]), brotli: content(parts[2]),
                        gzip: content(parts[3]))
                }
            }
        }
        return PublishedSite(current: files(isEarlier: false), earlier: files(isEarlier: true))
    }
}

extension TestPlane {
    /// A data plane whose default backend, `site`, serves files. Its backend 1, `api`, has the servers.
    static func serving(
        _ site: PublishedSite?, _ files: FileSettings = FileSettings(), servers: [ServerEntry] = [],
        adjust: (inout ProxySettings) -> Void = { _ in }
    ) throws -> TestPlane {
        let plane = try TestPlane(servers) {
            $0.backends.insert(BackendSettings(name: "site"), at: 0)
            $0.backends[0].files = files
            adjust(&$0)
        }
        if let site { plane.publish(site) }
        return plane
    }

    /// Returns when the workers use the site.
    func publish(_ site: PublishedSite?) {
        plane.publish(sites: site.map { ["site": $0] } ?? [:])
        awaitMail()
    }

    func awaitMail() {
        _ = plane.isResponsive()
        #expect(eventually { plane.isResponsive() })
    }

    func ask(_ target: String, _ lines: String..., method: String = "GET") throws -> WireMessage {
        let wire = try connect()
        try wire.send("\(method) \(target) HTTP/1.1\r\nHost: a\r\n" + lines.map { "\($0)\r\n" }.joined() + "\r\n")
        return try wire.readMessage(hasBody: method != "HEAD")
    }
}

extension RequestRule {
    init(path: String?, _ fit: TextPattern.Fit = .segments, _ change: (inout RequestRule) -> Void) {
        self.init()
        if let path { conditions = [.text(.path, [TextPattern(path, fit)])] }
        change(&self)
    }

    static func stripping(_ prefix: String) -> RequestRule {
        RequestRule(path: nil) { $0.path = PathChange(from: prefix) }
    }
}

// CompressionTests: negotiation, media types, the encoder pool and the signs of CPU shortage. Tests/System checks the
// responses themselves with real decoders.

import Testing

@testable import Proxy

@Suite struct CompressionTests {
    private static let choices: [(String, ContentEncoding?)] = [
        ("gzip, deflate, br, zstd", .zstd), ("gzip, br", .brotli), ("X-GZIP", .gzip), ("", nil), ("deflate", nil),
        ("zstd;q=0.5, gzip", .gzip), ("zstd ; Q=0, br;q=0.001", .brotli), ("gzip;q=0.000", nil), ("*", .zstd),
        ("*, zstd;q=0", .brotli), ("*;q=0", nil), ("gzip;q=0.5, identity", nil), ("gzip, identity", .gzip),
        ("gzip;q=high", nil), ("gzipped, zstd2", nil), (",, gzip ,", .gzip),
    ]

    @Test(arguments: choices) func theClientsWeightsChoose(list: String, expected: ContentEncoding?) {
        let bytes = Array(list.utf8)
        var accepted = AcceptEncoding()
        accepted.add(bytes.span, bytes.indices)
        #expect(accepted.choice(among: [.zstd, .brotli, .gzip]) == expected)
    }

    @Test func theDefaultTypesAreText() {
        let pool = BufferPool(smallBytes: 4_096, smallMax: 1)
        var texts = TextStore()
        let rules = CompressionRules(CompressionSettings(), &texts, pool)
        let listed = ["text/html", "TEXT/Css", "application/json", "application/problem+json", "image/svg+xml"]
        let others = ["", "text", "text/", "image/png", "application/jsonp", "application/+json", "font/woff2"]
        for type in listed + others {
            let bytes = Array(type.utf8)
            let isListed = rules.lists(bytes.span, bytes.indices, pool)
            #expect(isListed == listed.contains(type), "\(type)")
        }
    }

    @Test(.enabled(if: ContentEncoding.allCases.allSatisfy { $0.problem == nil }, "needs the compression libraries"))
    func thePoolIsBoundedAndSharedByAllEncodings() {
        var pool = EncoderPool(workers: 8)
        func drain(_ encoding: ContentEncoding, isLongLived: Bool = false) -> [Encoder] {
            var taken: [Encoder] = []
            while taken.count < 100, let encoder = pool.acquire(encoding, isLongLived: isLongLived) {
                taken.append(encoder)
            }
            return taken
        }
        let (streams, pages) = (drain(.zstd, isLongLived: true), drain(.zstd))
        #expect((streams.count, pages.count) == (7, 7))
        #expect(drain(.brotli).isEmpty)
        for encoder in streams + pages { pool.release(encoder) }
        let others = drain(.gzip)
        let capacity = pool.capacity
        #expect(others.count == capacity)
        for encoder in others { pool.release(encoder) }
    }

    @Test func aShortageOfCPUEndsWithItsCause() {
        var load = CompressionLoad()
        load.compressed(CompressionLoad.turnBytesMax)
        load.beginTurn(isFull: false)
        #expect(load.isShortOfCPU)
        for _ in 1..<CompressionLoad.fullTurnsMax { load.beginTurn(isFull: true) }
        #expect(!load.isShortOfCPU)
        load.beginTurn(isFull: true)
        #expect(load.isShortOfCPU)
        load.beginTurn(isFull: false)
        load.recordIdleTime(totalNs: 100_000_000, nowMs: 1_000)
        #expect(!load.isShortOfCPU)
        load.recordIdleTime(totalNs: 600_000_000, nowMs: 2_000)
        #expect(load.isShortOfCPU)
        load.recordIdleTime(totalNs: 1_100_000_000, nowMs: 60_000)
        #expect(!load.isShortOfCPU)
    }
}

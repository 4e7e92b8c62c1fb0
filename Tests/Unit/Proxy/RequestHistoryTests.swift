// RequestHistoryTests: what a worker remembers of its requests, also under floods.

import Testing

@testable import Proxy

@Suite("Request history") struct RequestHistoryTests {
    private final class Rig {
        let store = HistoryStore()
        var history: RequestHistory
        var log = RequestLog(ring: LogRing(capacity: 8_192), capacity: 1)
        var fields = FieldTable(max: 8)
        var nowMs: UInt64 = 600_000

        init() {
            history = RequestHistory(store, seed: 1)
            history.turn(on: true)
        }

        func add(
            _ target: String = "/", host: String = "a", lines: String = "", client: Int = 1, ms: Int32 = 1,
            error: ErrorCause? = nil, weight: UInt32 = 1, times: Int = 1
        ) {
            let bytes = Array("GET \(target) HTTP/1.1\r\nHost: \(host)\r\n\(lines)\r\n".utf8)
            let head = RequestHead.salvage(bytes.span, into: &fields)
            let address = SocketAddress(high: UInt64(client) << 32, low: 0, port: 1, isIPv6: false)
            var record = LogRecord(startMs: nowMs, client: address, frontend: 0, backend: 0)
            record.totalMs = ms
            record.error = error
            let entry = log.begin(record)
            log.keepLine(entry, head, bytes.span)
            log.keepFields(entry, RequestID(), head, bytes.span)
            for _ in 0..<times { log.read(entry) { history.add($0, $1, sampleWeight: weight, nowMs: nowMs) } }
            log.end(entry)
        }

        var requests: [RecordedRequest] {
            store.read(after: 0, nowMs: nowMs).found.map {
                RecordedRequest(record: $0.value.record, text: $0.text, names: LogNames(), timeMs: 0)
            }
        }

        func top(_ dimension: TopDimension) -> TopList { TopTable.list(dimension, of: [store], nowMs: nowMs) }
    }

    @Test func memoryIsBounded() { #expect(Rig().history.bytes < 2 << 20) }

    @Test func floodsReplaceTheirOwnRequests() {
        let rig = Rig()
        for site in 0..<40 { rig.add("/only", host: "quiet\(site)", error: .serverClosed) }
        rig.add("/report", ms: 3_000)
        rig.add(ms: 150, times: 1_000)
        for number in 0..<1_000 { rig.add("/\(number)", client: number, error: .serverClosed) }
        for number in 0..<1_000 { rig.add(host: "scan\(number)", client: 2, error: .denied) }
        rig.add(times: HistoryLimits.latest)
        #expect(rig.requests.count { $0.path == "/only" } == 40)
        #expect(rig.requests.contains { $0.path == "/report" })
        #expect(rig.requests.contains { $0.host == "scan999" })
        rig.nowMs += HistoryLimits.lifetimeMs + 3_000
        #expect(rig.requests.isEmpty)
    }

    @Test(arguments: [false, true]) func secretsAreNotKept(withAccessLog: Bool) {
        let rig = Rig()
        rig.log.isOn = withAccessLog
        for target in ["/p?k=secret", "/p;jsessionid=secret", "http://u:secret@a/p", "http://a?secret"] {
            rig.add(target)
        }
        for referer in ["//b/@c?secret", "//b/#secret", "http://secret;:x@b/", "u:secret@b", "http://b?e=x@secret"] {
            rig.add(lines: "Referer: \(referer)\r\nCookie: secret\r\nAuthorization: secret\r\n")
        }
        #expect(
            rig.requests.map { String(decoding: $0.text, as: UTF8.self) } == [
                "GET /pa", "GET /pa", "", "GET http://aa", "GET /a//b", "GET /a//b", "GET /a", "GET /a", "GET /a",
            ])
        #expect(Set(rig.top(.path).entries.map(\.value)) == ["a/p", "a/", "a", ""])
    }

    @Test(arguments: [
        "cf3k9x-8b1e44d07a5c92f6e3d1b7a0c4958e2f", "550e8400-e29b-41d4-a716-446655440000", "xKqPzR-tWmB_sLdYhGfA",
        "eyJhbGciOiJIUzI1NiJ9.e30.ZRrHA1JJJW8opsbCGfG", "mzxwqkrtplvbnhgdsfjcywqa", "4111111111111111",
        "X7K2P-9QW3R-BB4TD-MHJKV-2C8FG", "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    ])
    func secretsInPathsAreShortened(secret: String) {
        let rig = Rig()
        rig.add("/reset/\(secret)/done", lines: "Referer: https://b:8443/reset/\(secret)\r\n")
        let path = "/reset/\(secret.prefix(4)).../done"
        #expect(rig.requests.map { String(decoding: $0.text, as: UTF8.self) } == ["GET \(path)ahttps://b:8443"])
        let isID = secret.hasPrefix("550e8400") || secret.allSatisfy(\.isNumber)
        #expect(rig.top(.path).entries.map(\.value) == [isID ? "a/reset/{id}/done" : "a\(path)"])
        #expect(PathIDs.folded("1234\(path)") == (isID ? "1234/reset/{id}/done" : "1234\(path)"))
    }

    @Test func pathsThatDifferOnlyInIDsAreOnePage() {
        let rig = Rig()
        for number in 0..<3_000 {
            rig.add("/users/\(number)/orders")
            if number % 2 == 0 { rig.add("/carts/550e8400-e29b-41d4-a716-\(446_655_440_000 + number)") }
        }
        for path in ["/users/7/cart", "/v2/users", "/v3/users", "/7.jpg"] { rig.add(path, times: 10) }
        #expect(
            rig.top(.path).entries.map { "\($0.value) \($0.requests)" } == [
                "a/users/{id}/orders 3000", "a/carts/{id} 1500", "a/7.jpg 10", "a/users/{id}/cart 10", "a/v2/users 10",
                "a/v3/users 10",
            ])
    }

    @Test(arguments: [
        "/blog/how-to-install-triad-on-debian-12", "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        "/orders/1234567", "/wiki/%d0%9c%d0%be%d1%81%d0%ba%d0%b2%d0%b0", "/reports/2026-12-30_summary.pdf",
        "/photos/IMG_20261230_101112.JPG", "/IMG20261230101112.jpg", "/p/Samsung-Galaxy-S24-Ultra-256GB-5G",
        "/p/iPhone15ProMax256GB", "/p/LG-OLED55C37LA-4K-TV", "/pool/libssl3_3.0.19-1~deb12u2_amd64.deb",
    ])
    func ordinaryPathsStay(path: String) { #expect(PathSecrets.shortened(path) == path) }

    @Test func longTextsAreTruncated() throws {
        let rig = Rig()
        let long = String(repeating: "é", count: 1_000)
        rig.add(
            "/" + long, host: String(repeating: "h", count: 200), lines: "User-Agent: \(long)\r\nReferer: \(long)\r\n")
        let request = try #require(rig.requests.first)
        #expect(request.host == String(repeating: "h", count: LogRecord.hostBytesMax))
        #expect(request.record.isCut && request.record.referer.upperBound == request.text.count)
        #expect(request.json.utf8.count < LogFormat.lineBytesMax)
    }

    @Test func countsAreExactUntilTheSampleTakesOver() {
        let rig = Rig()
        rig.add(weight: 0, times: HistoryLimits.exactPerSecond)
        rig.add(weight: 0, times: 99)
        rig.add(weight: 100)
        rig.add("/rare", ms: 900, error: .serverTimeout, weight: 0, times: 2)
        let top = rig.top(.path)
        #expect(top.entries.map { [$0.requests, $0.failed, $0.totalMs] } == [[1_124, 0, 1_124], [2, 2, 1_800]])
        #expect(top.total == 1_126)
        rig.nowMs += 4 * 60_000
        #expect(rig.top(.path) == top)
        rig.nowMs += 60_000
        #expect(rig.top(.path) == TopList())
    }

    @Test func aBusyClientIsFoundAmongMany() {
        let rig = Rig()
        for number in 0..<3_000 { rig.add(client: number >= 1_000 && number % 20 == 0 ? 7 : 100 + number) }
        let first = rig.top(.client).entries.first
        #expect(first?.value == "0.0.0.7" && first?.requests == 100)
    }

    @Test func turningItOffErasesIt() {
        let rig = Rig()
        rig.add(error: .denied)
        rig.history.turn(on: false)
        #expect(rig.requests.isEmpty && rig.top(.host) == TopList())
        rig.history.turn(on: true)
        rig.add()
        #expect(rig.requests.count == 1 && rig.top(.host).entries.map(\.requests) == [1])
    }

    @Test func aReassignedSlotHasNoName() throws {
        let rig = Rig()
        rig.add()
        let record = try #require(rig.requests.first).record
        #expect(SlotReassignments(backends: [0: rig.nowMs]).applied(to: record).backend == 0)
        #expect(SlotReassignments(backends: [0: rig.nowMs + 2]).applied(to: record).backend == LogNames.unknownSlot)
    }
}

// HTTPCheckTests: which answers pass a check, and which server is the one that differs.

import NodeConfiguration
import Testing

@testable import Proxy

@Suite struct HTTPCheckTests {
    private func fault(_ check: HTTPCheck, _ body: String, status: Int = 200) -> String? {
        failure(check, body, status: status)?.reason
    }

    private func failure(_ check: HTTPCheck, _ body: String, status: Int) -> (reason: String, cause: FailureCause)? {
        var response = ResponseReader(readsBodyOf: check.readsBodyOf)
        let text = "HTTP/1.1 \(status) X\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
        #expect(response.read(Array(text.utf8)) == .status(status))
        return check.fault(response, status: status)
    }

    @Test func statusesAreRanges() {
        let ranges = StatusRanges([300...399, 200...200, 201...204, 404...404, 380...401])
        #expect(ranges.description == "200–204, 300–401, 404")
        #expect(
            [199, 200, 204, 205, 300, 401, 402, 404].map(ranges.contains) == [
                false, true, true, false, true, true, false, true,
            ])
        #expect(
            fault(HTTPCheck(path: "/", expect: ranges), "", status: 500) == "HTTP 500, expected 200–204, 300–401, 404")
        #expect(fault(HTTPCheck(path: "/", expect: ranges), "", status: 404) == nil)
    }

    @Test func replicasAreStandbys() {
        func isStandby(_ path: String, _ status: Int, _ body: String = "") -> Bool? {
            failure(HTTPCheck(path: path), body, status: status).map { $0.cause == .standby }
        }
        #expect(isStandby("/primary", 503, #"{"state": "running", "role": "replica"}"#) == true)
        #expect(isStandby("/primary", 503, #"{"state": "stopped", "role": "replica"}"#) == false)
        #expect(isStandby("/v1/sys/health", 429) == true && isStandby("/v1/sys/health", 503) == false)
        #expect(isStandby("/health", 503) == false && isStandby("/primary", 200) == nil)
    }

    /// Other nodes and stored logs have only the reason. The tests of each check pin the reasons that it gives.
    @Test func aReasonTellsOtherNodesTheCause() throws {
        for status in [200, 404, 429, 500, 503] {
            let (reason, cause) = try #require(
                failure(HTTPCheck(path: "/v1/sys/health", expectBody: "ok"), "", status: status))
            #expect(FailureCause(agreedReason: reason) == cause, "\(reason)")
        }
        var answer = ResponseReader(readsBodyOf: HTTPCheck(path: "/", expectBody: "ok").readsBodyOf)
        _ = answer.read(Array("HTTP/1.1 200 OK\r\ngrpc-status: 0\r\nContent-Length: 0\r\n\r\n".utf8))
        #expect(GRPCHealth.evaluate(answer, status: 200) == .failed("gRPC: not serving", .unavailable))
        #expect(GRPCHealth.evaluate(answer, status: 503) == .failed("HTTP 503 instead of gRPC", .unavailable))
    }

    private func evaluate(grpcStatus: Int = 0, message: [UInt8]) -> Conversation.Step {
        var answer = ResponseReader(readsBodyOf: StatusRanges([200...599]))
        let head = "HTTP/1.1 200 OK\r\ngrpc-status: \(grpcStatus)\r\nContent-Length: \(5 + message.count)\r\n\r\n"
        _ = answer.read(Array(head.utf8) + [0, 0, 0, 0, UInt8(message.count)] + message)
        return GRPCHealth.evaluate(answer, status: 200)
    }

    @Test func aGRPCCheckSkipsUnknownFields() {
        let serving: [[UInt8]] = [
            [8, 1], [8, 1, 0x10, 2], [0x12, 2, 8, 2, 8, 1], [8, 2, 8, 1], [8, 0x81, 0], [8, 1, 0xa0, 6, 0xac, 2],
            [0x15, 8, 2, 8, 2, 8, 1], [8, 1, 0x11, 8, 2, 8, 2, 8, 2, 8, 2],
        ]
        for message in serving { #expect(evaluate(message: message) == .passed("gRPC: serving"), "\(message)") }
        let endless: [UInt8] = [8, 1, 0x12] + Array(repeating: 0xff, count: 9) + [1]
        let others: [[UInt8]] = [
            [], [8, 2], [0x10, 1], [0x12, 2, 8, 1], [8, 1, 8, 2], [8, 1, 0x12, 5], [8], endless,
        ]
        for message in others {
            #expect(evaluate(message: message) == .failed("gRPC: not serving", .unavailable), "\(message)")
        }
        #expect(evaluate(grpcStatus: 14, message: []) == .failed("gRPC: status 14", .unavailable))
    }

    @Test func theBodyMustHoldTheText() {
        let check = HTTPCheck(path: "/", expectBody: "well")
        for body in ["well", "all is well", "wewell", "wells"] { #expect(fault(check, body) == nil, "\(body)") }
        for body in ["", "wel", "WELL", "we ll"] { #expect(fault(check, body) == "HTTP 200, body lacks \"well\"") }
        #expect(
            fault(check, String(repeating: "a", count: ResponseReader.checkBodyBytesMax + 1))
                == "HTTP 200, body lacks \"well\" in its first 256 KiB")
        #expect(fault(check, "well", status: 500) == "HTTP 500, expected 200")
    }

    @Test func headersStandInForTheUsualOnes() throws {
        let check = HTTPCheck(
            path: "/", host: "a.example",
            headers: [CheckField(name: "user-agent", value: "probe 1"), CheckField(name: "X-Key", value: "hush")])
        let address = try #require(SocketAddress("10.0.0.1:80"))
        #expect(
            String(decoding: check.request(to: address), as: UTF8.self)
                == "GET / HTTP/1.1\r\nHost: a.example\r\nAccept: */*\r\nuser-agent: probe 1\r\nX-Key: hush\r\n"
                + "Connection: close\r\n\r\n")
        #expect(!"\(check)".contains("hush"))
    }

    // MARK: the same content

    private func content(_ text: String, at now: UInt64, before: CheckContent? = nil) -> CheckContent {
        CheckContent(Array(text.utf8), nowNs: now, before: before)
    }

    @Test func aBodyThatDiffersFromTheMajorityIsReported() {
        let (one, two, odd) = (content("a", at: 1), content("a", at: 2), content("b", at: 3))
        #expect(two.difference(from: [one]) == nil)
        let again = content("b", at: 11, before: odd)
        let others = [content("a", at: 10, before: one), content("a", at: 10, before: two)]
        #expect(again.difference(from: others) == "differs from the majority: 2 of 3 servers agree on another body")
        #expect(others[0].difference(from: [others[1], again]) == nil)
    }

    @Test func withoutAMajorityNobodyDiffers() {
        let contents = ["a", "a", "b", "b"].map { content($0, at: 5) }
        for index in contents.indices {
            var others = contents
            others.remove(at: index)
            #expect(contents[index].difference(from: others) == nil)
        }
        #expect(content("a", at: 5).difference(from: [content("b", at: 5)]) == nil)
        #expect(content("a", at: 5).difference(from: []) == nil)
    }

    /// Four servers are looked at in turn while new content is installed on all of them at once: nobody differs.
    @Test func newContentEverywhereIsNobodysFault() {
        var contents = (0..<4).map { content("old", at: UInt64($0)) }
        for turn in 4..<40 {
            let index = turn % 4
            contents[index] = content(turn < 10 ? "old" : "new", at: UInt64(turn), before: contents[index])
            var others = contents
            others.remove(at: index)
            #expect(contents[index].difference(from: others) == nil, "turn \(turn)")
        }
    }

    /// It is installed on one only: that one differs, once the others were seen to be as they were.
    @Test func newContentOnOneServerIsFound() {
        var contents = (0..<4).map { content("old", at: UInt64($0)) }
        var found: [Int] = []
        for turn in 4..<20 {
            let index = turn % 4
            let text = index == 1 && turn >= 9 ? "new" : "old"
            contents[index] = content(text, at: UInt64(turn), before: contents[index])
            var others = contents
            others.remove(at: index)
            if contents[index].difference(from: others) != nil { found.append(turn) }
        }
        #expect(found == [13, 17])
    }

    /// The tally is there to spare comparisons: it has a majority whenever one server could differ from it.
    @Test func theTallyKnowsTheMajority() {
        var random = SystemRandomNumberGenerator()
        for _ in 0..<200 {
            var (tally, contents) = (ContentTally(), [CheckContent?](repeating: nil, count: 5))
            for turn in 0..<60 {
                let index = Int.random(in: 0..<5, using: &random)
                let text = ["a", "b", "c", nil].randomElement(using: &random) ?? nil
                let fresh = text.map { content($0, at: UInt64(turn)) }
                tally.replace(contents[index], with: fresh)
                contents[index] = fresh
                let hashes = contents.compactMap { $0?.hash }
                #expect(tally.majority == hashes.first { hash in hashes.count { $0 == hash } * 2 > hashes.count })
            }
        }
    }
}

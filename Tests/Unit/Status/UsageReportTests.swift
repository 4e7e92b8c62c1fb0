// UsageReportTests: nodes with and without the second row read each other's reports.

import Testing

@testable import Gossip
@testable import NodeStatus
@testable import Proxy

@Suite struct UsageReportTests {
    @Test func bothRowsHaveTheReleasedLayout() {
        let first: [UInt8] = [0x8b, 7, 1, 0, 0, 9, 0, 9, 0, 0, 0]
        var traffic = ServerTraffic()
        (traffic.requests, traffic.responses, traffic.goodResponses) = (9, 9, 9)
        #expect(Bulletin.decode(first) == .usage([UsageReport(watch: 7, term: 1, traffic)]))
        (traffic.goodResponses, traffic.strayResponses, traffic.history) = (4, 5, .succeeded)
        let bulletin = Bulletin.usage([UsageReport(watch: 7, term: 1, traffic)])
        let second: [UInt8] = [0, 0, 0, 0, 2, 5, 4, 0, 0, 0]
        #expect(bulletin.encode() == first + second)
        #expect(Bulletin.decode(first + second) == bulletin)
    }
}

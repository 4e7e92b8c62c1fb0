// HourFuzz: other nodes' metrics for the last hour. Accepted data must survive encoding, merging and rendering.

@testable import NodeAdminServer
@testable import NodeStatus

enum HourFuzz {
    static func run(_ input: [UInt8]) throws {
        guard let other = Hour(input) else { return }
        try require(Hour(other.bytes) == other, "the hour changes when it is encoded again")
        var (hour, page) = (Hour(), HTMLWriter())
        hour.advance(toMs: 1_800_000_029_000)
        hour.merge(other)
        let charts = PageCharts(hour)
        charts.writeCluster(to: &page)
        for name in hour.backends.keys { charts.write(backend: name, to: &page) }
        try require(!page.html.utf8.contains(10), "a line break would end the live page's update")
    }
}

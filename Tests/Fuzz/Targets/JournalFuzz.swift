// JournalFuzz: journals from disk and from peers. Accepted records must survive encoding and produce printable rows.

import Gossip

@testable import NodeAdminServer
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeStorage

enum JournalFuzz {
    static func run(_ input: [UInt8]) throws {
        // No mutation passes a checksum, so the input also counts as a series of bodies, each after its length.
        var reader = ByteReader(input)
        var records = JournalFormat.decode(input[...]).records
        while reader.remaining > 0, !reader.failed {
            if let record = JournalFormat.record(from: reader.block(limit: input.count)[...]) { records.append(record) }
        }
        let again = JournalFormat.decode(JournalFormat.encode(records)[...])
        try require(again.records == records && again.damagedBytes == 0, "the records change when they are encoded")

        var journal = Journal(.events)
        journal.add(records, expiryMs: 0)
        var report = StatusReport(
            node: "n1", cluster: "c", version: "", uptimeSeconds: 0, role: "", term: 0, quorum: true,
            state: .init(index: 0, digest: "", configDigest: "", wireVersion: 0))
        report.timeline = Timeline(KeptEvent.all(in: journal.records))
        var page = HTMLWriter()
        PageTimeline.write(report, to: &page)
        let json = report.timeline.json(sinceMs: 0, problems: [])
        try require(!(json + page.html.utf8).contains { $0 < 0x20 }, "a row has a control character")

        for record in records {
            guard let request = ListedRequest(record.payload, timeMs: record.atMs) else { continue }
            let again = ListedRequest(request.bytes, timeMs: request.timeMs)
            try require(again?.json == request.json && request.endMs >= request.timeMs, "the request changes")
        }
    }
}

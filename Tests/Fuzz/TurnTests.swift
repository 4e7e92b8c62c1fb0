// TurnTests: nothing that comes from outside takes the control thread long, since heartbeats wait for it.
//
// Measured is the processor time of the thread, which a busy machine lengthens little; and the shortest of many runs counts, since only
// what always takes long does so because of the input. No module is faster here than in a release. On a slow machine the limit grows with
// what a piece of ordinary work takes there.

import Foundation
import Testing

@testable import NodeStatus

@Suite("Fuzz corpora on the control thread") struct TurnTests {
    private static let limit: UInt64 = 15_000_000
    private static let attempts = 30

    /// Processor time, in nanoseconds.
    private static func time(_ work: () -> Void) -> UInt64 {
        let begin = TurnMeter.processorTime()
        work()
        return TurnMeter.processorTime() - begin
    }

    /// The same on a machine that spells 10,000 numbers in 2.5 ms, or faster.
    private static func scaledTime(_ work: () -> Void) -> UInt64 {
        let yardstick = time { _ = (0..<10_000).map { "\($0)" }.joined() }
        return time(work) * 2_500_000 / max(2_500_000, yardstick)
    }

    /// What of a target's work is the control thread's; nil: nothing.
    private static func work(_ target: FuzzTarget) -> (([UInt8]) throws -> Void)? {
        switch target {
        case .gossip, .checks, .answers: { try target.run($0) }
        // The reporter renders the views.
        case .status: { try StatusFuzz.serve($0) }
        case .metrics: { try MetricFuzz.hear($0) }
        // Certificates are read elsewhere.
        case .documents: { if $0.first == UInt8(ascii: "t") { try DocumentFuzz.run($0) } }
        default: nil
        }
    }

    @Test("no input takes longer than 15 ms to process", arguments: FuzzTarget.allCases.filter { work($0) != nil })
    func isShort(target: FuzzTarget) throws {
        let work = try #require(Self.work(target))
        let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "corpus/\(target.rawValue)")
        for name in try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted() {
            let input = Array(try Data(contentsOf: folder.appending(path: name)))
            guard !input.isEmpty else { continue }
            // As it is, and as often as there is room for: where one follows on the other, that is a flood.
            let flood = Array([[UInt8]](repeating: input, count: FuzzTarget.inputBytesMax / input.count + 1).joined())
            for bytes in [input, Array(flood.prefix(FuzzTarget.inputBytesMax))] {
                var shortest = UInt64.max
                for _ in 0..<Self.attempts where shortest > Self.limit {
                    shortest = min(shortest, Self.scaledTime { try? work(bytes) })
                }
                #expect(shortest <= Self.limit, "\(name), \(bytes.count) bytes: \(shortest / 1_000) µs")
            }
        }
    }
}

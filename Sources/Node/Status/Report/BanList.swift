// BanList: the bans in a status report, as `/bans`, `/status` and the status page show them.

package import Gossip
import NodeSupport

package struct BanList: Sendable, Equatable {
    /// `/status` and the page show only the latest.
    private static let shownMax = 20

    private var bans: [Ban] = []
    /// The same moment on the ban clock and on this node's wall clock.
    private var timeMs: UInt64 = 0
    private var wallMs: Int64 = 0
    /// Anonymous readers get only the count.
    var showsAddresses = true

    package var count: Int { bans.count }

    init() {}

    init(_ table: BanTable, timeMs: UInt64, wallMs: Int64) {
        (bans, self.timeMs, self.wallMs) = (table.active(at: timeMs), timeMs, wallMs)
    }

    package var latest: [Ban] { showsAddresses ? bans.latest(Self.shownMax) : [] }

    /// The body of `/bans`.
    package var json: [UInt8] {
        var writer = JSONWriter()
        writer.object { write(bans.latest(count), as: "bans", to: &$0) }
        return writer.bytes
    }

    func write(to writer: inout JSONWriter) { writer.object("bans") { write(latest, as: "latest", to: &$0) } }

    private func write(_ shown: [Ban], as name: String, to writer: inout JSONWriter) {
        writer.field("count", count)
        writer.array(name) { writer in
            for ban in shown {
                writer.object { writer in
                    writer.field("address", ban.network)
                    writer.field("since", WallTime.text(ms: wallTime(ban.sinceMs)))
                    writer.field("until", ban.durationMs == 0 ? nil : WallTime.text(ms: wallTime(ban.endMs)))
                    writer.field("remainingSeconds", remainingSeconds(ban), decimals: 1)
                    writer.field("note", ban.note)
                    writer.field("owner", ban.owner.isEmpty ? nil : ban.owner)
                }
            }
        }
    }

    package func wallTime(_ ms: UInt64) -> Int64 { wallMs &+ Int64(truncatingIfNeeded: ms &- timeMs) }

    package func remainingSeconds(_ ban: Ban) -> Double? {
        ban.durationMs == 0 ? nil : Double(ban.endMs - timeMs) / 1_000
    }
}

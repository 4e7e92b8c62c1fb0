// BanList: the bans in a status report, as `/bans`, `/status` and the status page show them.

import Gossip
import NodeBase

struct BanList: Sendable, Equatable {
    /// `/status` and the page show only the latest.
    private static let shownMax = 20

    private var bans: [Ban] = []
    /// The same moment on the ban clock and on this node's wall clock.
    private var timeMs: UInt64 = 0
    private var wallMs: Int64 = 0
    /// Anonymous readers get only the count.
    var showsAddresses = true

    var count: Int { bans.count }

    init() {}

    init(_ table: BanTable, timeMs: UInt64, wallMs: Int64) {
        (bans, self.timeMs, self.wallMs) = (table.active(at: timeMs), timeMs, wallMs)
    }

    private var latest: [Ban] { showsAddresses ? bans.latest(Self.shownMax) : [] }

    /// The body of `/bans`.
    var json: [UInt8] {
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

    private func wallTime(_ ms: UInt64) -> Int64 { wallMs &+ Int64(truncatingIfNeeded: ms &- timeMs) }

    private func remainingSeconds(_ ban: Ban) -> Double? {
        ban.durationMs == 0 ? nil : Double(ban.endMs - timeMs) / 1_000
    }

    func write(to page: inout HTMLWriter, canChange: Bool) {
        let disabled = canChange ? "false" : "true"
        page.raw("<h2 id=\"bans\">Bans ")
        page.element("small", count == 0 ? "none" : "\(count)")
        page.raw("</h2><p class=\"act\">")
        page.button("Ban", ["data-act": "ban", "aria-disabled": disabled])
        if count > 0 {
            page.button("Unban", ["data-act": "unban", "aria-disabled": disabled])
            page.button("List", ["data-act": "bans"])
        }
        page.raw("</p><ul id=\"banned\"></ul>")
        let shown = latest
        guard !shown.isEmpty else { return }
        let columns = [("client", ""), ("when", ""), ("expires", ""), ("owner", ""), ("note", "wide"), ("", "acts")]
        page.table("Latest bans", columns) { page in
            for ban in shown {
                page.open("tr", ["id": "ban-\(ban.network)\(ban.owner.isEmpty ? "" : "@")\(ban.owner)", "role": "row"])
                page.element("th", ban.network, ["role": "rowheader", "scope": "row"])
                page.cell("when", "\(StatusText.date(wallTime(ban.sinceMs))) UTC")
                page.cell("expires", remainingSeconds(ban).map { "in \(StatusText.shortSpan($0))" } ?? "never")
                page.cell("owner", ban.owner)
                page.cell("note", ban.note, "wide")
                page.cell("", "acts") { page in
                    page.raw("<span class=\"act\">")
                    page.button("Unban", ["data-act": "unban", "data-address": ban.network, "aria-disabled": disabled])
                    page.raw("</span>")
                }
                page.close("tr")
            }
        }
    }
}

// TimeWindowTests: what the times of `--since` and `--until` mean.

import Testing

@testable import NodeCommands
@testable import NodeSupport

@Suite struct TimeWindowTests {
    private func window(_ since: String?, _ until: String? = nil) throws -> String {
        let window = try TimeWindow(
            since: since, until: until, nowMs: try #require(WallTime.ms("2027-01-02T10:15:00Z")))
        return [window.sinceMs, window.untilMs].compactMap { $0.map(StatusText.date) }.joined(separator: " to ")
    }

    @Test func aTimeOfDayIsTheNearestThatMakesSense() throws {
        #expect(try window("10:03", "10:30") == "2027-01-02 10:03:00 to 2027-01-02 10:30:59")
        #expect(try window("23:50", "23:55:10") == "2027-01-01 23:50:00 to 2027-01-01 23:55:10")
        #expect(try window("23:50", "0:10") == "2027-01-01 23:50:00 to 2027-01-02 00:10:59")
        #expect(try window("3d", "9:00") == "2026-12-30 10:15:00 to 2027-01-02 09:00:59")
        #expect(try window(nil, "10:30") == "2027-01-02 10:30:59")
    }

    @Test func datesAreReadAsTheTablesPrintThem() throws {
        #expect(try window("12-27 03:12:09", "04:00") == "2026-12-27 03:12:09 to 2026-12-27 04:00:59")
        #expect(try window("2026-12-27", "12-28") == "2026-12-27 00:00:00 to 2026-12-28 23:59:59")
        #expect(try window("2027-01-02T09:00:00+01:00") == "2027-01-02 08:00:00")
    }

    @Test(arguments: [["25:00"], ["10"], [""], ["yesterday"], ["01-03"], ["5m", "10m"]])
    func aWindowThatCannotMatchIsRefused(options: [String]) {
        #expect(throws: UsageError.self) { try window(options[0], options.dropFirst().first) }
    }
}

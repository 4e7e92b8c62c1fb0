// ShortagesTests: a shortage is logged when it begins and when it ends.

import Gossip
import Proxy
import Testing

@testable import NodeDaemon

@Suite struct ShortagesTests {
    @Test func shortagesAreToldOnceAndWhenTheyAreOver() {
        var shortages = Shortages()
        var accepting = Tally<WorkerMetric>()
        #expect(shortages.news(accepting, logProblem: nil).isEmpty)
        accepting[.acceptPausesSystem] = 3
        accepting[.acceptPaused] = 1
        #expect(shortages.news(accepting, logProblem: nil).map(\.isOver) == [false])
        accepting[.acceptPausesSystem] = 9
        #expect(shortages.news(accepting, logProblem: nil).isEmpty)
        accepting[.acceptPaused] = 0
        for _ in 1..<Shortages.calmSeconds { #expect(shortages.news(accepting, logProblem: nil).isEmpty) }
        #expect(shortages.news(accepting, logProblem: nil).map(\.isOver) == [true])
        accepting[.acceptPausesFull] = 1
        let full = shortages.news(accepting, logProblem: "a.log isn't read")
        #expect(full.map(\.isOver) == [false, false] && full[0].text.contains("limits.connections"))
        #expect(shortages.news(accepting, logProblem: "a.log isn't read").isEmpty)
        #expect(shortages.news(accepting, logProblem: nil).map(\.text) == ["lines are written again"])
    }
}

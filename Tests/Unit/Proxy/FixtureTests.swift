// FixtureTests: runs every case of Fixtures/ through a data plane: whole, byte by byte, and for some split at every
// offset. A failure shows the file, the line, and the actual and expected bytes.

import Testing

@testable import Proxy

@Suite("Fixtures") struct FixtureTests {
    static let cases: [FixtureCase] = FixtureScript.files.flatMap { (try? FixtureScript.cases(of: $0)) ?? [] }

    private func run(_ item: FixtureCase, _ division: FixtureDivision) {
        do {
            try FixtureRunner(item, division).run()
        } catch {
            Issue.record("\(error)")
        }
    }

    @Test("fixtures pass when read in one piece", arguments: cases) func whole(_ item: FixtureCase) {
        run(item, .whole)
    }

    @Test("fixtures pass when read byte by byte", arguments: cases) func singleBytes(_ item: FixtureCase) {
        run(item, .singleBytes)
    }

    @Test("fixtures pass when split at any position", arguments: cases.filter(\.isDivided)) func divided(
        _ item: FixtureCase
    ) throws {
        guard case .clientSends(let bytes) = try #require(item.steps.first) else {
            Issue.record("\(item): begins with what the client sends, or can't be divided")
            return
        }
        for position in 1..<bytes.count { run(item, .at(position)) }
    }

    @Test("all fixtures are loaded, and titles are unique within a file") func complete() throws {
        for file in FixtureScript.files {
            let cases = try FixtureScript.cases(of: file)
            #expect(!cases.isEmpty && Set(cases.map(\.title)).count == cases.count, "\(file)")
        }
        #expect(Self.cases.count >= 150)
        #expect(Self.cases.count { $0.isDivided } >= 5)
    }
}

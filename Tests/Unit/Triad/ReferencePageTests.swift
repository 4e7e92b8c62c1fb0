// ReferencePageTests: the committed pages of cluster/docs/reference are what the binary generates.

import Testing

@testable import CommonTestSupport
@testable import Triad

@Suite struct ReferencePageTests {
    @Test(arguments: ReferencePage.allCases.map(\.rawValue)) func isUpToDate(name: String) throws {
        let path = "cluster/docs/reference/\(name)"
        let isCurrent = try Project.text(path) == ReferencePage(rawValue: name)?.text
        #expect(isCurrent, "\(path) is out of date; regenerate it: swift run triad manual \(name) > \(path)")
    }
}

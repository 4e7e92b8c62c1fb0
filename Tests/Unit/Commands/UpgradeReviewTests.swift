// UpgradeReviewTests: which restarts change what a cluster's file means.

import Testing

@testable import NodeCommands

@Suite struct UpgradeReviewTests {
    @Test(arguments: [
        ("0.2.1964", "0.2.2000", true), ("0.2.999", "0.2.2000", true), ("0.2.1964", "0.2.0", true),
        ("0.2.2000", "0.2.2000", false), ("0.2.2000", "0.2.2100", false), ("0.2.0", "0.2.0", false),
    ])
    func onlyAnUpgradeFromTheFormerDefaultsIsReviewed(running: String, installed: String, isReviewed: Bool) {
        #expect(UpgradeReview.isUpgrade(from: running, to: installed) == isReviewed)
    }
}

// UpgradeReviewTests: which restarts change what a cluster's file means.

import Testing

@testable import NodeCommands
@testable import NodeStatus

@Suite struct UpgradeReviewTests {
    @Test(arguments: [
        ("0.2.2059", "0.2.2070", true), ("0.2.999", "0.2.2070", true), ("0.2.2059", "0.2.0", true),
        ("0.2.2070", "0.2.2070", false), ("0.2.2070", "0.2.2100", false), ("0.2.0", "0.2.0", false),
    ])
    func onlyAnUpgradeFromTheFormerDefaultsIsReviewed(running: String, installed: String, isReviewed: Bool) {
        #expect(UpgradeReview.isUpgrade(from: running, to: installed) == isReviewed)
    }

    @Test(
        arguments: [
            (["HTTP 404, expected 200-399"], true), (["connection refused", "HTTP 404, expected 200"], true),
            (["gRPC: status 14"], true), (["HTTP 404, expected 200", ""], false), (["HTTP 500, expected 200"], false),
            (["HTTP 503, expected 200"], false), ([], false),
        ] as [([String], Bool)])
    func onlyABackendThatFailsOpenOnANewRefusalNeedsConsent(reasons: [String], needsConsent: Bool) {
        var backend = StatusReport.Backend(
            name: "shop",
            servers: reasons.map {
                StatusReport.Server(
                    id: "a", address: "10.0.0.21:80", health: $0.isEmpty ? "up" : "down", admin: "ready", weight: 1,
                    reason: $0, sinceSeconds: 0, views: [])
            })
        #expect(UpgradeReview.outage(of: backend) == nil, "without `adaptive`, it is down already")
        backend.isAdaptive = true
        #expect((UpgradeReview.outage(of: backend) != nil) == needsConsent)
    }
}

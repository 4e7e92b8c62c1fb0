// SiteSimulationTests: compares simulated sites with and without `adaptive`, on the same requests, and checks invariants.

import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite struct SiteSimulationTests {
    private static func results(_ site: Site, seed: UInt64 = 1) -> (on: SiteResult, off: SiteResult) {
        (SiteResult(site, seed: seed, isAdaptive: true), SiteResult(site, seed: seed, isAdaptive: false))
    }

    /// Two servers with threads to spare, and no writes.
    private static func pair(rate: Double, seconds: Double, _ change: (inout Site) -> Void) -> Site {
        var site = Site()
        site.servers = Array(repeating: Site.Server(threads: 100), count: 2)
        site.workers = 2
        site.paths = .few
        site.posts = 0
        site.rate = rate
        site.warmUp = 8
        site.seconds = seconds
        change(&site)
        return site
    }

    // MARK: random sites

    @Test func healthySitesAreNotHarmed() {
        let seeds = Seeds.requested ?? Array(1...8)
        var harmed: [String] = []
        var coldAndNamed = 0
        for seed in seeds {
            let (on, off) = Self.results(Site(seed: seed), seed: seed)
            let harms = on.harms(against: off)
            if !harms.isEmpty { harmed.append("seed \(seed): \(harms)") }
            if harms.isEmpty, on.alarms.contains(where: { $0.truth == .coldCache }) { coldAndNamed += 1 }
        }
        print(
            "\(harmed.count) of \(seeds.count) healthy sites were harmed; \(coldAndNamed) more had a cold cache named as slow"
        )
        // Chance alone harms a site now and then, so a small sample of fresh seeds gets a margin.
        let margin = Seeds.requested != nil && 2..<500 ~= seeds.count ? 5 : 0
        #expect(harmed.count <= seeds.count * 3 / 100 + margin, "\(harmed)")
    }

    @Test func faultySitesFareBetter() {
        let faults = Site.Fault.allCases.filter { $0 != .overload }
        let seeds = Seeds.requested ?? Array(1...UInt64(faults.count))
        var worse: [String] = []
        var failures = (on: 0, off: 0)
        for seed in seeds {
            let fault = faults[Int(seed % UInt64(faults.count))]
            let (on, off) = Self.results(Site(seed: seed).having(fault), seed: seed)
            if on.harms(against: off).contains(.failures) { worse.append("seed \(seed): \(fault)") }
            failures.on += on.failed
            failures.off += off.failed
        }
        print("\(failures.on) requests failed on faulty sites, against \(failures.off) without adaptive")
        let margin = Seeds.requested != nil && seeds.count > 1 ? 3 : 0
        #expect(worse.count <= seeds.count * 3 / 100 + margin, "\(worse)")
        #expect(failures.on < failures.off || seeds.count < faults.count)
    }

    @Test func invariantsHoldOnTroubledSites() {
        for seed in Seeds.requested ?? Array(1...40) {
            _ = SiteResult(Site(troubledBy: seed), seed: seed, isAdaptive: seed % 4 != 0)
        }
    }

    // MARK: faults that clients shouldn't notice

    @Test(arguments: [Site.Fault.errors, .someErrors, .lateErrors, .frozen, .failedChecks])
    func aFaultFailsHardlyAnyRequest(fault: Site.Fault) {
        var site = Site()
        site.workers = 2
        site.patience = 5
        site.seconds = 10
        site.fault = fault
        let result = SiteResult(site, seed: 1, isAdaptive: true)
        #expect(result.failed <= 5)
        #expect(Set(result.alarms.map(\.server)) == (fault == .failedChecks ? [] : [0]))
    }

    @Test(arguments: [Site.Fault.errors, .lateErrors]) func failedCallsAreAvoided(fault: Site.Fault) {
        let site = Self.pair(rate: 20, seconds: 30) {
            $0.isGRPC = true
            $0.streamsPages = true
            $0.fault = fault
        }
        let (on, off) = Self.results(site)
        #expect(on.failed * 5 < off.failed && on.alarms.map(\.cause).contains(.errors))
    }

    @Test(arguments: [Site.Fault.slowPages, .slowBodies]) func slowPagesAmongFastFilesAreShiftedAndNamed(
        fault: Site.Fault
    ) {
        let site = Self.pair(rate: 25, seconds: 40) {
            $0.files = 0.7
            $0.page = 0.14
            $0.fault = fault
        }
        let (on, off) = Self.results(site)
        #expect(on.slowPages * 2 < off.slowPages)
        #expect(on.alarms.map(\.server) == [0] && on.alarms.first?.cause == .slow)
    }

    @Test func aServerThatWasSlowFromTheStartIsNamed() {
        let site = Self.pair(rate: 5, seconds: 40) { $0.servers[1].slowdown = 20 }
        #expect(SiteResult(site, seed: 1, isAdaptive: true).alarms.map(\.server) == [1])
    }

    @Test func aRestartedServerGetsFewRequestsWhileItIsSlow() {
        var site = Site()
        site.fault = .coldStart
        let result = SiteResult(site, seed: 1, isAdaptive: true)
        #expect(result.failed == 0 && result.p99 < 0.3)
    }

    @Test func anOverloadedSiteServesItsCapacity() {
        let site = Self.pair(rate: 50, seconds: 20) {
            $0.servers = Array(repeating: Site.Server(threads: 2), count: 2)
            $0.isLimited = true
            $0.page = 0.16
            $0.patience = 1
            $0.fault = .overload
        }
        let result = SiteResult(site, seed: 1, isAdaptive: true)
        #expect(result.requests - result.failed >= 450, "of a capacity of 500")
    }

    // MARK: situations in which acting does harm

    @Test(arguments: [Site.Fault.notFound, .pagesRedirect], [0.0, 8])
    func aServerThatRefusesQuicklyGainsNoTraffic(fault: Site.Fault, warmUp: Double) {
        let site = Self.pair(rate: 30, seconds: 30) {
            $0.files = 0.5
            $0.page = 0.5
            $0.warmUp = warmUp
            $0.fault = fault
        }
        let (on, off) = Self.results(site)
        #expect(on.failed <= off.failed + 10 && on.alarms.isEmpty)
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func avoidingAServerOverloadsNoOther(seed: UInt64) {
        let site = Self.pair(rate: 6, seconds: 90) {
            $0.servers = Array(repeating: Site.Server(threads: 2), count: 2)
            $0.page = 0.55
            $0.patience = 4
            $0.fault = .someErrors
        }
        let (on, off) = Self.results(site, seed: seed)
        #expect(on.failed <= off.failed)
    }

    @Test func avoidingAServerSendsNobodyToAWorseOne() {
        let site = Self.pair(rate: 20, seconds: 60) {
            $0.fault = .someErrors
            $0.secondFault = .notFound
        }
        let (on, off) = Self.results(site)
        #expect(on.failed * 100 <= off.failed * 105)
    }

    @Test func aReportEndsNoSession() {
        let site = Self.pair(rate: 9, seconds: 20) {
            $0.servers = Array(repeating: Site.Server(threads: 1), count: 2)
            $0.users = 20
            $0.extras = [(0, .report, 7)]
        }
        let result = SiteResult(site, seed: 1, isAdaptive: true)
        #expect(result.lostSessions == 0 && result.repeated == 0)
    }

    @Test func longWorkRunsOnce() {
        let exports = Self.pair(rate: 5, seconds: 20) {
            $0.servers = Array(repeating: Site.Server(threads: 2), count: 2)
            $0.extras = [(0, .report, 10), (0.2, .report, 10), (0.4, .report, 40)]
        }
        let timeouts = Self.pair(rate: 15, seconds: 15) { $0.trouble = Site.Trouble(time: 0..<12, timesOut: true) }
        for site in [exports, timeouts] { #expect(SiteResult(site, seed: 1, isAdaptive: true).repeated == 0) }
    }

    @Test func aBurstFailsNoPatientClient() {
        let site = Self.pair(rate: 14, seconds: 20) {
            $0.servers = Array(repeating: Site.Server(threads: 2), count: 2)
            $0.isLimited = true
            $0.page = 0.2
            $0.impatient = 0.05
            $0.extras = Array(repeating: (0, .page, 0.2), count: 60)
        }
        #expect(SiteResult(site, seed: 1, isAdaptive: true).failed == 0)
    }

    @Test func oneUsersBrokenPageAndAnOlderServerRaiseNoAlarm() {
        let site = Self.pair(rate: 20, seconds: 40) {
            $0.servers[0].slowdown = 1.7
            $0.files = 0.7
            $0.page = 0.035
            $0.users = 8
            $0.extras = (0..<40).map { (Double($0), .brokenPage, 0.02) }
        }
        #expect(SiteResult(site, seed: 1, isAdaptive: true).alarms.isEmpty)
    }

    @Test func clientsOfFrozenServersGet503AtOnceAfterTheServerTimeout() {
        let site = Self.pair(rate: 5, seconds: 60) {
            $0.patience = 4
            $0.fault = .allFrozen
            $0.serverTimeout = 3
        }
        let (on, off) = Self.results(site)
        #expect(on.slowPages <= off.slowPages + 40, "of \(on.pages)")
    }
}

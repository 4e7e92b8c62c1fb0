// SiteResult: what a site's clients got, and in which ways that is worse than without `adaptive`.
// A broken invariant fails the test that runs the site.

import Testing

@testable import Proxy

struct SiteResult {
    enum Harm: CaseIterable {
        case failures, latency, repeatedWork, lostSessions, falseAlarm
    }

    /// The requests of patient clients, without those that fail on every server.
    let requests: Int
    let failed: Int
    /// Without reports and long polls.
    let p99: Double
    /// The pages, and those of them that took over two seconds.
    let pages: Int
    let slowPages: Int
    /// The requests on which two servers have each worked for a second or more.
    let repeated: Int
    let lostSessions: Int
    let alarms: Set<SiteRun.Alarm>

    init(_ site: Site, seed: UInt64, isAdaptive: Bool) {
        let run = SiteRun(site, site.requests(seed: seed), isAdaptive: isAdaptive)
        let violations = run.invariants.violations
        #expect(violations.isEmpty, "seed \(seed), adaptive \(isAdaptive)")
        let counted = run.exchanges.filter {
            $0.request.time >= 0 && $0.request.status < 500 && $0.request.patience > 0.5
        }
        let times = counted.filter { [.page, .file].contains($0.request.kind) }.map(\.took).sorted()
        requests = counted.count
        failed = counted.count { $0.status != $0.request.status }
        p99 = times.isEmpty ? 0 : times[times.count * 99 / 100]
        pages = counted.count { $0.request.kind == .page }
        slowPages = counted.count { $0.request.kind == .page && $0.took > 2 }
        repeated = run.exchanges.count { $0.attempts.count { $0.work >= 1 } > 1 }
        lostSessions = run.exchanges.count(where: \.hasLostSession)
        alarms = run.alarms
    }

    /// The margins leave room for chance: any other order of the turns changes the results a little.
    func harms(against off: SiteResult) -> [Harm] {
        Harm.allCases.filter { harm in
            switch harm {
            case .failures: Double(failed) > 2 + 1.1 * Double(off.failed) + 0.002 * Double(requests)
            case .latency: p99 > 1.5 * off.p99 + 0.05
            case .repeatedWork: repeated > 0
            case .lostSessions: lostSessions > off.lostSessions
            case .falseAlarm: alarms.contains { $0.truth == nil }
            }
        }
    }
}

// NotificationsTests: the notify command's input, tested with real scripts. A failing, hanging or missing command
// blocks nothing.

import Foundation
import Glibc
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeSupport

@Suite struct NotificationsTests {
    private let scratch = Scratch()
    private let bench: ComponentBench

    init() throws {
        bench = try ComponentBench(SimulatedCluster.text(SimulatedCluster.site + "notify: {command: ['/bin/true']}"))
        bench.component = Notifications(ThreadRunner())
    }

    private var metrics: EventCommandMetrics { bench.status.commands }

    private func script(_ name: String, _ text: String) -> String {
        scratch.program(name, "#!/bin/sh\n" + text)
    }

    /// Records an event while this command is configured.
    private func submit(_ command: [String], timeoutMs: Int = 600_000, text: String = "n1 has the VIP") {
        bench.view.configuration.notify[0].command = command
        bench.view.configuration.notify[0].timeout = .milliseconds(timeoutMs)
        if let event = bench.view.log.add(.vipAcquired, text, about: .vip) { bench.step(.recorded(event), .tick) }
    }

    private func wait(forRuns count: UInt64) throws {
        let isMet = eventually {
            bench.step(.tick)
            return metrics.done + metrics.failed + metrics.killed == count
        }
        try #require(isMet)
    }

    private func nextWarning() -> String? { bench.step(.secondElapsed).logged.first }

    @Test func isToldTheEvent() throws {
        let out = scratch.file("out")
        let path = script("on-event", "echo \"$1|$TRIAD_EVENT|$TRIAD_TEXT\" >\(out); cat >>\(out)\n")
        submit([path, "two words"], text: "b; $(c)")
        try wait(forRuns: 1)
        let text = String(decoding: scratch.bytes("out"), as: UTF8.self)
        #expect(text.hasPrefix("two words|vip-acquired|b; $(c)\n{\"event\":\"vip-acquired\"") && text.hasSuffix("}\n"))
        #expect(metrics.done == 1 && nextWarning() == nil)
    }

    @Test func oneAfterTheOtherInOrder() throws {
        let path = script("on-event", "echo \"$TRIAD_TEXT\" >>\(scratch.file("order"))\n")
        for number in 1...20 { submit([path], text: "\(number)") }
        try wait(forRuns: 20)
        #expect(metrics.done == 20)
        let lines = String(decoding: scratch.bytes("order"), as: UTF8.self).split(separator: "\n")
        #expect(lines.compactMap { Int($0) } == Array(1...20))
    }

    @Test func failuresAreCountedAndSaid() throws {
        submit([script("fails", "exit 3\n")])
        try wait(forRuns: 1)
        #expect(nextWarning()?.hasSuffix("fails exited with 3") == true)
        submit([scratch.file("absent")])
        try wait(forRuns: 2)
        #expect(nextWarning()?.contains("is it there, and executable?") == true)
        submit([script("incomplete", "no-such-program\n")])
        try wait(forRuns: 3)
        #expect(nextWarning()?.contains("no-such-program") == true)
        submit([script("dies", "kill -9 $$\n")])
        try wait(forRuns: 4)
        #expect(nextWarning()?.contains("ended by signal 9") == true)
        #expect(metrics.failed == 4)
        #expect(nextWarning() == nil)
    }

    @Test func oneThatHangsIsKilledWithAllItStarted() throws {
        let path = script(
            "hangs", "trap '' TERM INT HUP\nsleep 1000 &\necho $! >\(scratch.file("child"))\nwait\nsleep 1000\n")
        var (child, killed) = (Int32(0), UInt64(0))
        // A busy machine may need more than a second to begin.
        for timeoutMs in [1000, 4000, 16_000] where child <= 1 {
            submit([path], timeoutMs: timeoutMs)
            submit([script("after", "exit 0\n")])
            try wait(forRuns: 2 * (killed + 1))
            killed += 1
            #expect(metrics.killed == killed)
            #expect(metrics.done == killed, "the next event's command ran")
            child = Int32(String(decoding: scratch.bytes("child"), as: UTF8.self).trimmed) ?? 0
        }
        try #require(child > 1)
        #expect(eventually { !isAlive(child) })
    }

    /// The command's output must not flood the log or block on a full pipe.
    @Test func oneThatFloodsIsHeldUpByNothingAndHoldsNobodyUp() throws {
        submit([script("floods", "head -c 5000000 /dev/zero | tr '\\0' x >&2\nyes | head -c 5000000\n")])
        submit([script("endless", "yes >&2\n")], timeoutMs: 300)
        submit([script("tells", "echo first >&2; echo 'no such \tmachine' >&2; exit 4\n")])
        try wait(forRuns: 3)
        #expect(metrics == EventCommandMetrics(done: 1, failed: 1, killed: 1, dropped: 0))
        #expect(nextWarning()?.hasSuffix("tells exited with 4: no such ?machine") == true)
    }

    /// Whether the process exists and isn't a zombie.
    private func isAlive(_ process: Int32) -> Bool {
        guard let stat = FileManager.default.contents(atPath: "/proc/\(process)/stat") else { return false }
        return !String(decoding: stat, as: UTF8.self).contains(") Z ")
    }

    @Test func aFullQueueDropsAndCounts() throws {
        let gate = scratch.file("gate")
        let path = script("waits", "while ! [ -e \(gate) ]; do sleep 0.05; done\n")
        submit([path], timeoutMs: 60_000)
        // One runs, and `queueMax` wait.
        for _ in 0..<(Notifications.queueMax + 10) { submit(["/bin/true"]) }
        #expect(metrics.dropped == 10)
        scratch.write("gate", "")
        try wait(forRuns: UInt64(Notifications.queueMax + 1))
        #expect(metrics.done + metrics.dropped == UInt64(Notifications.queueMax + 11))
    }

    private func event(_ kind: EventKind, _ subject: EventSubject?) -> StatusEvent {
        StatusEvent(atMs: System.wallMilliseconds(), node: "n1", kind: kind.rawValue, text: "", about: subject)
    }

    @Test func aFailedCommandIsRetriedUntilItSucceedsOrIsSuperseded() throws {
        let path = script("refused", "echo x >>\(scratch.file("runs"))\n[ $(wc -l <\(scratch.file("runs"))) -ge 3 ]\n")
        bench.view.configuration.notify[0].retry = .milliseconds(10)
        submit([path])
        for count: UInt64 in 1...2 {
            try wait(forRuns: count)
            bench.run(for: .seconds(1))
        }
        try wait(forRuns: 3)
        #expect(metrics.done == 1 && metrics.failed == 2)
        // A former owner must not act as the owner.
        submit(["/bin/false"])
        try wait(forRuns: 4)
        bench.step(.recordedLate(event(.vipReleased, .vip)))
        bench.run(for: .seconds(2))
        bench.component.shutDown(.stop, bench.view)
        #expect(metrics.failed == 3)
    }

    @Test func aCommandThatFailsAfterItsEventIsSupersededIsNotRepeated() throws {
        bench.view.configuration.notify[0].retry = .milliseconds(10)
        bench.view.configuration.notify[0].events = [.vipAcquired, .nodeUp]
        submit(["/bin/false"])
        // Without a tick, the first command counts as running, and the second stays in the queue.
        bench.step(.recorded(event(.nodeUp, .node("n2"))))
        bench.step(.recorded(event(.vipReleased, .vip)), .recorded(event(.nodeDown, .node("n2"))))
        try wait(forRuns: 2)
        bench.run(for: .seconds(2))
        bench.component.shutDown(.stop, bench.view)
        #expect(metrics.failed == 2)
    }

    @Test func laterEventsSupersedeThoseOnTheSameSubject() {
        let first = ServerID(backend: "db", server: "a")
        let second = ServerID(backend: "db", server: "b")
        let selected = event(.serverSelected, .server(first))
        #expect(event(.serverSelected, .server(second)).supersedes(selected))
        #expect(event(.serverSelected, .backend("db")).supersedes(selected))
        #expect(!event(.serverSelected, .backend("api")).supersedes(selected))
        #expect(!event(.serverUp, .server(first)).supersedes(selected))
        let up = event(.serverUp, .server(first))
        #expect(event(.evacuation, .server(first)).supersedes(up))
        #expect(!event(.serverDown, .server(second)).supersedes(up))
        #expect(!event(.vipMoved, .vip).supersedes(event(.vipAcquired, .vip)))
        #expect(event(.problemOver, .problem("a")).supersedes(event(.problem, .problem("a"))))
        #expect(!event(.admin, .setting(.weight, of: first)).supersedes(event(.admin, .setting(.state, of: first))))
        #expect(!event(.admin, nil).supersedes(event(.admin, nil)))
    }

    @Test func theCoresEventsHaveSubjects() throws {
        let cluster = try SimulatedCluster.settled()
        let events = try #require(cluster.owner).view.log.events
        for kind: EventKind in [.vipAcquired, .leaderElected, .nodeUp, .serverUp] {
            #expect(events.last { $0.kind == kind.rawValue }?.subject != nil, "\(kind)")
        }
        var core = try #require(cluster.owner).view.core
        core.describe(SelectedServer(name: "a", address: "10.0.0.1:1", isOpen: true), of: "db")
        var subject: EventSubject?
        while let effect = core.nextEffect() { if case .log(let note) = effect { subject = note.subject } }
        #expect(subject == .server(ServerID(backend: "db", server: "a")))
    }

    @Test func aJobDescribesItsEventInTheEnvironment() throws {
        let notify = "notify: { command: [\"/bin/x\", \"\"], events: [\"server-down\"] }"
        let configuration = try Example.full.with(top: notify).load()
        let section = try #require(configuration.notify.first)
        let event = StatusEvent(
            atMs: 0, node: "n1", kind: "server-down", text: "api/api_1 is down: \"x\"",
            about: .server(ServerID(backend: "api", server: "api_1")))
        let job = EventJob(event, section: section, configuration: configuration, role: "leader")
        #expect(job.command == ["/bin/x", ""])
        #expect(job.timeoutMs == 10_000)
        for variable in [
            "TRIAD_EVENT=server-down", "TRIAD_SERVER=api/api_1", "TRIAD_NODE=n1", "TRIAD_CLUSTER=web",
            "TRIAD_ROLE=leader",
            "TRIAD_VIPS=10.0.0.100/32", "TRIAD_TIME=1970-01-01T00:00:00.000Z", "TRIAD_TEXT=api/api_1 is down: \"x\"",
        ] { #expect(job.environment.contains(variable), "\(variable)") }
        let parsed = JSON5.parse(job.input)
        #expect(parsed.problems.isEmpty)
        #expect(String(decoding: job.input, as: UTF8.self).contains("\"server\":\"api/api_1\""))
    }
}

@Suite("ConfigurationNotify")
struct ConfigurationNotifyTests {
    @Test func defaults() throws {
        let section = try #require(
            try Example.least.with(top: "notify: { command: [\"/bin/true\"] }").load().notify.first)
        #expect(section.events.map(\.rawValue).contains("vip-acquired"))
        #expect(section.timeout == .seconds(10) && section.retry == nil)
    }

    @Test func nodesNoticeThatItDiffers() throws {
        let one = try Example.least.with(top: "notify: { command: [\"/bin/true\"] }").load()
        let other = try Example.least.with(top: "notify: { command: [\"/bin/true\"], timeout: \"1s\" }").load()
        #expect(one.digest != other.digest)
        #expect(one.sectionsDiffering(from: other.sectionDigests) == [.notify])
        #expect(one.changes(to: other) == "changed notify")
    }
}

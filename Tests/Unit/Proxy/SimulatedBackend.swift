// SimulatedBackend: round robin over rated servers on a simulated clock, with requests at random times.

@testable import Proxy

struct SimulatedBackend {
    enum Response {
        case after(ms: UInt64)
        case error
        case never
    }

    private struct Report {
        let server: Int
        let outcome: AttemptOutcome
        let sentMs: UInt64
    }

    private var ratings: [ServerRating]
    private var baseline = BackendBaseline()
    private var reports: [UInt64: [Report]] = [:]
    private var random: UInt64
    private var turn = 0
    private(set) var nowMs: UInt64 = 100_000
    /// Of the last run: each server's requests, and the turns that servers lost.
    private(set) var requests: [Int] = []
    private(set) var skipped = 0

    init(servers: Int, seed: UInt64) {
        ratings = Array(repeating: ServerRating(), count: servers)
        random = StableHash.mix(seed)
    }

    var causes: [Avoidance?] { ratings.map { $0.restriction.cause(nowMs: nowMs) } }

    func restriction(of server: Int) -> Restriction { ratings[server].restriction }

    /// Drops the responses that a server still owes.
    mutating func freeze(_ server: Int) {
        reports = reports.mapValues { due in
            due.filter { if case .succeeded = $0.outcome { $0.server != server } else { true } }
        }
    }

    /// - Parameter respond: gets the server and a random number below 100. nil stands for a response in 10 to 30ms.
    mutating func run(seconds: Int, rate: UInt64 = 100, _ respond: (Int, UInt64) -> Response? = { _, _ in nil }) {
        requests = ratings.map { _ in 0 }
        skipped = 0
        for _ in 0..<seconds * 1_000 {
            nowMs += 1
            for report in reports.removeValue(forKey: nowMs) ?? [] {
                ratings[report.server].record(report.outcome, sentMs: report.sentMs, nowMs: nowMs, &baseline)
            }
            guard draw(below: 1_000) < rate else { continue }
            let server = choose()
            requests[server] += 1
            send(to: server, respond(server, draw(below: 100)) ?? .after(ms: 10 + draw(below: 20)))
        }
    }

    private mutating func draw(below bound: UInt64) -> UInt64 {
        random &+= StableHash.step
        return StableHash.mix(random) % bound
    }

    private mutating func choose() -> Int {
        for _ in 0...ratings.count {
            turn = (turn + 1) % ratings.count
            if ratings[turn].restriction.admits(.init(mayProbeErrors: true, mayProbeSilence: true), nowMs: nowMs) {
                ratings[turn].beginProbe(isRepeatable: true, nowMs: nowMs)
                break
            }
            skipped += 1
        }
        return turn
    }

    private mutating func send(to server: Int, _ response: Response) {
        func report(_ outcome: AttemptOutcome, after ms: UInt64) {
            reports[nowMs + ms, default: []].append(Report(server: server, outcome: outcome, sentMs: nowMs))
        }
        let stallMs = BackendBaseline.stallMs(medianMs: baseline.medianMs)
        switch response {
        case .error: report(.failed(client: 0), after: 1)
        case .after(let ms):
            if ms > stallMs { report(.stalled, after: stallMs) }
            report(.succeeded(tookMs: ms), after: ms)
        case .never: report(.stalled, after: stallMs)
        }
    }
}

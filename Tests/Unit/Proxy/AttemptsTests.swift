// AttemptsTests: the step that follows each kind of failed attempt, without sockets.

import Testing

@testable import Proxy

@Suite struct AttemptsTests {
    private var attempts = Attempts()
    private var budget = RetryBudget(nowMs: 1_000)
    private var policy = Attempts.Policy(retriesMax: 2, queueMs: 5_000)

    private static let retry = Attempts.Step.otherServer(isFree: false)
    private static let end = Attempts.Step.giveUp(isOverBudget: false)
    private static let refused = Attempts.Failure.notConnected(hasTimedOut: false)

    private mutating func fail(_ failure: Attempts.Failure, nowMs: UInt64 = 1_000) -> Attempts.Step {
        attempts.next(after: failure, on: Int32(attempts.tried.count), policy, &budget, nowMs: nowMs)
    }

    private mutating func round(nowMs: UInt64 = 1_000) -> Attempts.Round { attempts.nextRound(policy, nowMs: nowMs) }

    private mutating func mayMove(hasResponse: Bool = false) -> Bool {
        attempts.mayMove(hasResponse: hasResponse, policy, &budget, nowMs: 1_000)
    }

    @Test mutating func eachFailureHasItsStep() {
        let table: [(Attempts.Failure, Attempts.Step)] = [
            (Self.refused, Self.retry),
            (.notConnected(hasTimedOut: true), Self.retry),
            (.staleConnection(isRepeatable: true), .sameServer),
            (.staleConnection(isRepeatable: false), Self.end),
            (.closed(isRepeatable: true), Self.retry),
            (.closed(isRepeatable: false), Self.end),
            (.moved, Self.retry),
        ]
        for (failure, expected) in table {
            attempts = Attempts()
            let step = fail(failure)
            #expect(step == expected, "\(failure)")
            #expect(attempts.tried.contains(0) == (expected != .sameServer))
        }
    }

    @Test mutating func retriesEndAtTheirLimitOrWithTheBudget() {
        let steps = (0..<3).map { _ in fail(Self.refused) }
        #expect(steps == [Self.retry, Self.retry, Self.end] && attempts.retries == 2)
        attempts = Attempts()
        while budget.spend(nowMs: 1_000) {}
        let isAllowed = mayMove()
        let step = fail(Self.refused)
        #expect(!isAllowed && step == .giveUp(isOverBudget: true))
    }

    @Test mutating func staleConnectionsAreFreeEightTimes() {
        let steps = (0..<9).map { _ in fail(.staleConnection(isRepeatable: true)) }
        #expect(steps == Array(repeating: .sameServer, count: 8) + [Self.retry])
    }

    @Test mutating func aRequestMovesOnceAndAnErrorResponseLeavesTheReserve() {
        while mayMove(hasResponse: true) { _ = budget.spend(nowMs: 1_000) }
        let mayMoveFirst = mayMove()
        let step = fail(.moved)
        let mayMoveAgain = mayMove()
        #expect(mayMoveFirst && step == Self.retry && !mayMoveAgain)
    }

    @Test mutating func onlyATimeoutEarnsTheSameServersAnotherRound() {
        _ = fail(Self.refused)
        let afterRefusal = round()
        _ = fail(.notConnected(hasTimedOut: true))
        let afterTimeout = round()
        #expect(afterRefusal == .over && afterTimeout == .again && attempts.tried.isEmpty && attempts.hasTimedOut)
        _ = fail(.closed(isRepeatable: true))
        #expect(!attempts.hasTimedOut && attempts.hasReachedServer)
    }

    @Test mutating func aBackendThatWaitsPausesBetweenFreeRounds() {
        policy.waitsForServers = true
        _ = fail(.notConnected(hasTimedOut: true))
        let afterTimeout = round()
        let step = fail(Self.refused)
        let rounds = [round(), round(nowMs: 1_199), round(nowMs: 1_200)]
        #expect(afterTimeout == .again && step == .otherServer(isFree: true) && rounds == [.later, .later, .again])
        let late = fail(Self.refused, nowMs: 6_000)
        #expect(late == Self.retry)
    }

    @Test mutating func theWaitsForASingleServerShareOneTimeout() {
        policy.isSingle = true
        let steps = [UInt64(1_000), 5_999, 6_000].map { fail(Self.refused, nowMs: $0) }
        let isAllowed = mayMove()
        #expect(steps == [.wait, .wait, Self.retry] && !isAllowed)
    }
}

// RequestTableTests: a line of `triad requests` explains attempts and delays, and has no control characters.

import Testing

@testable import NodeCommands
@testable import NodeSupport

@Suite struct RequestTableTests {
    private func line(_ fields: String) -> String {
        var table = RequestTable(top: nil)
        return table.lines([JSONValue(JSON5.parse(Array("{\(fields)}".utf8)).value)], nowMs: 0)[1]
    }

    @Test func eachAttemptIsShown() {
        let attempts = "attempts: [{server: 'a', ms: 7, cause: 'server-closed'}, {server: 'b', ms: 3, cause: null}]"
        let text = line("server: 'b', ms: {response: 3, total: 10}, \(attempts)")
        #expect(text.hasSuffix("  a closed the connection before it responded (7ms); b responded in 3ms"))
    }

    @Test func longPhasesAreNamed() {
        let text = line("server: 'a', ms: {queue: 400, connect: 1, response: 9, total: 2410}")
        #expect(text.hasSuffix("2.4s  -   a responded in 9ms; queue 400ms; transfer 2s"))
    }

    @Test func theDecidingRuleIsNamed() {
        #expect(line("frontend: 'web', rule: 2, causeText: 'denied'").hasSuffix("denied; rule 2 of frontend web"))
        #expect(line("backend: 'wiki', backendRule: 1, server: null").hasSuffix("rule 1 of backend wiki"))
        #expect(line("backend: 'sso', backendRule: 1, cause: 'auth-denied'").hasSuffix("rule 1 of the site's backend"))
    }

    @Test func aWaitingRequestShowsItsIDAndItsServer() {
        let text = line("waiting: true, requestId: 'abc', ms: {total: 7000}, attempts: [{server: 'a', cause: null}]")
        #expect(text.hasSuffix("waiting  7s    abc  a hasn't responded yet"))
    }

    @Test func clientsCannotSteerTheTerminal() {
        #expect(line(#"method: 'GET', host: '\u001b[2J', target: '/\n\u0000\u009b\u202e'"#).contains("GET ?[2J/????"))
    }
}

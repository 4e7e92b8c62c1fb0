// ReadmissionTests: no rollback, `--at-once` or old copy of a file removes nodes or readmits clients without consent.

import Foundation
import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon

@Suite struct ReadmissionTests {
    private static let guards = "{path: '/admin', answer: 403}, {path: '/staff', users: 'staff'}"
    private let cluster: SimulatedCluster

    init() throws {
        let files = [
            "staff": Self.users("ann", "bob"), "few": Self.users("ann"), "busy.html": "busy",
            "changed": Self.users("ann") + "bob:{PLAIN}changed\n",
        ]
        cluster = try SimulatedCluster(Self.text(), files: files)
        try cluster.settle()
    }

    private static func users(_ names: String...) -> String { names.map { "\($0):{PLAIN}secret\n" }.joined() }

    private static func text(_ rules: String = guards, seconds: Int = 20, nodes: Int = 3) -> String {
        let keys = "rules: [\(rules)], errorPages: {'503': 'busy.html'}, port: 80"
        let sections = SimulatedCluster.site.replacing("port: 80", with: keys) + "timeouts: {server: '\(seconds)s'},"
        return SimulatedCluster.text(nodes: nodes, sections)
    }

    private static func apply(_ text: String = text(), files: [String: String] = [:], _ flags: String...)
        -> AdminRequest
    {
        var fields: [String: Any] = ["text": text, "noCanary": true]
        fields["files"] = files.map { ["path": $0.key, "base64": Data($0.value.utf8).base64EncodedString()] }
        for flag in flags { fields[flag] = true }
        return .change(.apply, fields)
    }

    private func succeed(_ request: AdminRequest) throws {
        let response = try cluster.request(request)
        try #require(response.status == 200, "\(response.bodyText)")
        try cluster.run(for: .milliseconds(50))
    }

    private func expectQuestion(_ request: AdminRequest, _ reason: String) throws {
        let before = try cluster.status().revision
        let response = try cluster.request(request)
        #expect(response.status == 409 && response.bodyText.contains("--yes"), "\(response.bodyText)")
        #expect(response.bodyText.contains(reason), "\(response.bodyText)")
        #expect(try cluster.status().revision == before)
    }

    private func edit(_ name: String, _ text: String, on ids: [String] = ["n1", "n2", "n3"]) throws {
        for id in ids {
            cluster[id].write(name, text)
            try cluster.request(.reload, on: id)
        }
    }

    // MARK: --at-once

    @Test func atOnceAsksBeforeItRemovesNodesOrGuards() throws {
        try expectQuestion(Self.apply(Self.text(nodes: 1), "atOnce"), "n2 and n3 would leave")
        try expectQuestion(Self.apply(Self.text(""), "atOnce"), "past a guard")
        try succeed(Self.apply(Self.text(""), "atOnce", "yes"))
    }

    @Test func atOnceLocksClientsOutAndAddsUsersWithoutAQuestion() throws {
        try succeed(Self.apply(files: ["staff": Self.users("ann", "bob")], "atOnce"))
        try succeed(Self.apply(files: ["staff": Self.users("ann")], "atOnce"))
        try succeed(Self.apply(files: ["staff": Self.users("ann", "eve")], "atOnce"))
        try succeed(Self.apply(files: ["staff": Self.users("ann", "joe")], "atOnce"))
        // The content of an earlier revision, which lets nobody in.
        try succeed(Self.apply(files: ["staff": Self.users("ann")], "atOnce"))
        try succeed(Self.apply(Self.text(Self.guards + ", {path: '/shop', answer: 403}"), "atOnce"))
    }

    // MARK: Rollbacks

    @Test func onlyTheLatestRevisionIsUndoneWithoutAQuestion() throws {
        try succeed(Self.apply(Self.text(Self.guards + ", {path: '/shop', answer: 403}")))
        try succeed(.change(.rollback))
        // This undoes the rollback, and the next one the revision before the latest.
        try succeed(.change(.rollback, ["revision": 2]))
        try succeed(Self.apply(Self.text(Self.guards + ", {path: '/shop', answer: 403}", seconds: 21)))
        try expectQuestion(.change(.rollback, ["revision": 1]), "past a guard")
        try succeed(.change(.rollback))
        try expectQuestion(.change(.rollback), "past a guard")
        try succeed(.change(.rollback, ["yes": true]))
    }

    @Test func aRollbackThatRestoresGuardsNeedsNoConsent() throws {
        try succeed(Self.apply(Self.text(""), "yes"))
        try succeed(Self.apply(Self.text("", seconds: 21)))
        try succeed(.change(.rollback, ["revision": 1]))
    }

    @Test(arguments: [
        (users("ann"), "would bring back the user bob"),
        (users("ann") + "bob:{PLAIN}changed\n", "would restore the former password of the user bob"),
    ])
    func aRollbackAsksBeforeItRestoresUsers(sent: String, reason: String) throws {
        try succeed(Self.apply(files: ["staff": sent], "yes"))
        try succeed(Self.apply(Self.text(seconds: 21)))
        try expectQuestion(.change(.rollback, ["revision": 1]), reason)
        #expect(cluster["n2"].read("staff") == sent)
        try succeed(.change(.rollback, ["revision": 1, "yes": true]))
        #expect(cluster["n2"].read("staff") == Self.users("ann", "bob"))
    }

    @Test(arguments: ["few", "changed"]) func aRollbackAsksBeforeItNamesAListWithOtherLogins(file: String) throws {
        let rules = Self.guards.replacing("'staff'", with: "'\(file)'")
        try succeed(Self.apply(Self.text(rules), "yes"))
        try succeed(Self.apply(Self.text(rules, seconds: 21)))
        try expectQuestion(.change(.rollback, ["revision": 1]), "readmit a deleted user")
        try expectQuestion(Self.apply(Self.text(), "atOnce"), "readmit a deleted user")
    }

    @Test func aRollbackAsksAboutUsersThatOnlyOtherNodesGetBack() throws {
        try succeed(Self.apply(files: ["staff": Self.users("ann")], "yes"))
        try succeed(Self.apply(Self.text(seconds: 21)))
        try edit("staff", "# Reviewed.\n" + Self.users("ann"), on: ["n1"])
        try expectQuestion(.change(.rollback, ["revision": 1]), "restored only on other nodes")
    }

    // MARK: Old copies

    /// The deletion restores the content of an earlier revision.
    @Test(arguments: [["n1", "n2", "n3"], ["n3"]]) func aDeletionInPlaceIsNotOverwritten(on ids: [String]) throws {
        let copy = ["staff": Self.users("ann", "eve")]
        try succeed(Self.apply(files: ["staff": Self.users("ann")], "yes"))
        try succeed(Self.apply(files: copy))
        try edit("staff", Self.users("ann"), on: ids)
        try expectQuestion(Self.apply(files: copy), "n3 outside of a revision")
        try expectQuestion(Self.apply(files: copy, "atOnce"), "n3 outside of a revision")
        try succeed(Self.apply(files: copy, "yes"))
    }

    @Test func theFirstSendingOfAListNeedsConsentOnlyToAddUsers() throws {
        try expectQuestion(Self.apply(files: ["staff": Self.users("ann", "bob", "eve")]), "outside of a revision")
        try succeed(Self.apply(files: ["staff": "ann:{PLAIN}changed\n"], "atOnce"))
    }

    @Test func anotherFileIsProtectedOnceARevisionHasSentIt() throws {
        try succeed(Self.apply(files: ["busy.html": "first"]))
        try succeed(Self.apply(files: ["busy.html": "second"]))
        try edit("busy.html", "edited")
        try expectQuestion(Self.apply(files: ["busy.html": "second"]), "outside of a revision")
        try succeed(Self.apply(Self.text(seconds: 21), files: ["busy.html": "edited"]))
        try succeed(Self.apply(files: ["busy.html": "third"]))
    }
}

// PeerMessageTests: the wire formats of a configuration change.

import Gossip
import Testing

@testable import NodeRollout
@testable import NodeStatus
@testable import StatusTestSupport

@Suite struct PeerMessageTests {
    private static let hash = History.hash([1])
    private static let session = CanarySession(id: .max, text: hash, version: 7)
    private static let proposal = Proposal(text: hash, coordinator: "n1", name: "new.json5", known: [hash])
    private static let pending = PendingChange(
        id: .max, node: "n1", boot: 2, text: hash, base: 3, from: "anna", note: "new shop", atMs: 4, canary: "n2",
        stopReason: "cancelled")

    @Test func requestsSurviveARoundTripAndTruncatedOnesAreRefused() {
        var rollback = Self.proposal
        (rollback.files, rollback.rollbackTarget) = (Self.hash, 7)
        #expect(rollback.rollbackTarget == 7 && Self.proposal.rollbackTarget == nil)
        let requests: [PeerRequest] = [
            .content(Self.hash, .files), .examine(Self.proposal), .examine(rollback),
            .progress, .binary, .restart, .standing, .sample, .fileDigest, .canaryOffer, .canary(.serve(Self.session)),
            .canary(.split(Self.session, to: "n2", ports: [80, 65_535])), .canary(.end(CanarySession(id: 1))), .hour,
        ]
        for request in requests {
            let bytes = request.bytes
            #expect(PeerRequest(bytes) == request)
            #expect(bytes.indices.allSatisfy { PeerRequest(Array(bytes.prefix($0))) == nil }, "\(request)")
        }
        #expect(PeerRequest([200]) == nil)
        // A hash becomes a file name.
        #expect(PeerRequest(PeerRequest.content("../x", .text).bytes) == nil)
        #expect(PeerRequest(PeerRequest.canary(.serve(CanarySession(id: 1, text: "../x"))).bytes) == nil)
    }

    @Test func aRefusalOnlyByOlderNodesAdvisesTheUpgrade() {
        var refusal = Examination()
        refusal.objection = "unknown key"
        func text(_ first: Examination) -> String? {
            Examination.objections(["n1": first, "n2": refusal], older: ["n2"])
        }
        #expect(text(Examination())?.contains("upgrade n2") == true)
        #expect(text(refusal)?.contains("upgrade") == false)
    }

    @Test func responsesSurviveARoundTrip() throws {
        var examination = Examination()
        (examination.objection, examination.awaitsRestart, examination.ownText) = ("no", ["vip"], [1, 2])
        (examination.fileDigest, examination.changedFiles) = (Self.hash, ["a.pem"])
        examination.warnings = [ChangeWarning("kept"), ChangeWarning(editOf: "users", locksOut: true)]
        var counts = TrafficStats.Counts(
            requests: 9, configured: 1, refused: 2, failed: 3, handshakes: 5, failedHandshakes: 4, coldConnections: 6)
        counts.latency.counts[3] = 7
        let stats = TrafficStats(ports: [
            .init(number: 80): counts, .init(address: "::1", number: 443, isTLS: true): counts,
        ])
        let states: [CanaryState] = [.starting, .on, .refused("a"), .unavailable("b"), .interrupted("c")]
        let exchanges: [(PeerRequest, PeerResponse)] = [
            (.content(Self.hash, .text), .content([1, 2])), (.restart, .content([])),
            (.examine(Self.proposal), .examination(examination)), (.binary, .text("1.2")),
            (.fileDigest, .text(Self.hash)), (.hour, .content([1, 2])),
            (.files(["a", "b/c"]), .files(UsedFiles(revision: 3, versions: ["b/c": Self.hash]))),
            (.progress, .progress(Progress(taken: 3, running: Self.hash, problem: "none"))),
            (.standing, .standing(.init(problem: "none", version: "1.2", index: 9))),
            (.canaryOffer, .offer(CanaryOffer(nodes: ["n2"], skipReason: "quiet", stats: stats))),
        ]
        let reports = states.map {
            (PeerRequest.canary(.serve(Self.session)), PeerResponse.canary(.init(state: $0, stats: stats)))
        }
        for (request, response) in exchanges + reports {
            #expect(try PeerResponse(PeerResponse.encode(.success(response), to: request), to: request) == response)
        }
    }

    @Test func aRequestForFilesStaysInTheDirectory() {
        #expect(PeerRequest(PeerRequest.files(["a", "b/c"]).bytes) == .files(["a", "b/c"]))
        for path in ["../a", "/a", ""] { #expect(PeerRequest(PeerRequest.files([path]).bytes) == nil) }
    }

    @Test func refusalsAndMalformedResponsesAreErrors() {
        let problem = PeerRequestError(description: "its binary can't be run")
        #expect(throws: problem) { try PeerResponse(PeerResponse.encode(.failure(problem), to: .binary), to: .binary) }
        for request in [PeerRequest.progress, .standing, .canaryOffer, .canary(.end(Self.session))] {
            #expect(throws: PeerRequestError.self) { try PeerResponse([0], to: request) }
        }
    }

    @Test func theLargestPendingChangeFitsItsLimit() {
        func text(_ count: Int) -> String { String(repeating: "x", count: count) }
        var pending = Self.pending
        #expect(PendingChange(pending.bytes) == pending)
        (pending.node, pending.canary) = (text(Limits.nameBytesMax), text(Limits.nameBytesMax))
        (pending.from, pending.note) = (text(Revision.Limit.fromBytes), text(Revision.Limit.noteBytes))
        (pending.stopReason, pending.base) = (text(PendingChange.reasonBytesMax), 1 << 40)
        #expect(RevisionLog(RevisionLog().with(pending).bytes)?.pending == pending)
    }

    @Test func aPendingChangeOnlyAppendsToTheLog() {
        var log = RevisionLog()
        for number in 1...2 { log.add(Revision(number: number, text: Self.hash)) }
        let bytes = log.with(Self.pending).bytes
        #expect(RevisionLog(bytes) == log.with(Self.pending) && bytes.starts(with: log.bytes))
        // A damaged pending change doesn't cost the revisions.
        #expect(RevisionLog(Array(bytes.dropLast())) == log)
    }

    @Test func aFullLogMakesRoomForAPendingChange() {
        var log = RevisionLog()
        let names = (1...8).map { String(repeating: "\($0)", count: 60) }
        for number in 1...RevisionLog.countMax { log.add(Revision(number: number, text: Self.hash, fileNames: names)) }
        let full = log.with(Self.pending)
        #expect(full.bytes.count <= Limits.documentBytesMax - 28 && full.last == log.last)
    }
}

// DocumentFuzz: replicated documents, which reach all nodes and may be corrupt or come from a later version.
//
// The first byte selects the type: `c` certificate, `o` order, `a` account, `t` state snapshot, `s` unauthenticated
// bytes, `r` configuration revisions, `q` peer requests and responses, `j` operator requests, `i` join messages
// (JoinFuzz), `x` TXT records.

import Proxy

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeCertificates
@testable import NodeConfiguration
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeSupport

enum DocumentFuzz {
    private static let vault = Vault(gossipKeys: [[UInt8](repeating: 7, count: 32)])
    private static let site = OrderedSite(names: ["shop.example.com"])
    private static let directory = "https://authority.example/directory"

    static func run(_ input: [UInt8]) throws {
        let bytes = Array(input.dropFirst())
        switch input.first {
        case UInt8(ascii: "c"): try agreed(bytes, "certificate")
        case UInt8(ascii: "o"): try agreed(bytes, "order")
        case UInt8(ascii: "a"): try agreed(bytes, "account")
        case UInt8(ascii: "x"): try agreed(bytes, "records")
        case UInt8(ascii: "t"): try snapshot(bytes)
        case UInt8(ascii: "s"):
            let document = Document(name: "order.x", revision: 1, bytes: bytes)
            try require(vault.open(document) == nil, "a forged document is accepted")
            let records = KeyringRecord.all(in: bytes)
            try require(records.allSatisfy { $0.open(with: [[7]]) == nil }, "a forged keyring is opened")
        case UInt8(ascii: "r"):
            if let pending = PendingChange(bytes) {
                try require(PendingChange(pending.bytes) == pending, "a pending change differs after a round trip")
            }
            guard let log = RevisionLog(bytes) else { return }
            try require(RevisionLog(log.bytes) == log, "a round trip changes the revisions")
        case UInt8(ascii: "q"):
            try peerMessage(bytes)
            if let files = CarriedFiles(bytes) {
                try require(files.files.allSatisfy { CarriedFiles.isPath($0.path) }, "a file leaves its folder")
            }
        case UInt8(ascii: "j"):
            guard var fields = try? AdminFields(bytes) else { return }
            let order = try? ChangeOrder(&fields, .apply, AdminClient())
            if let order { _ = TextDifference.sections(from: order.text, to: bytes) }
        case UInt8(ascii: "i"): try JoinFuzz.run(bytes)
        default: break
        }
    }

    /// Reads the bytes as a request, and as the response to each kind of request.
    private static func peerMessage(_ bytes: [UInt8]) throws {
        if let request = PeerRequest(bytes) {
            try require(PeerRequest(request.bytes) == request, "a request differs after a round trip")
        }
        let proposal = Proposal(text: "", coordinator: "", name: "", known: [])
        let requests: [PeerRequest] = [
            .examine(proposal), .progress, .binary, .restart, .standing, .canaryOffer,
            .canary(.serve(CanarySession(id: 1))), .search(RequestSearch()), .search(RequestSearch(top: .path)),
        ]
        for request in requests {
            guard let response = try? PeerResponse(bytes, to: request) else { continue }
            _ = PeerResponse.encode(.success(response), to: request)
            if case .search(let wanted) = request {
                var search = ClusterSearch(wanted, nodes: ["n1", "n2"])
                for node in search.awaited { search.record(.success(response), from: node) }
                _ = search.response()
            }
            guard case .canary(let report) = response else { continue }
            // The coordinator computes with a peer's counters, on either side of the comparison.
            let usual = TrafficStats(ports: report.stats.ports.mapValues { _ in .init(requests: 100, handshakes: 100) })
            for (baseline, canary) in [(report.stats, usual), (usual, report.stats), (report.stats, report.stats)] {
                _ = CanaryAnalysis(baseline: baseline, canary: canary.since(usual)).result(
                    on: "n1", after: .seconds(60))
            }
        }
    }

    private static func snapshot(_ bytes: [UInt8]) throws {
        guard let table = BackendTable.decode(bytes) else { return }
        let written = table.encode()
        try require(BackendTable.decode(written) == table, "a round trip changes the state")
    }

    /// Derives the certificate plan, challenge responses and status output from a document.
    private static func agreed(_ bytes: [UInt8], _ kind: String) throws {
        let name = "\(kind).\(DocumentID.site(site.names, directory: directory))"
        guard let sealed = vault.seal(bytes, as: name) else { throw FuzzFinding(description: "encryption failed") }
        let state = AgreedState(
            [Document(name: name, revision: 5, bytes: sealed)], vault, former: AgreedState())
        try require(state.unreadable.isEmpty && state.aged.isEmpty, "the current key can't decrypt the document")
        for order in state.orders {
            try require(AgreedOrder(order.order.bytes) == order.order, "a round trip changes the order")
        }
        let plan = CertificatePlan([site], directory: directory, state, nowMs: 1_767_225_600_000)
        _ = plan.next(nowMs: 1_767_225_600_000)
        for proof in state.proofs.prefix(2) { _ = try? SigningKey().challenge(for: proof.name, digest: proof.digest) }
        var writer = JSONWriter()
        writer.array { writer in
            for site in plan.sites { site.write(hasQuorum: true, to: &writer) }
            for certificate in state.certificates { certificate.certificate.write(to: &writer) }
        }
        try require(JSON5.parse(writer.bytes).value != nil, "the status isn't valid JSON")
    }
}

// PublishClient: the command's side of `PublishRequest`. It repeats a request through any node while the cluster has an outage.

import Glibc
import NodeAdminAPI
import NodeHTTPClient
import NodeSites
import NodeSupport
import Proxy

struct PublishClient {
    typealias Transport = (PublishRequest) throws(HTTPError) -> Reply
    typealias Done = (outcome: PublishResponse.Outcome, list: ReleaseList)

    enum Reply {
        case response(PublishResponse)
        case failure(status: Int, String)
    }

    /// Longer than a node takes to report that the cluster doesn't respond.
    private static let timeoutMs = 20_000
    private static let pauseUs: UInt32 = 200_000

    /// How long the cluster may be unreachable or without a quorum.
    var outageMs = 30_000
    /// The bytes of content that the nodes have wanted.
    private(set) var sentBytes = 0

    private let backend: String
    private let transport: Transport
    private var hasReachedNode = false

    init(_ backend: String, transport: @escaping Transport) {
        self.backend = backend
        self.transport = transport
    }

    init(_ backend: String, _ cluster: ClusterClient) {
        self.init(backend) { (request) throws(HTTPError) in
            // The token may be rotated while the command runs.
            try cluster.loadToken()
            let answer = try cluster.send(.publish(request.bytes), timeoutMs: Self.timeoutMs)
            guard answer.status == 200 else { return .failure(status: answer.status, cluster.message(of: answer)) }
            if let response = PublishResponse(bytes: answer.body) { return .response(response) }
            return .failure(
                status: answer.status,
                "the response of \(cluster.current.text) can't be read; use the version of Triad that the nodes run")
        }
    }

    mutating func list() throws(PublishFailure) -> (list: ReleaseList, lacking: [String]) {
        guard case .releases(let list, let lacking) = try send(.list) else { throw Self.unexpected }
        return (list, lacking)
    }

    /// Makes the draft the current release.
    mutating func publish(_ draft: inout ReleaseDraft, note: String, kept: ReleaseList) throws(PublishFailure) -> Done {
        for release in kept.releases where draft.lacksForms {
            if let index = try index(of: release) { draft.reuse(index) }
        }
        if let done = try change(.publish(draft.finish(note: note)), from: draft) { return done }
        Console.error("the node lacks a compressed file of a kept release; compressing all texts again")
        draft.discardForms()
        guard let done = try change(.publish(draft.finish(note: note)), from: draft) else { throw Self.unexpected }
        return done
    }

    /// Carries out an order that needs no content.
    mutating func change(_ order: ReleaseOrder) throws(PublishFailure) -> Done {
        guard let done = try change(order, from: nil) else { throw Self.unexpected }
        return done
    }

    private static var unexpected: PublishFailure {
        PublishFailure("the node's response doesn't fit the request; use the version of Triad that the nodes run")
    }

    /// nil if the node lacks it.
    private mutating func index(of release: Release) throws(PublishFailure) -> ReleaseIndex? {
        var bytes: [UInt8] = []
        for piece in release.index.pieces {
            guard case .piece(let part) = try send(.index(piece)), Piece(part) == piece else { return nil }
            bytes += part
        }
        return ReleaseIndex(bytes: bytes)
    }

    /// - Returns: nil if the node wants a piece that the draft doesn't have.
    private mutating func change(_ order: ReleaseOrder, from draft: ReleaseDraft?) throws(PublishFailure) -> Done? {
        let id = UInt64.random(in: 1 ... .max)
        let progress = PublishProgress()
        var pieces: [[UInt8]] = []
        while true {
            switch try send(.change(id: id, order, pieces: pieces)) {
            case .done(let outcome, let list): return (outcome, list)
            case .releases, .piece: throw Self.unexpected
            case .progress(let wanted, let nodes):
                progress.show(line(for: nodes))
                pieces = []
                for piece in wanted {
                    guard let bytes = try draft?.bytes(of: piece) else { return nil }
                    pieces.append(bytes)
                    sentBytes += bytes.count
                }
            }
        }
    }

    private func line(for nodes: [PublishResponse.NodeProgress]) -> String {
        let lacking = nodes.filter { $0.missingBytes > 0 }.map {
            "\($0.node.printable) lacks \(StatusText.size($0.missingBytes))"
        }
        return "sent \(StatusText.size(sentBytes)); \(lacking.isEmpty ? "waiting for the nodes" : lacking.listed)"
    }

    private mutating func send(_ action: PublishRequest.Action) throws(PublishFailure) -> PublishResponse {
        var giveUpAt: UInt64?
        while true {
            let problem: String
            switch Result(catching: { () throws(HTTPError) in try transport(PublishRequest(backend: backend, action)) })
            {
            case .success(.response(let response)):
                hasReachedNode = true
                return response
            case .success(.failure(let status, let text)):
                if status == 424 { throw PublishFailure(text, isResultUnknown: true) }
                guard status == 503 || status == 504 else { throw PublishFailure(text) }
                problem = text
            case .failure(let error):
                guard hasReachedNode || error.wasSent else { throw PublishFailure(error.description) }
                problem = error.description
            }
            hasReachedNode = true
            let deadline = giveUpAt ?? System.deadline(afterMs: outageMs)
            guard System.bootNanoseconds() < deadline else { throw failure(of: action, problem) }
            if giveUpAt == nil { Console.error("\(problem); still trying") }
            giveUpAt = deadline
            usleep(Self.pauseUs)
        }
    }

    private func failure(of action: PublishRequest.Action, _ problem: String) -> PublishFailure {
        guard case .change = action else { return PublishFailure(problem) }
        // An earlier attempt may have reached another node, whatever the last one says.
        let text = "the result is unknown; see `triad publish \(backend) --status`. The last attempt said: \(problem)"
        return PublishFailure(text, isResultUnknown: true)
    }
}

// StatusFuzz: status port requests and responses. Parsing must not depend on how a request is split. Changes and client
// data require authentication, changes survive a round trip, and output has no terminal escape sequences.

import Proxy

@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeCommands
@testable import NodeConfiguration
@testable import NodeStatus

enum StatusFuzz {
    private static let access = [
        StatusAccess(names: StatusNames()), StatusAccess(token: "a long admin token", names: StatusNames()),
        StatusAccess(token: "a long admin token", user: "reader", password: "a long password"),
    ]

    static func run(_ input: [UInt8]) throws {
        try serve(input)
        try report(input)
        try url(input)
    }

    static func serve(_ input: [UInt8]) throws {
        if case .request(let request, let taken) = try request(input) {
            try require(taken <= input.count, "a request of \(taken) bytes in \(input.count)")
            try routes(request)
            try changes(request.body)
        }
        try changes(input)
    }

    private static func request(_ input: [UInt8]) throws -> StatusRequest.Outcome {
        let whole = StatusRequest.parse(input)
        var division = Division(input)
        var (seen, searched, outcome) = (0, 0, StatusRequest.Outcome.needHead)
        while seen < input.count {
            seen = min(input.count, seen + division.next(200))
            outcome = StatusRequest.parse(Array(input[..<seen]), searched: searched)
            searched = outcome == .needHead ? seen : 0
            if case .request = outcome { break }
            if case .refused = outcome { break }
        }
        switch (whole, outcome) {
        // Split input may be rejected earlier, or be past the point of 100 Continue.
        case (.refused, .refused), (.needHead, .refused), (.expectsContinue, .needBody): break
        default: try require(whole == outcome, "in one piece \(whole), in pieces \(outcome)")
        }
        return whole
    }

    private static func routes(_ request: StatusRequest) throws {
        for access in access {
            var challenges = Challenges()
            let caller = challenges.authenticate(request, access, now: 1).caller
            try require(!caller.isKnown, "\(request.authorization ?? "") is let in")
            switch StatusRoute(request, access, caller: caller, from: nil) {
            // Peer and join requests have their own authentication.
            case .change(.configuration(let request)) where [.question, .join].contains(request.verb): break
            case .change(let change): throw FuzzFinding(description: "\(change) without the token")
            case .view(let view):
                let isOpen =
                    view.isProbe || access.user == nil && (!request.isBrowser || access.names.has(request.host))
                try require(isOpen && !view.seesClients, "\(view) is served without authentication")
            case .reply(let response):
                let head = response.head(keepsAlive: true)
                try require(head.count { $0 == 13 } == head.count { $0 == 10 }, "a head with a broken line")
                try require(isShown(response.body), "a response with control characters")
            }
        }
    }

    private static func changes(_ body: [UInt8]) throws {
        for verb in AdminRequest.verbs {
            guard let change = try? AdminRequest(verb: verb, body: body) else { continue }
            let again = try AdminRequest(verb: String(change.path.dropFirst("/admin/".count)), body: change.body)
            try require(again == change, "\(change) is sent as \(again)")
        }
    }

    private static func report(_ json: [UInt8]) throws {
        guard let report = StatusReport(json: json) else { return }
        let lines = StatusTable(width: 80, height: 24, usesColour: false).lines(report)
        try require(lines.count <= 24 && lines.allSatisfy { $0.count <= 80 }, "a table larger than its window")
        try require(lines.allSatisfy { isShown(Array($0.utf8)) }, "a table with control characters")
        for view in [StatusView.Kind.json, .page, .events] {
            let body = StatusView(kind: view).response(report).body
            try require(isShown(body), "\(view) with control characters")
        }
        try require(StatusReport(json: report.json()) != nil, "a report that can't be read back")
    }

    private static func url(_ text: [UInt8]) throws {
        // The stub avoids DNS lookups.
        guard let url = try? StatusURL(String(decoding: text, as: UTF8.self), lookUp: { _ in "192.0.2.1" }) else {
            return
        }
        try require(!url.addresses.isEmpty && !url.authority.contains("@"), "the URL \(url.text)")
    }

    /// Whether LF is the only control character.
    private static func isShown(_ bytes: [UInt8]) -> Bool {
        String(decoding: bytes, as: UTF8.self).unicodeScalars.allSatisfy { $0 == "\n" || !Printable.isSteering($0) }
    }
}

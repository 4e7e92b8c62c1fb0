// Problem: one thing that is wrong now, as a message with cause and remedy, and the `Fact` protocol that produces it.
//
//     no disk has room on n1: 2 MB are left for /var/lib/triad; delete something there
//     └─ what is wrong ────┘  └─ why ─────────────────────────┘ └─ what to do ───────┘
//
// No code decides on the text: `id` says which problem it is. Pure. DESIGN.md explains how to add a problem.

import NodeSupport

package struct Problem: Sendable, Equatable {
    /// Severity, the highest first.
    package enum Level: String, Sendable, CaseIterable {
        /// Clients get errors, or no response.
        case outage
        /// Some clients get errors, or the next failure may cause an outage.
        case warning
        /// Should be fixed, but isn't urgent.
        case notice
    }

    /// Stays the same while a problem lasts, whatever its text and level become.
    package struct ID: Sendable, Hashable {
        package var kind: Kind
        /// The node that the problem is about, which the text names: an id or `thisNode`. May be empty.
        package var node: String
        /// What else it is about, such as a frontend, a backend or `BACKEND/SERVER`. May be empty.
        package var subject: String

        package init(_ kind: Kind, node: String = "", of subject: String = "") {
            self.kind = kind
            self.node = node
            self.subject = subject
        }

        /// The node and the subject, as one label.
        var scope: String { [node, subject].filter { !$0.isEmpty }.joined(separator: "/") }
    }

    /// The recent requests that show a problem.
    package struct Requests: Sendable, Equatable {
        /// nil for all requests.
        package var backend: String?
        package var areFailed: Bool
    }

    /// How the clients of a backend are affected, for the timeline.
    struct Harm: Sendable, Equatable {
        /// In the past tense, and without the numbers of one moment.
        var cause: String
        /// The recent error rate, 0 to 1.
        var share = 1.0
    }

    /// How a fact refers to its own node. `naming` replaces it for other readers.
    static let thisNode = "this node"

    package var id: ID
    package var level: Level
    package var text: String
    /// The text without what its writer has marked as private. nil if nothing is marked, as in problems of other nodes.
    var publicText: String?
    /// Other code logs the start and end of this problem, so `ProblemWatch` skips it.
    var hasEvent = false
    /// The problem concerns one backend, so a large site may have hundreds like it.
    package var isOfBackend = false
    /// Set if requests of a backend's clients fail or hang, at any level. A single client's failures don't count.
    var harm: Harm?
    /// The backends that the problem is about. Problems that other nodes report have none.
    package var backends: [String] = []
    /// The page links to these. Problems that other nodes report have none.
    package var requests: Requests?
    /// The servers, nodes or backends that share the problem. Each further one is worth another alert.
    package var parts: [String] = []

    package init(
        _ level: Level, _ kind: Kind, node: String = "", of subject: String = "", _ text: String, hasEvent: Bool = false
    ) {
        id = ID(kind, node: node, of: subject)
        self.level = level
        self.text = text
        self.hasEvent = hasEvent
    }

    /// For a text with private parts.
    init(
        _ level: Level, _ kind: Kind, node: String = "", of subject: String = "", marked text: MarkedText,
        hasEvent: Bool = false
    ) {
        self.init(level, kind, node: node, of: subject, text.whole, hasEvent: hasEvent)
        publicText = text.publicText
    }

    /// For a text from another module or process, whose headline is all that tells its subject.
    package init(_ level: Level, _ kind: Kind, quoting text: String, hasEvent: Bool = false) {
        self.init(level, kind, text, hasEvent: hasEvent)
        id.subject = what
    }

    var ofBackend: Problem {
        var problem = self
        problem.isOfBackend = true
        return problem
    }

    func about(_ backends: [String]) -> Problem {
        var problem = self
        problem.backends = backends
        return problem
    }

    func harming(_ harm: Harm) -> Problem {
        var problem = self
        problem.harm = harm
        return problem
    }

    func linking(to requests: Requests) -> Problem {
        var problem = self
        problem.requests = requests
        return problem
    }

    func affecting(_ parts: [String]) -> Problem {
        var problem = self
        problem.parts = parts
        return problem
    }

    /// Rewrites a problem's text for readers who aren't on its node.
    package static func naming(_ node: String, in text: String) -> String {
        text.replacing(thisNode, with: "node \(node)").replacing("this machine", with: "node \(node)")
    }

    /// The headline: the text before the first colon, semicolon or parenthesis.
    package var what: String {
        // WHY bytes: the control thread reads this for thousands of problems a second when many backends are down.
        var previous: UInt8 = 0
        for (offset, byte) in text.utf8.enumerated() {
            let endsClause =
                byte == UInt8(ascii: " ") && (previous == UInt8(ascii: ":") || previous == UInt8(ascii: ";"))
            let beginsRemark = byte == UInt8(ascii: "(") && previous == UInt8(ascii: " ")
            if endsClause || beginsRemark { return String(decoding: text.utf8.prefix(offset &- 1), as: UTF8.self) }
            previous = byte
        }
        return text
    }

    /// The rest of the text: cause and remedy. May be empty.
    package var why: String { String(text.dropFirst(what.count).drop { ":; ".contains($0) }) }

    /// The problems of all facts, ordered by severity and then by the order of the facts.
    static func all(_ facts: [any Fact]) -> [Problem] { ranked(facts.flatMap { $0.problems }) }

    /// Orders problems by severity, and keeps the order within a level.
    static func ranked(_ problems: [Problem]) -> [Problem] {
        Level.allCases.flatMap { level in problems.filter { $0.level == level } }
    }
}

/// A snapshot of one part of the node, from which problems are derived.
package protocol Fact: Sendable {
    /// Empty when all is well.
    var problems: [Problem] { get }
    /// Only this node can know the fact.
    var isOwn: Bool { get }
    /// The problems that are sent to the other nodes: by default all of an own fact, and none of another.
    var shared: [Problem] { get }
}

extension Fact {
    package var isOwn: Bool { false }
    package var shared: [Problem] { isOwn ? problems : [] }
}

extension JSONWriter {
    /// The fields of `/status` that list problems: all of them, their kinds, and the subsets that clients can't tell by their text.
    mutating func lists(of problems: [Problem]) {
        func list(_ name: String, where isListed: (Problem) -> Bool) {
            array(name) { for problem in problems where isListed(problem) { $0.element(problem.text) } }
        }
        list("problems") { _ in true }
        list("outages") { $0.level == .outage }
        list("notices") { $0.level == .notice }
        array("problemKinds") { for problem in problems { $0.element(problem.id.kind.name) } }
        list("backendProblems") { $0.isOfBackend }
    }
}

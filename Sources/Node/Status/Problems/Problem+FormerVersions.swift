// Problem+FormerVersions: the identity of a problem that a version up to 0.2.1660 has sent or saved as a bare text. This is
// the only file that reads the wording of problems. Its phrases are those of the released versions, and never change. Pure.
//
// A phrase is listed if some code decides on its kind, or if its headline changes while the problem lasts. Any other text
// has the kind `other`, and its headline as the subject.

extension Problem {
    /// The words around the subject.
    private static let phrases: [(prefix: String, suffix: String, kind: Kind)] = [
        ("one client of backend ", " gets errors while others are served", .oneClientFails),
        ("one client of frontend ", " can't connect while others are served", .oneClientCannotConnect),
        ("most clients of frontend ", " can't connect", .handshakesFail),
        ("backend ", " is degraded", .backendDegraded),
        ("Docker host ", " has an outdated list of containers", .dockerHostOutdated),
    ]
    /// Words in the headlines of problems that have no subject.
    private static let marks: [(words: String, id: ID)] = [
        ("this node can't forward in the kernel", ID(.cannotForward, node: thisNode)),
        ("this node can't write its state", ID(.stateUnwritable, node: thisNode)),
        (" isn't used here", ID(.revisionUnused)),
        (" no longer use", ID(.revisionDrift)),
        ("the DNS credentials of ", ID(.dnsCredentialsDiffer)),
        ("this new cluster waits for ", ID(.foundersAwaited)),
        ("certificate orders are on hold until ", ID(.ordersOnHold)),
    ]

    package init(_ level: Level, formerText text: String) {
        self.init(level, .other, quoting: text)
        let headline = id.subject
        if let phrase = Self.phrases.first(where: { headline.hasPrefix($0.prefix) && headline.hasSuffix($0.suffix) }) {
            id = ID(phrase.kind, of: String(headline.dropFirst(phrase.prefix.count).dropLast(phrase.suffix.count)))
        } else if let mark = Self.marks.first(where: { headline.contains($0.words) }) {
            id = mark.id
        } else if let port = headline.after("clients can't reach frontend ") {
            id = ID(.portBlocked, of: port.replacing(" at ", with: "/"))
        } else if let rest = text.after("this node can't deliver alerts: sending to ") {
            let destination = rest.split(separator: " failed;").first ?? ""
            id = ID(.deliveryFails, node: Self.thisNode, of: String(destination))
        }
    }

    /// The identity that this problem has if it comes from such a version, and no phrase matches.
    package var formerID: ID { ID(.other, of: id.formerHeadline ?? what) }

    /// Whether a problem of the kind `other` says that it is about this node.
    func mentions(node: String) -> Bool {
        let words = (level == .outage ? text : what).split { " ,;:'".contains($0) }
        return zip(words, words.dropFirst()).contains { $0 == "node" && $1 == node }
    }
}

extension Problem.ID {
    /// What those versions identify the problem by, if that isn't its headline.
    package var formerHeadline: String? { kind == .backendFails ? "clients of backend \(subject) aren't served" : nil }
}

extension String {
    fileprivate func after(_ prefix: String) -> String? { hasPrefix(prefix) ? String(dropFirst(prefix.count)) : nil }
}

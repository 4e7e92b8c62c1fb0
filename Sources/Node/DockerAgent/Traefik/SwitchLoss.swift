// SwitchLoss: something that Traefik does, and that Triad wouldn't do unless its file has the keys for it.

import NodeSupport

struct SwitchLoss {
    /// The most serious first.
    enum Kind: String, CaseIterable {
        /// Configuration that can't be read may have any guard.
        case unread
        case `guard`
        /// Sites wouldn't be served: they answer 503 or have no certificate, or the node doesn't start.
        case outage
        case route, redirect, certificate, option
        /// Nothing is lost, but the operator must do or know something.
        case note

        var isDangerous: Bool { self == .unread || self == .guard }
    }

    /// The requests that the printed file's frontends answer with 503 because of a loss.
    enum Closure {
        case nothing
        case names(Set<String>)
        case entrypoints(Set<String>)
        case everything
    }

    static let converted = "Triad's file lacks it; `triad docker --print` converts it"

    let kind: Kind
    /// The place in Traefik's configuration.
    let subject: String
    let reason: String
    let closes: Closure
    /// Whether a file of Triad prevents the loss.
    let isPrevented: (CheckedFile) -> Bool

    /// - Parameter closes: a dangerous loss that doesn't state it closes everything.
    init(
        _ kind: Kind, _ subject: String, _ reason: String, closes: Closure? = nil,
        unless: @escaping (CheckedFile) -> Bool = { _ in false }
    ) {
        self.kind = kind
        self.subject = subject
        self.reason = reason
        self.closes = closes ?? (kind.isDangerous ? .everything : .nothing)
        isPrevented = unless
    }

    var isDangerous: Bool { kind.isDangerous }

    /// Also fit for a comment, which JSON5 ends at any of Unicode's line breaks.
    var line: String { "\(kind.rawValue): \(subject): \(reason)".printable.filter { !$0.isNewline } }
}

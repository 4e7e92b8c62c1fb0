// GuardFinding: one way in which a guard fails to protect its requests, and the warning that describes it. Pure.
//
// A plan decides on findings, never on their warnings.

import NodeSupport
import Proxy

package struct GuardFinding: Sendable, Equatable {
    /// What has the list of rules.
    package enum Owner: Sendable, Hashable {
        case frontend(String)
        case backend(String)
        case policy(key: String)
    }

    package enum Kind: Sendable, Hashable {
        case bypassed(Bypass)
        /// An earlier rule of the list responds to the guard's requests.
        case shadowed(by: Int, Extent)
        /// The guard examines something that never arrives.
        case idle(IdleCause)
    }

    package enum Bypass: Sendable, Hashable {
        case request(url: String, Way)
        case detour(Detour, url: String, backend: String)
        case forgedClient(header: String)
        case unverifiedUser(header: String)
    }

    /// How a request reaches a guarded resource of a server under another path.
    package enum Detour: Sendable {
        /// A rule chooses another backend by the end of the path.
        case suffix
        /// A rule rewrites the path to the guarded one.
        case rewrite
        /// The guarded backend has only the path without its trailing slash.
        case slash
    }

    /// How a request gets from a frontend to a backend.
    package struct Way: Sendable, Hashable {
        /// The host and path of the route or rule; nil matches all.
        var host: String?
        var path: String?
        /// What the client puts before the guarded path, for a rewrite to remove.
        var prefix: String
        var backend: String
        /// The backend behind the guard, if it is another one that shares a server with `backend`.
        var guardedBackend: String?
    }

    package enum Extent: Sendable { case whole, part }

    package enum IdleCause: Sendable, Hashable {
        /// `login` is the index of the login's rule, if it is known.
        case precedesLogin(header: String, login: Int?)
        case removed(header: String)
        case noCertificate(header: String)
        case rewrittenPath
        case replacedHost
    }

    package let owner: Owner
    /// The guard's index among the owner's rules.
    package let rule: Int
    package let kind: Kind
    /// The frontend through which the requests arrive; nil if that doesn't matter.
    let entrance: String?
    let file: String
    let position: JSON5.Position
    let key: String

    package var warning: ConfigurationError {
        ConfigurationError(file: file, position: position, path: key, text: text)
    }

    private var isOfFrontend: Bool { if case .frontend = owner { true } else { false } }

    private var text: String {
        let frontend = "frontend \"\(entrance ?? "")\""
        switch kind {
        case .bypassed(.request(let url, let way)):
            if let guarded = way.guardedBackend {
                return "can be bypassed: \(url) reaches the same path on a server of backend \"\(guarded)\" through "
                    + "\(frontend) and backend \"\(way.backend)\" without it; move the rule to the rules of each "
                    + "backend that needs it"
            }
            return "can be bypassed: \(url) reaches the same path of backend \"\(way.backend)\" through \(frontend) "
                + "without it; move the rule to that backend's rules"
        case .bypassed(.detour(let detour, let url, let backend)):
            return "can be bypassed: \(url) \(Self.text(of: detour, through: backend))"
        case .bypassed(.forgedClient(let header)):
            return "can be bypassed, because any client can send \(header); use from or notFrom"
        case .bypassed(.unverifiedUser(let header)):
            return "can be bypassed, because no login verifies \(header) for requests through \(frontend); "
                + "add it to copyHeaders of an earlier forwardAuth"
        case .shadowed(let rule, let extent):
            let effect = extent == .whole ? "never applies" : "doesn't apply to all of its hosts and paths"
            return "\(effect), because rules[\(rule)] handles those requests first; move it before that rule"
        case .idle(.precedesLogin(let header, let login)):
            let rule = login.map { "rules[\($0)]" } ?? "that forwardAuth"
            return "never sees \(header), because only a login service may supply it; put the rule after \(rule)"
        case .idle(.removed(let header)):
            return "never sees \(header), because \(frontend) removes it; move the removal to this backend's rules"
        case .idle(.noCertificate(let header)):
            let cause =
                isOfFrontend
                ? "the frontend asks for no client certificate"
                : "no frontend of this backend asks for a client certificate"
            return "never sees \(header), because \(cause); add tls.clientCA"
        case .idle(.rewrittenPath):
            return "misses its requests, because \(frontend) rewrites their path first; "
                + "write the path as the server gets it"
        case .idle(.replacedHost):
            return "misses its requests, because \(frontend) replaces their Host header first; "
                + "move that change to this backend's rules"
        }
    }

    private static func text(of detour: Detour, through backend: String) -> String {
        let reached = "reaches the same server through backend \"\(backend)\""
        return switch detour {
        case .rewrite:
            "is rewritten to a path that this rule guards, but \(reached) without it; "
                + "guard all such URLs in the frontend's rules"
        case .suffix:
            "\(reached), which a rule chooses by the end of the path; "
                + "limit that rule to a public path or host, or give that backend this guard too"
        case .slash: "\(reached), and many servers ignore the trailing slash; send that path to this backend too"
        }
    }
}

extension GuardFinding {
    /// The findings of a guard that have one topic share a warning, because they have one remedy.
    private enum Topic: Hashable {
        case routing(Owner)
        case other(Kind)
    }

    private var topic: Topic {
        switch kind {
        case .shadowed: .routing(owner)
        case .bypassed(.request): .routing(entrance.map(Owner.frontend) ?? owner)
        case .bypassed(.detour), .bypassed(.forgedClient), .bypassed(.unverifiedUser), .idle: .other(kind)
        }
    }

    /// The findings that get a warning: the first of each guard and topic.
    package static func shown(of findings: [GuardFinding]) -> [GuardFinding] {
        var topics: [String: Set<Topic>] = [:]
        return findings.filter { topics[$0.key, default: []].insert($0.topic).inserted }
    }
}

/// A list of rules, with the place of each in the file.
struct RuleList {
    let owner: GuardFinding.Owner
    let rules: [RequestRule]
    let origins: [Setting]

    /// The indexes of the rules that the file spells out.
    var indices: Range<Int> { 0..<min(rules.count, origins.count) }
}

extension ConfigurationReport {
    mutating func record(_ kind: GuardFinding.Kind, of rule: Int, in list: RuleList, entrance: String? = nil) {
        let origin = list.origins[rule]
        guardFindings.append(
            GuardFinding(
                owner: list.owner, rule: rule, kind: kind, entrance: entrance, file: file,
                position: origin.value.position, key: origin.path))
    }

    mutating func warnOfGuardFindings(from start: Int) {
        for finding in GuardFinding.shown(of: Array(guardFindings[start...])) {
            warn(finding.position, finding.key, finding.warning.text)
        }
    }
}

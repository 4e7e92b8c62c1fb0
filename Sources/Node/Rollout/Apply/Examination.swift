// Examination: a proposed configuration, and one node's findings about it, as they travel between nodes. Pure.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

/// A configuration that an operator proposes to the cluster.
package struct Proposal: Sendable, Equatable {
    /// The hashes of the configuration and of its files.
    var text: String
    var files: String?
    /// The node that has both.
    var coordinator: String
    /// The name of the configuration in messages.
    var name: String
    /// Hashes of configurations that the coordinator has. A node whose file differs from them sends it back.
    var known: [String]
    /// The nodes don't check new servers and VIPs first.
    var isAtOnce = false
    /// The client may make privileged changes (`AdminClient`).
    var isPrivileged = false

    private static let rollbackPrefix = "rollback to "
    private static let consent = "consent"

    /// The operator accepts harm that leaves each backend a working server. An entry of `known`, like `rollbackTarget`.
    var hasConsent: Bool {
        get { known.contains(Self.consent) }
        set {
            known.removeAll { $0 == Self.consent }
            if newValue { known.append(Self.consent) }
        }
    }

    /// The revision that a rollback returns to; nil for other changes.
    // WHY an entry of `known`: older nodes reject a request with more fields, but ignore a hash that they don't have.
    var rollbackTarget: Int? {
        get {
            known.first { $0.hasPrefix(Self.rollbackPrefix) }.flatMap { Int($0.trimmingPrefix(Self.rollbackPrefix)) }
        }
        set {
            known.removeAll { $0.hasPrefix(Self.rollbackPrefix) }
            if let newValue { known.append("\(Self.rollbackPrefix)\(newValue)") }
        }
    }
}

/// One node's findings about a proposal.
package struct Examination: Sendable, Equatable {
    /// How the node fares with the proposed leadership checks.
    package enum Leadership: Sendable, Equatable {
        /// It passes them, or has none to try.
        case eligible
        /// It is a witness, or fails a check today and would go on failing.
        case ineligible
        /// It passes today's checks, and would fail for this reason.
        case fails(String)
    }

    /// Why the node can't use the configuration; empty: it can.
    var objection = ""
    /// Servers that don't work yet, and why.
    var note = ""
    /// The keys that take effect only after a restart of the node.
    package var awaitsRestart: [String] = []
    /// The content of the node's file, if the coordinator doesn't have it.
    var ownText: [UInt8] = []
    /// The last revision that it took.
    var taken = 0
    /// The hash of the configuration that the node uses.
    var running = ""
    /// `NodeSnapshot.fileDigest()` at the time of the examination.
    var fileDigest = ""
    /// The files that the change would replace, add or remove on the node.
    var changedFiles: [String] = []
    /// Remarks that don't stop the change, such as a file that a rollback won't restore.
    var warnings: [ChangeWarning] = []
    package var leadership = Leadership.eligible
    /// The hash of the files that the change would replace on the node; empty if there are none.
    var replacedFiles = ""

    init() {}

    /// Whether files were edited on the node since it loaded them.
    var hasEditedFiles: Bool { warnings.contains { if case .edit = $0.kind { true } else { false } } }

    /// Why no node would pass the proposed leadership checks; nil if one would, or if none does today.
    static func leadershipObjection(_ findings: [String: Examination]) -> String? {
        var failures: [String: [String]] = [:]
        for (node, found) in findings {
            if found.leadership == .eligible { return nil }
            if case .fails(let reason) = found.leadership { failures[reason, default: []].append(node) }
        }
        if failures.isEmpty { return nil }
        let reasons = failures.map { "on \($1.sorted().listed), \($0)" }.sorted().joined(separator: "; ")
        return "no node would pass the leadership checks: \(reasons). "
            + "Correct the checks, or start the service that they check first"
    }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 512)
        writer.string(objection)
        writer.string(note)
        writer.strings(awaitsRestart)
        writer.block(ownText)
        writer.varint(taken)
        writer.string(running)
        writer.string(fileDigest)
        writer.strings(changedFiles)
        writer.strings(warnings.map(\.text))
        writer.flag(leadership != .eligible)
        if case .fails(let reason) = leadership { writer.string(reason) } else { writer.string("") }
        writer.string(replacedFiles)
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        objection = reader.string(limit: 1 << 20)
        note = reader.string(limit: 1 << 20)
        awaitsRestart = reader.strings(countMax: 1_024)
        ownText = reader.block(limit: JSON5.Limit.bytes)
        taken = reader.count(limit: 1 << 40)
        running = reader.string(limit: History.hashLength)
        fileDigest = reader.string(limit: History.hashLength)
        changedFiles = reader.strings(countMax: 1 << 16)
        warnings = reader.strings(countMax: 1 << 16).map { ChangeWarning(received: $0) }
        let isOut = reader.flag()
        let reason = reader.string(limit: 1 << 16)
        if isOut { leadership = reason.isEmpty ? .ineligible : .fails(reason) }
        replacedFiles = reader.string(limit: History.hashLength)
        if reader.failed { return nil }
    }
}

extension Examination {
    /// Why nodes refuse the configuration; nil if none does.
    /// - Parameter older: the nodes with an older version, whose advice about a newer form would mislead.
    static func objections(_ findings: [String: Examination], older: [String]) -> String? {
        let refusing = findings.filter { !$0.value.objection.isEmpty }
        if refusing.isEmpty { return nil }
        var lines = Dictionary(grouping: refusing, by: \.value.objection)
            .map { "\($1.map(\.key).sorted().listed) can't use this configuration: \($0)" }.sorted()
        if refusing.keys.allSatisfy(older.contains) {
            let names = refusing.keys.sorted().listed
            lines.append(
                "Only an older version of Triad refuses it. If the file uses newer settings, upgrade \(names) first")
        }
        return lines.joined(separator: "\n")
    }
}

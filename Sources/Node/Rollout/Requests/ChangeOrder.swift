// ChangeOrder: an operator's request to plan, apply or roll back a configuration, parsed from the JSON that the
// commands send. Pure.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy

package struct ChangeOrder: Sendable {
    enum Origin: Sendable, Equatable {
        case `operator`
        /// Only a join may list a forgotten node again.
        case join
        /// The text is the configuration in use without this node.
        case forget(String)
    }

    /// Why a change that can do harm is refused. The plan, which has the reasons, comes with it.
    package static let consentNeeded =
        "the plan's lines with ! need your consent. If they are intended, run the command again with --yes"
    static let revisions = 0...Int(clamping: Int32.max)
    private static let confirmSecondsMax = 86_400

    var isRollback = false
    /// The revision that a rollback returns to; nil: the previous one.
    package var revision: Int?
    package var text: [UInt8] = []
    var files: CarriedFiles?
    /// For `triad edit --file`: the hash of the content that the operator began with.
    var editedFrom: String?
    /// The name of the configuration in messages.
    package var name = "the file"
    var note = ""
    var from = ""
    /// Milliseconds since 1970.
    var atMs: Int64 = 0
    package var confirmSeconds = 0
    /// Manual edits may be lost.
    var overwrites = false
    /// No traffic sample, no checks of servers and no canary.
    package var isAtOnce = false
    /// A rollback without `--at-once`: it has no traffic sample and no canary, but checks the servers that it brings back.
    var checksServers = false
    var skipsCanary = false
    /// The operator consents to the harm that the plan shows.
    package var acceptsPlan = false
    /// The change is refused unless this is the last revision.
    package var ifRevision: Int?
    /// Only compute the plan.
    var isPlan = false
    /// The plan is refused if the change itself would be, so that the operator isn't prompted in vain.
    var precedesApply = false
    var client = AdminClient()
    var origin = Origin.operator
}

extension ChangeOrder {
    static func author(_ fields: inout AdminFields, _ client: AdminClient) throws(AdminRequest.ParseError) -> String {
        let name = (try fields.text("from") ?? "").printable
        return String(RequestOrigin.author(name, at: client.address).cut(toBytes: Revision.Limit.fromBytes))
    }

    init(_ fields: inout AdminFields, _ verb: ChangeRequest.Verb, _ client: AdminClient, atMs: Int64 = 0)
        throws(AdminRequest.ParseError)
    {
        self.init(isRollback: verb == .rollback, atMs: atMs, isPlan: verb == .plan, client: client)
        revision = try fields.integer("revision", in: Self.revisions)
        if !isRollback { try readContent(&fields) }
        if !isRollback, revision != nil {
            throw .init(text: "\"revision\" belongs to a rollback; did you mean \"ifRevision\"?")
        }
        note = String((try fields.text("note") ?? "").printable.cut(toBytes: Revision.Limit.noteBytes))
        from = try Self.author(&fields, client)
        confirmSeconds = try fields.integer("confirmSeconds", in: 0...Self.confirmSecondsMax) ?? 0
        ifRevision = try fields.integer("ifRevision", in: Self.revisions)
        let isForced = try fields.flag("atOnce")
        isAtOnce = isForced && !isPlan || isRollback
        checksServers = isRollback && !isForced
        (overwrites, acceptsPlan) = (try fields.flag("overwrite"), try fields.flag("yes"))
        (skipsCanary, precedesApply) = (try fields.flag("noCanary"), try fields.flag("precedesApply"))
    }

    private mutating func readContent(_ fields: inout AdminFields) throws(AdminRequest.ParseError) {
        text = Array(try fields.requiredText("text").utf8)
        guard text.count <= JSON5.Limit.bytes else {
            throw .init(text: "a configuration has at most \(Quantity.text(bytes: JSON5.Limit.bytes))")
        }
        name = String((try fields.text("name") ?? name).cut(toBytes: 1_024))
        let sent = try fields.list("files").map { (file: JSON5) throws(AdminRequest.ParseError) -> CarriedFile in
            var fields = try AdminFields(object: file, "each of \"files\"")
            guard let path = try fields.text("path"), CarriedFiles.isPath(path),
                let bytes = try fields.text("base64").flatMap({ Base64.decode($0) })
            else {
                throw .init(text: "\"files\": each has a \"path\" below the configuration's directory, and \"base64\"")
            }
            let mode = try fields.integer("mode", in: 0...0o177777) ?? 0o600
            try fields.finish()
            return CarriedFile(path: path, mode: mode & 0o777, bytes: bytes)
        }
        guard sent.count <= CarriedFiles.countMax else {
            throw .init(text: "at most \(CarriedFiles.countMax) files can be sent")
        }
        files = sent.isEmpty ? nil : CarriedFiles(sent)
        editedFrom = try fields.text("editedFrom")
        guard editedFrom.map({ History.isHash($0) && sent.count == 1 }) ?? true else {
            throw .init(text: "\"editedFrom\" is the SHA-256 of the former content of the one file in \"files\"")
        }
        let fileBytes = files?.bytes.count ?? 0
        guard fileBytes <= History.bytesMax else {
            throw .init(
                text:
                    "the files have more than \(Quantity.text(bytes: History.bytesMax)) together; copy the large ones manually"
            )
        }
    }
}

/// Compares two configuration texts by section. It only parses them, so it works without the files that they name.
enum TextDifference {
    private static let comments = "comments"

    static func sections(from old: [UInt8], to new: [UInt8]) -> [String] {
        if old == new { return [] }
        guard let before = members(old), let after = members(new) else { return ["all of it"] }
        var names = after.map(\.key)
        names.append(contentsOf: before.map(\.key).filter { !names.contains($0) })
        func value(_ name: String, _ members: [JSON5.Member]) -> JSON5? { members.first { $0.key == name }?.value }
        let differing = names.filter { !JSONValue(value($0, before)).isSame(as: JSONValue(value($0, after))) }
        return differing.isEmpty ? [comments] : differing
    }

    static func changesSettings(from old: [UInt8], to new: [UInt8]) -> Bool {
        sections(from: old, to: new).contains { $0 != comments }
    }

    /// The sections of a manual edit that applying another text would discard.
    static func lost(from former: [UInt8], edited: [UInt8], to new: [UInt8]) -> [String] {
        let edits = sections(from: former, to: edited)
        let changes = sections(from: edited, to: new)
        return edits.filter { changes.contains($0) || $0 == comments }
    }

    private static func members(_ text: [UInt8]) -> [JSON5.Member]? {
        guard let text = try? SavedText.decode(text),
            case .object(let members) = JSON5.parse(Array(text.utf8)).value?.content
        else { return nil }
        return members.filter { $0.key != ConfigurationSchema.key }
    }
}

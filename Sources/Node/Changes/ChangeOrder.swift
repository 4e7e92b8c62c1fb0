// ChangeOrder: an operator's request to plan, apply or roll back a configuration, parsed from the JSON that the commands send. Pure.

import Gossip
import NodeBase
import NodeConfiguration
import NodeReport
import Proxy

struct ChangeOrder: Sendable {
    /// Why a change that restricts current traffic is refused. The plan follows it.
    static let consentNeeded =
        "the change affects traffic that is served today. If that is intended, run the command again with --yes"
    private static let confirmSecondsMax = 86_400

    var isRollback = false
    /// The revision that a rollback returns to; nil: the previous one.
    var revision: Int?
    var text: [UInt8] = []
    var files: CarriedFiles?
    /// The name of the configuration in messages.
    var name = "the file"
    var note = ""
    var from = ""
    /// Milliseconds since 1970.
    var atMs: Int64 = 0
    var confirmSeconds = 0
    /// Manual edits may be lost.
    var overwrites = false
    /// No plan, no checks of servers and no canary.
    var isAtOnce = false
    var skipsCanary = false
    /// The operator accepts that current traffic is refused or redirected.
    var acceptsPlan = false
    /// The change is refused unless this is the last revision.
    var ifRevision: Int?
    /// Only compute the plan.
    var isPlan = false
    /// The plan is refused if the change itself would be, so that the operator isn't prompted in vain.
    var precedesApply = false
    /// The request came from a node's own machine.
    var isLocal = false
}

extension ChangeOrder {
    /// For example `anna (10.0.0.9)`.
    static func author(_ json: JSONValue, client: String) -> String {
        let name = (json["from"].text ?? "").printable
        let author = client.isEmpty ? name : "\(name.isEmpty ? "an operator" : name) (\(client))"
        return String(author.cut(toBytes: Revision.Limit.fromBytes))
    }

    /// - Parameter client: the address that the request came from; empty: this machine.
    init(_ json: JSONValue, _ verb: ChangeRequest.Verb, client: String) throws(ChangeProblem) {
        self.init(
            isRollback: verb == .rollback, atMs: System.wallMilliseconds(), isPlan: verb == .plan,
            isLocal: client.isEmpty)
        func refuse(_ text: String) -> ChangeProblem { ChangeProblem(status: 400, description: text) }
        if isRollback {
            revision = json["revision"].isMissing ? nil : Int(clamping: json["revision"].count)
        } else {
            guard let text = json["text"].text else {
                throw refuse("\"text\" is missing: the whole configuration file")
            }
            guard text.utf8.count <= JSON5.Limit.bytes else { throw refuse("a configuration has at most 1 MiB") }
            self.text = Array(text.utf8)
        }
        name = String((json["name"].text ?? name).cut(toBytes: 1_024))
        note = String((json["note"].text ?? "").printable.cut(toBytes: Revision.Limit.noteBytes))
        from = Self.author(json, client: client)
        confirmSeconds = Int(clamping: json["confirmSeconds"].count)
        guard confirmSeconds <= Self.confirmSecondsMax else { throw refuse("\"confirmSeconds\" is more than a day") }
        (overwrites, isAtOnce) = (json["overwrite"].flag, isRollback || json["atOnce"].flag && !isPlan)
        (acceptsPlan, skipsCanary, precedesApply) = (
            json["yes"].flag, json["noCanary"].flag, json["precedesApply"].flag
        )
        ifRevision = json["ifRevision"].isMissing ? nil : Int(clamping: json["ifRevision"].count)
        let files = try json["files"].elements.map { (file: JSONValue) throws(ChangeProblem) -> CarriedFile in
            guard let path = file["path"].text, CarriedFiles.isPath(path),
                let bytes = (file["base64"].text).flatMap({ Base64.decode($0) })
            else { throw refuse("\"files\": each has a \"path\" below the configuration's folder, and \"base64\"") }
            return CarriedFile(path: path, mode: Int(clamping: file["mode"].count) & 0o777, bytes: bytes)
        }
        guard files.count <= CarriedFiles.countMax else {
            throw refuse("more than \(CarriedFiles.countMax) files can't travel")
        }
        self.files = files.isEmpty ? nil : CarriedFiles(files)
        guard self.files?.bytes.count ?? 0 <= History.bytesMax else {
            throw refuse("the files have more than \(Quantity.text(bytes: History.bytesMax)) together")
        }
    }
}

/// In which sections two texts of a configuration differ: by what they say, so that it can be told on any machine.
enum TextDifference {
    private static let comments = "comments"

    static func sections(from old: [UInt8], to new: [UInt8]) -> [String] {
        if old == new { return [] }
        guard let before = members(old), let after = members(new) else { return ["all of it"] }
        var names = after.map(\.key)
        names.append(contentsOf: before.map(\.key).filter { !names.contains($0) })
        func value(_ name: String, _ members: [JSON5.Member]) -> JSON5? { members.first { $0.key == name }?.value }
        let differing = names.filter { !isSame(value($0, before), value($0, after)) }
        return differing.isEmpty ? [comments] : differing
    }

    /// Sections of an edited text that would be lost with another one.
    static func lost(from former: [UInt8], edited: [UInt8], to new: [UInt8]) -> [String] {
        let edits = sections(from: former, to: edited)
        let changes = sections(from: edited, to: new)
        return edits.filter { changes.contains($0) || $0 == comments }
    }

    private static func members(_ text: [UInt8]) -> [JSON5.Member]? {
        guard let text = try? SavedText.decode(text),
            case .object(let members) = JSON5.parse(Array(text.utf8)).value?.content
        else { return nil }
        return members
    }

    /// Wherever they stand in their texts.
    private static func isSame(_ left: JSON5?, _ right: JSON5?) -> Bool {
        switch (left?.content, right?.content) {
        case (.array(let left), .array(let right)):
            return left.count == right.count && zip(left, right).allSatisfy { isSame($0, $1) }
        case (.object(let left), .object(let right)):
            return left.count == right.count
                && left.allSatisfy { member in
                    isSame(member.value, right.first { $0.key == member.key }?.value)
                }
        default: return left?.content == right?.content
        }
    }
}

// Difference: every key that differs between two configurations, with the `Impact` that its definition
// gives it. Pure.
//
// It compares the two texts, not the parsed values, so it can't miss a key. The key tables only supply defaults and impacts:
// a key that no table describes is still listed, with the impact of the key around it.

import NodeSupport
import Proxy

package struct KeyChange: Sendable, Equatable {
    package enum Kind: String, Sendable { case added, removed, changed }

    /// Such as `backends[db].balance` or `frontends[http].rules[0].path`.
    package let path: String
    package fileprivate(set) var kind = Kind.changed
    /// The keys of a list's element that is added or removed.
    package fileprivate(set) var members: [String] = []
    /// Such as `"single" -> "roundrobin"`, `added` or `removed`.
    package fileprivate(set) var text: String
    package var check: Impact.Check
    /// nil if the change needs no consent.
    package var harm: Impact.Harm?
    /// The key names another list of users, which has a user or a password that the former list lacks.
    package fileprivate(set) var admitsOtherUsers = false
}

package struct ConfigurationDifference {
    /// A key at its place in the configuration.
    private struct Site {
        var path: String
        var key: DocumentedKey
        /// The table of the objects in its value; nil if it has none.
        var table: DocumentedSection?
        var role = RuleRole.other
    }

    private static let valueBytesMax = 120
    private static let tables = Dictionary(
        ConfigurationManual.sections.map { ($0.path.replacing("[]", with: ""), $0) }
    ) { first, _ in first }
    /// The keys whose objects have the table of another key.
    private static let borrowedTables = [
        "backends.rules": "frontends.rules", "backends.compress": "frontends.compress",
        "backends.check.tls": "backends.tls", "leadership.checks.tls": "backends.tls",
        "frontends.tls.certificates": "certificates",
    ]
    /// By table, the keys that identify an element of a list. The later ones recognize a renamed element.
    static let identities = [
        "nodes[]": ["id"], "vip": ["address"], "frontends[]": ["name", "port"], "leadership.checks[]": ["name"],
        "backends[]": ["name", "servers", "discover"], "backends[].servers[]": ["id", "address"],
        "status.tokens[]": ["name"],
    ]

    package private(set) var changes: [KeyChange] = []
    /// The findings of the new configuration that the old one doesn't have, under any name.
    package private(set) var newGuardFindings: [GuardFinding] = []

    /// - Parameters:
    ///   - replacedFiles: the files that the change writes, relative to the configuration's directory.
    ///   - renamedBackends: the new name of each backend that keeps its servers under another one.
    ///   - successors: the backends that take the traffic of another one, and so should keep its guards.
    package init(
        from old: Configuration, to new: Configuration, replacedFiles: [String] = [],
        renamedBackends: [String: String] = [:], successors: [(old: String, new: String)] = []
    ) {
        guard let root = Self.tables[""] else { return }
        let written = old.keyValues(beside: new, replacedFiles, 0)
        let after = new.keyValues(beside: old, replacedFiles, 1)
        // A new name does no harm, so the harm is that of the change which remains after the renaming.
        let before = written.renaming(files: Self.renamedFiles(from: written, to: after), backends: renamedBackends)
        changes = Self.members(before, after, of: root, in: nil)
        let lineage = GuardLineage(
            old.guardFindings, written: written, renamed: before, new: after, successors: successors)
        newGuardFindings = new.guardFindings.filter(lineage.isNew)
        if before != written {
            let (paths, asWritten) = (Set(changes.map(\.path)), Self.members(written, after, of: root, in: nil))
            let texts = Dictionary(grouping: asWritten, by: \.path).compactMapValues {
                $0.count == 1 ? $0[0].text : nil
            }
            for (index, change) in changes.enumerated() where change.path.hasSuffix(".backend") {
                changes[index].text = texts[change.path] ?? change.text
            }
            changes += asWritten.filter { !paths.contains($0.path) }.map {
                KeyChange(path: $0.path, kind: $0.kind, members: $0.members, text: $0.text, check: $0.check)
            }
        }
        guard let table = Self.tables["backends"], !successors.isEmpty else { return }
        let backends = [before, after].map { root in
            Dictionary(root["backends"].values.map { ($0["name"].text, $0) }) { first, _ in first }
        }
        var known = Set(changes.map(\.path))
        for (former, name) in successors {
            for key in table.keys where ["rules", "balance"].contains(key.name) {
                let site = Site(path: "backends[\(name)].\(key.name)", key: key, table: Self.table(of: key, in: table))
                changes += Self.compare(
                    backends[0][former]?[key.name] ?? .absent, backends[1][name]?[key.name] ?? .absent, site
                )
                .filter { ($0.harm != nil || $0.admitsOtherUsers) && known.insert($0.path).inserted }
                .map {
                    KeyChange(
                        path: $0.path, kind: $0.kind, members: $0.members,
                        text: "\($0.text), compared with backend \(former)", check: $0.check,
                        harm: $0.harm, admitsOtherUsers: $0.admitsOtherUsers)
                }
            }
        }
    }

    /// Whether a change of this top-level key can make a difference to a request.
    package static func affectsRequests(_ section: String) -> Bool {
        tables[""]?.keys.first { $0.name == section }.map { [.sample, .canary].contains($0.impact.check) } ?? true
    }

    /// By former name, the files that are no longer named, and whose content a file of the new configuration has.
    private static func renamedFiles(from old: KeyValue, to new: KeyValue) -> [String: KeyValue.File] {
        let (before, after) = (Set(old.files), Set(new.files).sorted { $0.name < $1.name })
        let (former, names) = (Set(before.map(\.name)), Set(after.map(\.name)))
        return before.filter { !names.contains($0.name) }.reduce(into: [:]) { renamed, file in
            let same = after.filter(file.hasSameContent)
            renamed[file.name] = same.first { !former.contains($0.name) } ?? same.first
        }
    }

    private static func table(of key: DocumentedKey, in table: DocumentedSection) -> DocumentedSection? {
        let path = table.path.isEmpty ? key.name : "\(table.path.replacing("[]", with: "")).\(key.name)"
        return tables[path] ?? borrowedTables[path].flatMap { tables[$0] }
    }

    private static func members(
        _ old: KeyValue, _ new: KeyValue, of table: DocumentedSection, in parent: Site?
    ) -> [KeyChange] {
        let names = Set((old.members ?? [:]).keys).union((new.members ?? [:]).keys).subtracting([
            ConfigurationSchema.key
        ])
        return names.filter { old[$0] != new[$0] }.sorted().flatMap { name -> [KeyChange] in
            let keys = table.keys + (tables["\(table.path.replacing("[]", with: "")) in mode tcp"]?.keys ?? [])
            let check = parent?.key.impact.check ?? .canary
            let key = keys.first { $0.name == name } ?? DocumentedKey(undescribed: name, check)
            let path = parent.map { "\($0.path).\(name)" } ?? name
            return compare(
                value(of: name, in: old), value(of: name, in: new),
                Site(path: path, key: key, table: Self.table(of: key, in: table), role: parent?.role ?? .other))
        }
    }

    /// Two defaults are in no table: `burst` is the number in `rate`, and a check with a `path` has the type `http`.
    private static func value(of name: String, in object: KeyValue) -> KeyValue {
        if name == "type", object[name] == .absent, object["path"].isSet { return .text("http") }
        guard name == "burst", object[name] == .absent,
            let events = object["rate"].text.flatMap(Quantity.spelledRate)?.events
        else { return object[name] }
        return .number(Double(events))
    }

    private static func compare(_ old: KeyValue, _ new: KeyValue, _ site: Site) -> [KeyChange] {
        let standard = KeyValue(site.key.standard.flatMap { JSON5.parse(Array($0.utf8)).value })
        let (old, new) = (old == .absent ? standard : old, new == .absent ? standard : new)
        if isSame(old, new, site.key.syntax) { return [] }
        let harm = site.key.impact.harm(from: old, to: new, role: site.role)
        let kind: KeyChange.Kind = if old == .absent { .added } else if new == .absent { .removed } else { .changed }
        let whole = KeyChange(
            path: site.path, kind: kind, text: describe(old, new, site.key), check: site.key.impact.check, harm: harm,
            admitsOtherUsers: site.key.name == "users" && new.isOtherFileWithNewLogins(than: old))
        guard let table = site.table else { return [whole] }
        var inner: [KeyChange]
        if old.isList || new.isList || identities[table.path] != nil {
            inner = elements(old.values, new.values, of: table, in: site)
        } else {
            inner = members(old, new, of: table, in: site)
            if site.key.isOffByDefault || [old, new].contains(.flag(false)), old.isSet != new.isSet {
                // The keys of a feature that was off had nothing to protect.
                if new.isSet { for index in inner.indices { inner[index].harm = nil } }
                return [whole] + inner
            }
            if inner.isEmpty, [old, new].contains(where: { $0 != .absent && $0.members == nil }) { return [whole] }
        }
        for index in inner.indices { inner[index].harm = inner[index].harm ?? harm }
        return inner
    }

    /// Another spelling of a duration or a size, or a list in place of its only element, changes nothing.
    private static func isSame(_ old: KeyValue, _ new: KeyValue, _ syntax: Syntax) -> Bool {
        if case .duration = syntax, let span = old.text.flatMap(Quantity.spelledDuration) {
            return span == new.text.flatMap(Quantity.spelledDuration)
        }
        if case .size = syntax, let size = old.text.flatMap(Quantity.spelledBytes) {
            return size == new.text.flatMap(Quantity.spelledBytes)
        }
        return old == new || (old.isList || new.isList) && old.values == new.values && old.isSet
    }

    private static func describe(_ old: KeyValue, _ new: KeyValue, _ key: DocumentedKey) -> String {
        // Texts and the arguments of commands may be secrets.
        func shown(_ value: KeyValue) -> String? {
            guard key.files != .command, !key.form.contains("TEXT"), !["HEX", "SECRET_URL"].contains(key.form) else {
                return nil
            }
            return value.shown.flatMap { $0.utf8.count <= valueBytesMax ? $0.printable : nil }
        }
        if old == .absent { return shown(new).map { "set to \($0)" } ?? "added" }
        if new == .absent { return shown(old).map { "removed (was \($0))" } ?? "removed" }
        guard let was = shown(old), let will = shown(new) else { return "changed" }
        return was == will ? "the content of \(will) changes" : "\(was) -> \(will)"
    }

    private static func elements(
        _ oldWritten: [KeyValue], _ newWritten: [KeyValue], of table: DocumentedSection, in site: Site
    ) -> [KeyChange] {
        let identity = identities[table.path] ?? []
        let old = expanded(oldWritten, beside: newWritten, of: table)
        let new = expanded(newWritten, beside: oldWritten, of: table)
        let pairing = ListPairing(old, new, identity: identity)
        let isRules = site.key.name == "rules"
        let roles = isRules ? RuleRole.roles(of: old) : old.map { _ in .other }
        func path(_ list: [KeyValue], _ index: Int) -> String {
            "\(site.path)[\(identity.first.flatMap { list[index][$0].text }?.printable ?? "\(index)")]"
        }
        func line(_ list: [KeyValue], _ index: Int, _ kind: KeyChange.Kind, harm: Impact.Harm? = nil) -> KeyChange {
            let keys = (list[index].members ?? [:]).keys.sorted()
            return KeyChange(
                path: path(list, index), kind: kind, members: keys,
                text: "\(kind.rawValue) (\(keys.joined(separator: ", ")))", check: site.key.impact.check, harm: harm)
        }
        var changes = pairing.removed.map {
            line(
                old, $0, .removed,
                harm: roles[$0] == .other ? nil : roles[$0] == .denies ? Impact.weakensGuard : Impact.locksOut)
        }
        for (index, origin) in pairing.origins.enumerated() {
            guard let origin else {
                changes.append(line(new, index, .added))
                continue
            }
            if old[origin] == new[index] { continue }
            let element = Site(path: path(new, index), key: site.key, role: roles[origin])
            changes += members(old[origin], new[index], of: table, in: element)
            if table.path == "frontends[]" { changes += bypasses(from: old[origin], to: new[index], at: element.path) }
        }
        if pairing.isReordered {
            changes.append(KeyChange(path: site.path, text: "reordered", check: site.key.impact.check))
        }
        return changes
    }

    /// Expands the short forms of a list's elements. A server without an id is named by its address, unless the other list
    /// spells out its id.
    private static func expanded(_ list: [KeyValue], beside others: [KeyValue], of table: DocumentedSection)
        -> [KeyValue]
    {
        if table.path == "backends[]" { return list.map(\.withImpliedTLS) }
        guard table.path == "backends[].servers[]" else { return list }
        let ids = Dictionary(others.map { ($0["id"].text, $0["id"]) }) { first, _ in first }
        return list.map { value in
            guard let target = value.text ?? value["address"].text else { return value }
            var members = value.members ?? [:]
            members["address"] = .text(target)
            if members["id"] == nil {
                members["id"] = ids[Configuration.Server.id(ofShortForm: target)] ?? .text(target)
            }
            return .object(members)
        }
    }

    /// The new ways to a backend that a frontend's rules protect: a rule before one that yields, or a default backend.
    private static func bypasses(from old: KeyValue, to new: KeyValue, at path: String) -> [KeyChange] {
        let (before, after) = (old["rules"].values, new["rules"].values)
        let roles = RuleRole.roles(of: before)
        if roles.allSatisfy({ $0 == .other }) { return [] }
        func bypass(_ key: String, _ text: String) -> KeyChange {
            KeyChange(path: "\(path).\(key)", text: text, check: .sample, harm: Impact.weakensGuard)
        }
        let restricted = Set(zip(before, roles).filter { $1 == .admits }.map(\.0["backend"]))
        let routed = Set(([old] + old["routes"].values).map(\.["backend"]))
        let origins = ListPairing(before, after, identity: []).origins
        let guards = origins.enumerated().compactMap { index, origin in
            origin.flatMap { roles[$0] == .denies ? (index: index, origin: $0) : nil }
        }
        let yielding = guards.filter { RuleRole.yields(after[$0.index]) }
        var changes = after.indices.compactMap { index -> KeyChange? in
            let (rule, backend) = (after[index], after[index]["backend"])
            guard backend.isSet else { return nil }
            let unchanged = origins[index].flatMap { before[$0] == rule ? $0 : nil } ?? .max
            let passed = yielding.first { later in
                later.index > index && unchanged > later.origin && RuleRole.mayOverlap(rule, after[later.index])
                    && (routed.contains(backend) || restricted.contains(backend)
                        || before[later.origin...].contains { $0["backend"] == backend })
            }
            return passed.map { bypass("rules[\(index)]", "chooses the backend before rules[\($0.index)] applies") }
        }
        if guards.isEmpty, new["backend"] != old["backend"], restricted.contains(new["backend"]) {
            changes.append(bypass("backend", "gives all clients a backend that rules gave only to some"))
        }
        return changes
    }
}

extension Configuration {
    /// The text as values, in which each named file has entries that differ from `other`'s if its content does.
    /// - Parameter side: the entry of a file that only this configuration has.
    fileprivate func keyValues(beside other: Configuration, _ replacedFiles: [String], _ side: Int) -> KeyValue {
        let replaced = replacedFiles.compactMap { Disk.relative("\(Disk.parent(of: file))/\($0)", to: "/") }
        var known: [String: KeyValue.File] = [:]
        var files: [Int: [(column: Int, file: KeyValue.File)]] = [:]
        for named in source.namedFiles {
            let file =
                named.content ?? known[named.name]
                ?? KeyValue.File(
                    name: named.name, entries: entries(of: named, beside: other, replaced, side),
                    content: renamedCABundle(named, beside: other),
                    networks: source.addressFiles.first { $0.list.name == named.name }?.list.set,
                    clientCAs: clientCABundle(named)?.fingerprints)
            known[named.name] = file
            files[named.position.line, default: []].append((named.position.column, file))
        }
        return KeyValue(
            (try? SavedText.decode(source.text)).flatMap { JSON5.parse(Array($0.utf8)).value }, files: files)
    }

    /// A hash of the certificates of a `clientCA` file that `other` doesn't name; 0 for any other file.
    private func renamedCABundle(_ named: NamedFile, beside other: Configuration) -> Int {
        if other.source.namedFiles.contains(where: { $0.name == named.name }) { return 0 }
        return clientCABundle(named)?.clientFingerprints.hashValue ?? 0
    }

    private func clientCABundle(_ named: NamedFile) -> CABundle? {
        guard named.key.hasSuffix(".clientCA"),
            let index = frontends.indices.first(where: { named.key.hasPrefix("frontends[\($0)]") })
        else { return nil }
        return frontends[index].tlsOptions?.clientCABundle
    }

    private func entries(of named: NamedFile, beside other: Configuration, _ replaced: [String], _ side: Int) -> Set<
        Int
    > {
        let path = replaced.isEmpty ? "" : Disk.relative(named.path, to: "/") ?? ""
        var differs = replaced.contains { $0 == path || $0.hasPrefix(path + "/") }
        let lists = [self, other].compactMap { $0.source.addressFiles.first { $0.list.name == named.name }?.list.set }
        if differs, lists.count == 2 { differs = !lists[0].hasSameNetworks(as: lists[1]) }
        return differs ? [named.name.hashValue, side] : [named.name.hashValue]
    }
}

extension DocumentedKey {
    fileprivate init(undescribed name: String, _ check: Impact.Check) {
        self.init(
            name: name, syntax: "TEXT", meaning: "", standard: nil, isRequired: false, files: nil,
            impact: Impact(check), isOffByDefault: false)
    }
}

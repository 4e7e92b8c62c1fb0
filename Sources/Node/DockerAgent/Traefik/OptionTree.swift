// OptionTree: Traefik's options from a file, arguments, variables or labels. Keys have no case. Reading an option marks
// it, so the options that no code understands remain, and can be named.

import NodeSupport

final class OptionTree {
    static let depthMax = 24

    /// As written. The elements of a list have their index.
    let key: String
    var value: String?
    var children: [OptionTree] = []
    var isList = false
    private var isRead = false

    init(key: String = "") { self.key = key }

    /// The option at a path such as `tls.domains[0].main`, which is created if it is missing.
    func insert(_ path: some StringProtocol) -> OptionTree {
        path.split(maxSplits: Self.depthMax) { ".[]".contains($0) }.reduce(self) { parent, key in
            if let known = parent.child(String(key)) { return known }
            let added = OptionTree(key: String(key))
            parent.children.append(added)
            return added
        }
    }

    subscript(path: String) -> OptionTree? {
        path.split(separator: ".").reduce(Optional(self)) { $0?.child(String($1)) }
    }

    func members(_ path: String) -> [OptionTree] {
        self[path]?.isRead = true
        return self[path]?.children ?? []
    }

    /// nil if the option is missing or empty.
    func text(_ path: String) -> String? {
        self[path]?.isRead = true
        return self[path]?.value.flatMap { $0.trimmed.isEmpty ? nil : String($0.trimmed) }
    }

    func flag(_ path: String) -> Bool? { text(path).map { ["true", "t", "1"].contains($0.lowercased()) } }

    /// Whether a section is present, and not set to `false`.
    func isEnabled(_ path: String) -> Bool { flag(path) ?? (self[path] != nil) }

    /// A list, or a text with commas.
    func list(_ path: String) -> [String] {
        let texts = [[text(path)], members(path).map { $0.text("") }].joined().compactMap(\.self)
        return texts.flatMap { $0.split(separator: ",") }.map { String($0.trimmed) }.filter { !$0.isEmpty }
    }

    /// The keys directly below this option that aren't among these.
    func keys(besides known: [String]) -> [String] {
        let folded = known.map { $0.lowercased() }
        return children.map(\.key).filter { !folded.contains($0.lowercased()) }
    }

    /// Marks these options and all below them.
    func ignore(_ paths: String...) {
        for option in paths.compactMap({ self[$0] }) {
            option.isRead = true
            for child in option.children { child.ignore("") }
        }
    }

    /// The paths of the options that haven't been read, without their values, which may be secret. It marks them.
    func takeUnread() -> [String] {
        defer { ignore("") }
        return children.flatMap { child -> [String] in
            if child.children.isEmpty { return child.isRead ? [] : [child.key] }
            let inner = child.takeUnread()
            return child.isList && !inner.isEmpty ? [child.key] : inner.map { "\(child.key).\($0)" }
        }
    }

    /// The options below this one as labels have them: keys with dots, and lists with commas.
    var flattened: [(key: String, value: String)] {
        children.flatMap { child -> [(key: String, value: String)] in
            let elements = child.children.compactMap(\.value)
            if child.isList, !elements.isEmpty, elements.count == child.children.count {
                return [(child.key, elements.joined(separator: ","))]
            }
            if let value = child.value, child.children.isEmpty { return [(child.key, value)] }
            return child.flattened.map { ("\(child.key).\($0.key)", $0.value) }
        }
    }

    private func child(_ key: String) -> OptionTree? {
        let wanted = key.lowercased()
        return children.first { $0.key.lowercased() == wanted }
    }
}

/// Why a part of Traefik's configuration can't be read, and the remedy.
struct UnreadableOptions: Error {
    let text: String

    init(_ text: String) { self.text = text }
}

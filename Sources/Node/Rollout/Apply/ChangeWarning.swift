// ChangeWarning: a node's remark that doesn't stop a change of the configuration. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

struct ChangeWarning: Sendable, Hashable {
    let text: String
    let kind: WarningKind

    /// A warning that is only shown.
    init(_ text: String) {
        self.text = text
        kind = .other
    }

    /// A warning of another node, which sends only the text.
    init(received text: String) {
        self.text = text
        kind = WarningKind(received: text)
    }

    init(editOf file: String, locksOut: Bool) {
        text = "file \(file.printable)\(WireText.edited)\(locksOut ? WireText.locksOut : "")"
        kind = .edit(locksOut: locksOut)
    }

    init(notRestored path: String, because reason: String) {
        text = "\(path.printable)\(WireText.notRestored), because \(reason)"
        kind = .notRestored(path: path.printable)
    }
}

extension [ChangeWarning] {
    /// Appends warnings that are only shown.
    mutating func add(_ texts: some Sequence<String>) { self += texts.map { ChangeWarning($0) } }

    mutating func add(_ text: String) { append(ChangeWarning(text)) }
}

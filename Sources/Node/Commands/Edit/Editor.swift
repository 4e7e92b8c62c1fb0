// Editor: runs the operator's text editor on a file, on this command's terminal.

import Glibc
import NodeRollout
import NodeSupport

struct Editor {
    /// `editor` is the administrator's choice on Debian and Ubuntu.
    private static let usual = ["editor", "nano", "vim", "vi"]

    /// A shell command, which may have arguments.
    private let command: String

    init() throws(ChangeError) {
        let chosen = ["VISUAL", "EDITOR"].compactMap(Environment.variable).first { !$0.trimmed.isEmpty }
        guard let command = chosen ?? Self.usual.first(where: { Subprocess.find($0) != nil }) else {
            throw ChangeError(description: "found no editor: set EDITOR, or install nano or vi")
        }
        self.command = command
    }

    /// Waits until the editor exits. Meanwhile system(3) leaves Ctrl-C to the editor.
    /// - Throws: if the editor fails, which is also how `:cq` in vi aborts an edit.
    func open(_ path: String) throws(ChangeError) {
        // The shell in between must survive Ctrl-C too. Unlike an ignored signal, a trap doesn't pass to the editor.
        if system("trap : INT QUIT; \(command) \(path.shellWord)") == 0 { return }
        throw ChangeError(
            description: "nothing changed: the editor `\(command)` failed or was aborted; VISUAL or EDITOR selects it")
    }
}

extension String {
    /// The text as one word of a shell command, quoted only if necessary.
    var shellWord: String {
        let isPlain = !isEmpty && allSatisfy { $0.isLetter || $0.isNumber || "-_./:=,@".contains($0) }
        return isPlain ? self : "'\(replacing("'", with: "'\\''"))'"
    }
}

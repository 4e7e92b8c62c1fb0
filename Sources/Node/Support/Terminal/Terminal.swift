// Terminal: the size and capabilities of the terminal on stdout, for commands that draw.

import CLinux
import Glibc

package enum Terminal {
    /// nil when stdout isn't a terminal.
    package static var size: (columns: Int, rows: Int)? {
        guard Console.isTerminal else { return nil }
        var columns: Int32 = 0
        var rows: Int32 = 0
        guard clinux_terminal_size(STDOUT_FILENO, &columns, &rows) == 0 else { return (80, 24) }
        return (Int(columns), Int(rows))
    }

    /// Whether stdout can be drawn over: a terminal that knows the usual control sequences.
    package static var canRedraw: Bool { Console.isTerminal && Environment.variable("TERM") != "dumb" }

    /// Shows a long text in `PAGER` or `less`, or prints it if there is no pager or nobody can scroll.
    package static func page(_ text: String) {
        let command = Environment.variable("PAGER") ?? "less -F"
        let program = String(command.trimmed.prefix { $0 != " " })
        let exists =
            program.contains("/") ? access(program, X_OK) == 0 : !program.isEmpty && Subprocess.find(program) != nil
        guard canRedraw, Console.canAsk, exists, let pager = popen(command, "w") else {
            Console.raw(text)
            return
        }
        // Ctrl-C belongs to the pager, which would otherwise share the terminal with the shell.
        _ = signal(SIGINT, SIG_IGN)
        fputs(text, pager)
        pclose(pager)
    }

    /// Whether colour is wanted: a terminal that isn't dumb, and no NO_COLOR (no-color.org).
    package static var hasColour: Bool {
        canRedraw && (Environment.variable("NO_COLOR") ?? "").isEmpty
    }
}

// TextComparison: compares texts with the system's `diff` and `diff3`. Used by `triad diff` and `triad edit`.

import Glibc
package import NodeSupport
import Proxy

package enum TextComparison {
    /// - Returns: the command's exit code.
    package static func print(
        _ old: String, named oldName: String, with new: String, named newName: String
    ) throws(DiskError) -> Int32 {
        let folder = Environment.variable("TMPDIR") ?? "/tmp"
        let path = "\(folder)/triad-\(UInt64.random(in: 0...UInt64.max))"
        let disk = Disk()
        defer { for name in ["old", "new"] { try? disk.remove("\(path).\(name)") } }
        for (name, text) in [("old", old), ("new", new)] { try disk.replace("\(path).\(name)", with: Array(text.utf8)) }
        let words = ["-u", "--label", oldName, "--label", newName, "\(path).old", "\(path).new"]
        do {
            let text = try output(of: "diff", words).text
            Console.raw(Terminal.size == nil ? text : Printable.lines(text))
            return 0
        } catch {
            Console.error("triad diff: \(error)")
            return 1
        }
    }

    /// Runs `diff` or `diff3`. Both exit with 1 for differences or overlaps, and with 2 for an error.
    package static func output(of program: String, _ arguments: [String]) throws(ChangeError) -> (
        text: String, differs: Bool
    ) {
        guard Subprocess.find(program) != nil else {
            throw ChangeError(description: "`\(program)` is missing: install diffutils")
        }
        // The limits of the texts also limit the output.
        guard let (text, end) = Subprocess.output(of: program, arguments, timeoutMs: 10_000, bytesMax: .max) else {
            throw ChangeError(description: "`\(program)` took more than 10s, because the texts differ too much")
        }
        guard [.exited(0), .exited(1)].contains(end) else {
            throw ChangeError(description: "`\(program)` failed (\(end)): \(text.prefix(200).printable)")
        }
        return (text, end != .exited(0))
    }
}

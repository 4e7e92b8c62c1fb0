// TextComparison: prints the difference between two texts with the system's `diff -u`. Used by `triad diff`.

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
        guard let output = Subprocess.output(of: "diff", words, timeoutMs: 10_000), output.end == .exited(1) else {
            Console.error("triad diff: can't run `diff`: install diffutils")
            return 1
        }
        Console.raw(Terminal.size == nil ? output.text : Printable.lines(output.text))
        return 0
    }
}

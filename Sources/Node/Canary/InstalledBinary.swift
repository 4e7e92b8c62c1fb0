// InstalledBinary: the file that this process's program came from. After an upgrade another one stands there.

import CLinux
import Glibc
import NodeBase
import Proxy

enum InstalledBinary {
    private static let patienceMs: UInt64 = 10_000
    private static let goneMark = " (deleted)"

    /// As it was when this was asked first, at the start: the kernel follows a file that is renamed.
    static let path: String = {
        var name = [CChar](repeating: 0, count: Int(PATH_MAX))
        let count = readlink("/proc/self/exe", &name, name.count)
        let text = String(decoding: name.prefix(max(0, count)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return text.hasSuffix(goneMark) ? String(text.dropLast(goneMark.count)) : text
    }()

    /// What the program says of itself that stands there now.
    /// - Throws: why it can't be run.
    static func version() throws(NodeProblem) -> String {
        let said = Subprocess.output(of: "sh", ["-c", "exec \"$0\" version", path], patienceMs: patienceMs)
        guard let said, said.end == .exited(0), let words = said.text.split(separator: "\n").first,
            words.hasPrefix("triad ")
        else {
            let why = said.map { "\($0.end): \($0.text.prefix(200).printable)" } ?? "no answer"
            throw NodeProblem(description: "\(path) can't be run (\(why)): install the program again")
        }
        return String(words.dropFirst("triad ".count))
    }
}

extension Runtime {
    /// Replaces the stopped process with the installed binary, with the same pid and arguments. Returns only if that fails.
    func beginAnew() {
        // Two fences of one node must not run at once.
        for _ in 0..<2_000 {
            guard let process = fence?.process, !Subprocess.reap(process) else { break }
            usleep(1_000)
        }
        clinux_begin_anew(InstalledBinary.path)
    }
}

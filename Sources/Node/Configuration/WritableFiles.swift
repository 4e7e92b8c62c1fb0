// WritableFiles: files that a node trusts, and that others than their owner can write. Whoever writes one decides what the node does,
// which often runs as root. For `triad check`.

import Glibc
import NodeBase

package enum WritableFiles {
    /// A file, and where the configuration names it.
    private struct Named {
        var file: String
        var position: JSON5.Position?
        var path = ""
    }

    /// The configuration's own file, and each that it names: keys, tokens, passwords, certificates, programs.
    package static func problems(of configuration: Configuration) -> [ConfigurationProblem] {
        var named = [Named(file: configuration.file)]
        named += configuration.source.namedFiles.filter { !$0.kind.isWritten }.sorted { $0.position < $1.position }.map
        {
            Named(file: $0.path, position: $0.position, path: $0.key)
        }
        // Programs of platforms read them as a shell does.
        named += configuration.vips.compactMap(\.platform).map { Named(file: configuration.credentials(of: $0)) }
        // Those in folders of certificates, too.
        named += configuration.source.files.map { Named(file: $0.path) }
        var seen: Set<String> = []
        return named.compactMap { entry in
            guard seen.insert(entry.file).inserted, let problem = problem(of: entry.file) else { return nil }
            return ConfigurationProblem(
                file: configuration.file, position: entry.position, path: entry.path, text: problem)
        }
    }

    /// nil: only the owner can write it, or it isn't there.
    private static func problem(of file: String) -> String? {
        guard let own = Disk.mode(of: file) else { return nil }
        if own & 0o022 != 0 {
            return "others than its owner can write \(file), and so decide what this node does: chmod go-w \(file)"
        }
        let folder = Disk.parent(of: file)
        // With the sticky bit, as /tmp has it, nobody can replace the files of others.
        guard let around = Disk.mode(of: folder), around & 0o022 != 0, around & mode_t(S_ISVTX) == 0 else { return nil }
        return "others than its owner can write the folder \(folder), and so replace \(file): chmod go-w \(folder)"
    }
}

extension Configuration {
    /// What a platform's program finds its rights in: `/etc/triad/hetzner.env` for the program `hetzner`.
    package func credentials(of program: String) -> String {
        let file = Disk.absolute(file)
        let folder = file.lastIndex(of: "/").map { file[...$0] } ?? "/"
        return "\(folder)\(program.split(separator: "/").last ?? "platform").env"
    }
}

// WritableFiles: finds files that a node trusts but that group or others can write, for `triad check`. Write access to
// such a file gives control over the node, which often runs as root.

import Glibc
import NodeSupport

package enum WritableFiles {
    /// A file, and where the configuration names it.
    private struct Named {
        var file: String
        var position: JSON5.Position?
        var path = ""
    }

    /// Checks the configuration file and every file that it names: keys, tokens, passwords, certificates and scripts.
    package static func problems(of configuration: Configuration) -> [ConfigurationError] {
        var named = [Named(file: configuration.file)]
        named += configuration.source.namedFiles.filter { !$0.kind.isWritten }.sorted { $0.position < $1.position }.map
        {
            Named(file: $0.path, position: $0.position, path: $0.key)
        }
        // Platform scripts source their credentials files as shell code.
        named += configuration.vips.compactMap(\.platform).map { Named(file: configuration.credentials(of: $0)) }
        // Includes the files in certificate directories.
        named += configuration.source.files.map { Named(file: $0.path) }
        var seen: Set<String> = []
        return named.compactMap { entry in
            guard seen.insert(entry.file).inserted, let problem = problem(of: entry.file) else { return nil }
            return ConfigurationError(
                file: configuration.file, position: entry.position, path: entry.path, text: problem)
        }
    }

    /// nil: only the owner can write it, or it isn't there.
    private static func problem(of file: String) -> String? {
        guard let own = Disk.mode(of: file) else { return nil }
        if own & 0o022 != 0 {
            return "\(file) is writable by group or others, who could then control this node: chmod go-w \(file)"
        }
        let folder = Disk.parent(of: file)
        // With the sticky bit, as on /tmp, users can't replace each other's files.
        guard let around = Disk.mode(of: folder), around & 0o022 != 0, around & mode_t(S_ISVTX) == 0 else { return nil }
        return "the directory \(folder) is writable by group or others, who could replace \(file): chmod go-w \(folder)"
    }
}

extension Configuration {
    /// The credentials file of a platform script: `/etc/triad/hetzner.env` for the script `hetzner`.
    package func credentials(of program: String) -> String {
        let file = Disk.absolute(file)
        let folder = file.lastIndex(of: "/").map { file[...$0] } ?? "/"
        return "\(folder)\(program.split(separator: "/").last ?? "platform").env"
    }
}

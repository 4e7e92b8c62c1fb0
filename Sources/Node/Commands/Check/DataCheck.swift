// DataCheck: `triad check-data DIR`, which tells whether this binary can open a data directory. Before a restart, a node
// asks the installed binary, which may be another version. So the command's name and exit codes must never change.

import NodeRollout
import NodeStorage
package import NodeSupport

package enum DataCheck {
    package static let command = Subcommand(
        name: InstalledBinary.dataCheckCommand,
        summary: "check that this version of Triad can open a node's data directory",
        positionals: [.init(name: "DIR", values: .file)],
        details: [
            "Changes nothing, and works while the node runs. The exit code is 1 if the data is damaged or from a newer version.",
            "`triad restart` runs this check with the installed binary.",
        ]
    ) { arguments in
        let directory = arguments.required("DIR")
        do throws(StorageError) {
            guard let state = try StorageFile.inspect(directory) else {
                throw StorageError(description: "\(directory) has no file `log`; name a node's data directory")
            }
            try state.requireReadableSnapshot(in: directory)
            Console.out("\(directory): ok: triad \(Version.text) can open it")
            return 0
        } catch {
            Console.error(error.description)
            return 1
        }
    }
}

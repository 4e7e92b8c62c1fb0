// HistoryCommand: `triad history`: the last revisions of the configuration, as a node lists them.

import NodeAdminAPI
import NodeHTTPClient
package import NodeSupport

package enum HistoryCommand {
    package static let command = Subcommand(
        name: "history", summary: "list the last revisions of the configuration",
        options: [.flag("json", "print JSON: `revision`, `revisions` and `change` of the status")]
            + AdminCommands.options,
        details: ["The author and note of each revision are shown only with the admin token."],
        run: { (arguments) throws(UsageError) in
            let cluster = try ClusterClient(arguments)
            do throws(HTTPError) {
                let (report, bytes) = try StatusCommand.fetch(cluster, isBrief: true, token: .always)
                if arguments.has("json") {
                    StatusCommand.print(["revision", "revisions", "change"], of: StatusCommand.json(bytes))
                    return 0
                }
                let table = StatusTable(width: Terminal.size?.columns, usesColour: Terminal.hasColour)
                Console.out(table.revisions(of: report).joined(separator: "\n"))
                return 0
            } catch {
                Console.error("triad history: \(error)")
                return 1
            }
        })
}

// HistoryCommand: `triad history`: the last revisions of the configuration, as a node lists them.

import NodeHTTPClient
package import NodeSupport

package enum HistoryCommand {
    package static let command = Subcommand(
        name: "history", summary: "list the last revisions of the configuration", options: AdminCommands.options,
        details: ["The author and note of each revision are shown only with the admin token."],
        run: { (arguments) throws(UsageError) in
            var client = try StatusCommand.client(arguments)
            do throws(HTTPError) {
                client.token = try AdminCommands.token(arguments["token-file"])
                let report = try StatusCommand.fetch(client).0
                let table = StatusTable(width: Terminal.size?.columns, usesColour: Terminal.hasColour)
                Console.out(table.revisions(of: report).joined(separator: "\n"))
                return 0
            } catch {
                Console.error("triad history: \(error)")
                return 1
            }
        })
}

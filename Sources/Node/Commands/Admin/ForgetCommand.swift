// ForgetCommand: `triad forget NODE` lets the survivor of a pair continue as a cluster of one.

import Gossip
import NodeAdminAPI
import NodeRollout
package import NodeSupport
import Proxy

package enum ForgetCommand {
    package static let command = Subcommand(
        name: "forget", summary: "let the survivor of a pair continue without the other node",
        positionals: [.init(name: "NODE", values: .node)],
        options: AdminCommands.options + [.flag("yes", "consent without a prompt")],
        details: [
            "Run it on the node that serves alone. Changes and certificate renewals then work again, and clients notice nothing.",
            "Keep NODE switched off, or wipe its data directory. `triad invite --pair` adds a second machine again.",
        ],
        run: { (arguments) throws(UsageError) in
            let node = arguments.required("NODE")
            try AdminCommands.checkNodeID(node)
            let isPrompted = !arguments.has("yes") && Console.canAsk
            if isPrompted, !Console.ask("\(ForgetProcedure.consequence(for: node)). Forget \(node)? [y/N] ") {
                Console.error("triad forget: nothing was changed")
                return 1
            }
            var writer = JSONWriter()
            writer.object { writer in
                writer.field("node", node)
                writer.field("yes", arguments.has("yes") || isPrompted)
                writer.field("from", Environment.user)
            }
            let request = AdminRequest.configuration(ChangeRequest(verb: .forget, body: writer.bytes))
            return try AdminCommands.send(request, "forget", arguments)
        })
}

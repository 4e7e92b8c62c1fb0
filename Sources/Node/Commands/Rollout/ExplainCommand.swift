// ExplainCommand: `triad explain URL` shows how a node, or a configuration file, would treat one request.

import NodeAdminAPI
import NodeConfiguration
import NodeRollout
package import NodeSupport

package enum ExplainCommand {
    package static let command = Subcommand(
        name: "explain", summary: "show the frontend, the matching rules and the backend or response for a request",
        positionals: [.init(name: "URL")],
        options: [
            .value("method", "METHOD", "the request's method; by default GET"),
            .repeatable("header", "'NAME: VALUE'", "a header of the request; may be repeated"),
            .repeatable(
                "identity", "'NAME: VALUE'",
                "a header that the login service or the client's certificate supplies; may be repeated"),
            .value("from", "ADDRESS", "the client's IP address; by default \(Explanation.defaultClient)"),
            .value("alpn", "PROTOCOLS", "for mode tcp: the ALPN protocols that the client offers, such as h2,http/1.1"),
            .value("config", "FILE", "use this configuration file instead of querying a node", .file),
        ] + AdminCommands.options,
        details: [
            "URL begins with http://, https:// or, for a frontend of mode tcp, tcp://. The request is not sent to any server.",
            "Limits per source and the health of servers are not considered.",
        ],
        run: { (arguments) throws(UsageError) in
            var explanation = try Explanation(
                url: arguments.required("URL"), method: arguments["method"],
                fields: (arguments["header"] ?? "").split(whereSeparator: \.isNewline).map(String.init),
                identity: (arguments["identity"] ?? "").split(whereSeparator: \.isNewline).map(String.init),
                client: arguments["from"])
            explanation.protocols = (arguments["alpn"] ?? "").split(separator: ",").map(String.init)
            guard let file = arguments["config"] else {
                let request = ChangeRequest(verb: .explain, body: explanation.body)
                return try AdminCommands.send(.configuration(request), "explain", arguments)
            }
            switch CheckCommand.load(file) {
            case .success(let configuration):
                Console.out(explanation.text(configuration))
                return 0
            case .failure(let problems):
                Console.error(problems.description)
                return 1
            }
        })
}

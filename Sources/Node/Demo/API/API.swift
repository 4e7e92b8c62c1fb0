// API: the command `triad api`, the demo API.

import Glibc
package import NodeSupport
import Proxy

package enum API {
    package static let command = Subcommand(
        name: "api", summary: "run the demo API, a small HTTP server for testing",
        options: [
            .value("id", "N", "set the number that identifies this server in responses", required: true),
            .value("port", "PORT", "set the port to listen on (default 8080)"),
            .value("address", "ADDRESS", "set the IP address to listen on (default 0.0.0.0)"),
        ],
        details: [
            "Serves {\"message\": \"API #N\"} on / and 200 on /health until it is stopped. To test long-lived connections, use",
            "/slow?bytes=N&seconds=T, which sends N bytes over T seconds, or /echo, a WebSocket echo service.",
            "SIGUSR1 toggles a failure mode in which every request gets 500.",
        ],
        run: { arguments throws(UsageError) in
            guard let number = try arguments.integer("id", in: 0...1_000_000) else {
                throw UsageError("--id N is missing")
            }
            let port = try arguments.integer("port", in: 1...65535) ?? 8080
            let host = arguments["address"] ?? "0.0.0.0"
            guard let address = SocketAddress(address: host, port: UInt16(port)) else {
                throw UsageError("--address \(host): expected an IP address")
            }
            return serve(number, at: address)
        })

    /// Serves until the process is stopped. Returns 1 if the server can't start.
    private static func serve(_ number: Int, at address: SocketAddress) -> Int32 {
        do {
            // PID 1 of a container ignores signals that have no handler.
            signal(SIGTERM) { _ in _exit(0) }
            signal(SIGINT) { _ in _exit(0) }
            signal(SIGUSR1) { _ in
                APIServer.isBroken.store(!APIServer.isBroken.load(ordering: .relaxed), ordering: .relaxed)
            }
            var server: APIServer
            do throws(SystemError) {
                server = try APIServer(number: number, address: address)
            } catch {
                throw LabError("cannot listen on \(address): \(error)")
            }
            LabSystem.say("API #\(number) on \(address)\n", to: STDERR_FILENO)
            server.run()
            return 0
        } catch {
            LabSystem.say("triad api: \(error)\n", to: STDERR_FILENO)
            return 1
        }
    }
}

// AddressTurns: rotates a down server through the addresses of its host name. A server uses one address at a time, even
// if its name resolves to several. While the server is down, the leader moves it to each other address in turn, and
// then back to the original one. Pure.

package import Gossip
package import NodeConfiguration
package import NodeSupport
import Proxy

package struct AddressTurns {
    /// The maximum backoff at the original address between two rounds.
    private static let waitMaxMs: UInt64 = 60_000

    private struct Turn {
        /// The address that the server had when it went down, where it is most likely to come back.
        var home: String
        var rounds: UInt64 = 0
        /// The earliest time to leave `home` again.
        var nextMs: UInt64 = 0
    }
    private var turns: [ServerID: Turn] = [:]

    package init() {}

    /// Returns the servers that should move to their next address.
    /// - Parameter isDownHere: whether this node's own health checks also failed at the server's current address.
    package mutating func relocations(
        of configuration: Configuration, by answers: [HostName: NameAnswer], _ table: BackendTable, nowMs: UInt64,
        isDownHere: (ServerID) -> Bool
    ) -> [LocatedServer] {
        turns = turns.filter { table[$0.key]?.health == .down }
        var relocations: [LocatedServer] = []
        for backend in configuration.backends {
            for server in backend.servers {
                let id = ServerID(backend: backend.name, server: server.id)
                guard let name = server.hostName, let addresses = answers[name]?.latest.map(\.description),
                    addresses.count > 1, let record = table[id], record.health == .down, isDownHere(id),
                    let address = record.address, let position = addresses.firstIndex(of: address)
                else { continue }
                var turn = turns[id] ?? Turn(home: address)
                if !addresses.contains(turn.home) { turn.home = address }
                if address == turn.home {
                    if nowMs < turn.nextMs { continue }
                    turn.nextMs = nowMs + min(Self.waitMaxMs, 1_000 << min(turn.rounds, 6))
                    turn.rounds += 1
                }
                turns[id] = turn
                relocations.append(LocatedServer(id, address: addresses[(position + 1) % addresses.count]))
            }
        }
        return relocations
    }
}

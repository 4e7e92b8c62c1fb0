// Configuration+Answers: gives a configuration's servers the addresses that their host names resolve to.

package import NodeConfiguration
package import NodeSupport
import Proxy

extension Configuration {
    /// The maximum number of servers that one name can yield.
    package static let locatedMax = 256

    /// The configuration with host names resolved. A server whose name doesn't resolve has no address.
    package func located(by answers: [HostName: NameAnswer]) -> Configuration {
        if names.isEmpty { return self }
        var located = self
        for index in backends.indices {
            for (position, server) in backends[index].servers.enumerated() {
                guard let name = server.hostName, let address = answers[name]?.latest.first else { continue }
                located.backends[index].servers[position].address = address
            }
            guard let name = backends[index].discovery else { continue }
            let taken = Set(backends[index].servers.map(\.address))
            let answer = answers[name] ?? NameAnswer()
            for address in answer.recent.prefix(Self.locatedMax) where !taken.contains(address) {
                let share = answer.shares[address] ?? ServerShare()
                located.backends[index].servers.append(
                    Server(
                        id: address.serverID, address: address, hostName: name, weight: share.weight,
                        isBackup: share.isBackup))
            }
        }
        return located
    }
}

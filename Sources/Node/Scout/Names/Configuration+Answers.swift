// Configuration+Answers: gives a configuration's servers the addresses that their host names resolve to.

package import NodeConfiguration
package import NodeSupport
import Proxy

extension Configuration {
    /// The maximum number of servers that one name can yield.
    package static let locatedMax = 256

    /// The configuration with host names resolved. A server whose name doesn't resolve has no address.
    package func located(by answers: [HostName: NameAnswer]) -> Configuration {
        if answers.isEmpty { return self }
        var located = self
        for index in backends.indices where !backends[index].hostNames.isEmpty {
            located.backends[index] = backends[index].located(by: answers)
        }
        return located
    }
}

extension Configuration.Backend {
    package func located(by answers: [HostName: NameAnswer]) -> Configuration.Backend {
        var located = self
        for (position, server) in servers.enumerated() {
            guard let name = server.hostName, let address = answers[name]?.latest.first else { continue }
            located.servers[position].address = address
        }
        guard let name = discovery else { return located }
        let taken = Set(servers.map(\.address))
        let answer = answers[name] ?? NameAnswer()
        for address in answer.recent.prefix(Configuration.locatedMax) where !taken.contains(address) {
            let share = answer.shares[address] ?? ServerShare()
            located.servers.append(
                Configuration.Server(
                    id: address.serverID, address: address, hostName: name, weight: share.weight,
                    isBackup: share.isBackup))
        }
        return located
    }
}

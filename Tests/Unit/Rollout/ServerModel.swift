// ServerModel: the manual's rule for the servers in use, by address. It knows no ids, records or baselines.

@testable import Gossip
@testable import NodeConfiguration

struct ServerModel {
    struct Address: Hashable, CustomStringConvertible {
        let host: Int
        let port: Int

        var description: String { "10.0.0.\(host):\(port)" }
    }

    struct Entry: Equatable {
        var address: Address
        var weight = 1
    }

    struct Server: Equatable {
        var origin = ServerOrigin.file
        var weight = 1
        var admin = AdminState.ready
    }

    /// One entry for each host.
    typealias File = [Int: Entry]

    var file: File = [:]
    var used: [Address: Server] = [:]
    var stopped: Set<Address> = []
    var rejected: Set<Address> = []
    var evacuated: Set<Int> = []

    var eligible: Set<Address> {
        Set(used.filter { $1.admin == .ready && $1.weight > 0 && !evacuated.contains($0.host) }.keys)
    }

    var working: Set<Address> { eligible.subtracting(stopped) }

    func entry(at address: Address) -> Entry? { file[address.host].flatMap { $0.address == address ? $0 : nil } }

    mutating func deploy(_ targets: [Address]) {
        used = used.filter { targets.contains($0.key) }
        for target in targets where used[target] == nil {
            used[target] = entry(at: target).map { Server(weight: $0.weight) } ?? Server(origin: .deploy)
        }
    }

    /// - Parameter relisted: a new entry's server. In a rollback, it has the operator's settings from before.
    mutating func edit(_ new: File, relisted: (Entry) -> Server) {
        let old = file
        let editsUnused = old.contains { used[$1.address] == nil && new[$0]?.address != $1.address }
        file = new
        for host in Set(old.keys).union(new.keys) where old[host] != new[host] {
            let former = old[host].flatMap { used.removeValue(forKey: $0.address) }
            guard let entry = new[host] else { continue }
            if used[entry.address] != nil {
                used[entry.address]?.origin = .file
                if entry.weight != 1 { used[entry.address]?.weight = entry.weight }
            } else if let former {
                used[entry.address] = former
                if entry.weight != old[host]?.weight { used[entry.address]?.weight = entry.weight }
            } else if entry.address != old[host]?.address {
                used[entry.address] = old[host] == nil ? relisted(entry) : Server(weight: entry.weight)
            }
        }
        guard editsUnused, used.values.contains(where: { $0.origin == .deploy }) else { return }
        used = used.filter { $1.origin != .deploy }
        for entry in new.values where used[entry.address] == nil { used[entry.address] = Server(weight: entry.weight) }
    }

    /// Whether the change to `next` must be refused without consent.
    func isHarmed(by next: ServerModel) -> Bool {
        let lost = working.subtracting(next.eligible)
        let gained = next.eligible.subtracting(eligible)
        let isStopped =
            !gained.subtracting(used.keys).isDisjoint(with: stopped) && gained.subtracting(stopped).count < lost.count
        return !lost.isEmpty && (next.working.isEmpty || isStopped || !gained.isDisjoint(with: rejected))
    }
}

// Distribution: spreads new flows over servers by weight, as a table that nftables indexes with a counter, a random number or a
// hash of the client's address. Pure.

import Glibc
import Proxy

enum Distribution {
    private static let turnsMax = 4_096
    private static let hashBuckets = 1_024

    /// The right side of `dnat … to`.
    /// - Parameter servers: at least one, each with a weight.
    static func expression(_ servers: [ForwardingPlan.Server], by balance: Balance, ip: String) -> String {
        let (index, table) =
            switch balance {
            // A fixed seed makes all nodes choose the same server.
            case .hash where servers.count > 1: ("jhash \(ip) saddr mod \(hashBuckets) seed 1", buckets(servers))
            case .random: turnsAndIndex(servers, isRandom: true)
            case .roundRobin, .hash, .single: turnsAndIndex(servers, isRandom: false)
            // The configuration's reader refuses these, by `worksInKernel`.
            case .leastConnections, .first: turnsAndIndex(servers, isRandom: false)
            }
        let entries = table.enumerated().map { "\($0) : \($1.host) . \($1.port)" }
        return "\(index) map { \(entries.joined(separator: ", ")) }"
    }

    private static func turnsAndIndex(_ servers: [ForwardingPlan.Server], isRandom: Bool) -> (String, [SocketAddress]) {
        let table = turns(servers)
        return ("numgen \(isRandom ? "random" : "inc") mod \(table.count)", table)
    }

    /// One round, in which each server's turns are evenly spaced.
    static func turns(_ servers: [ForwardingPlan.Server]) -> [SocketAddress] {
        func divisor(_ left: Int, _ right: Int) -> Int { right == 0 ? left : divisor(right, left % right) }
        let weights = servers.map(\.weight)
        let unit = max(Double(weights.reduce(0, divisor)), Double(weights.reduce(0, +)) / Double(turnsMax))
        var turns: [(at: Double, index: Int)] = []
        for (index, weight) in weights.enumerated() {
            let count = max(1, Int((Double(weight) / unit).rounded()))
            turns += (0..<count).map { ((Double($0) + 0.5) / Double(count), index) }
        }
        return turns.sorted { ($0.at, $0.index) < ($1.at, $1.index) }.map { servers[$0.index].address }
    }

    /// Weighted rendezvous hashing: a server that leaves or returns moves only its own buckets.
    static func buckets(_ servers: [ForwardingPlan.Server]) -> [SocketAddress] {
        let seeds = servers.map { StableHash.of($0.id.utf8) }
        return (0..<UInt64(hashBuckets)).map { bucket in
            var best = (score: 0.0, index: 0)
            for (index, seed) in seeds.enumerated() {
                let draw = (Double(StableHash.mix(seed ^ bucket) >> 12) + 0.5) / 0x1p52
                let score = Double(servers[index].weight) / -log(draw)
                if score > best.score { best = (score, index) }
            }
            return servers[best.index].address
        }
    }
}

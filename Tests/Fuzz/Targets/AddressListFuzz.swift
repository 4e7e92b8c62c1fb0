// AddressListFuzz: the reader of address lists, and the set that it builds.

@testable import Proxy

/// The result doesn't depend on how the file is split, and the set contains exactly the listed networks.
enum AddressListFuzz {
    static func run(_ input: [UInt8]) throws {
        var (division, pieces, rest) = (Division(input), [[UInt8]](), input[...])
        while !rest.isEmpty {
            pieces.append(Array(rest.prefix(division.next(40))))
            rest = rest.dropFirst(pieces[pieces.count - 1].count)
        }
        let (whole, divided) = (try parse([input]).map(\.count), try parse(pieces).map(\.count))
        try require(whole == divided, "\(whole) in one piece, \(divided) in several")

        // Most inputs have a bad line, so the set is checked with the words that are networks.
        let words = input.split { $0 <= 32 }.map { String(decoding: $0, as: UTF8.self) }.prefix(64)
        let networks = words.compactMap { Network($0) }
        let set = try parse([Array((["#"] + networks.map(\.description)).joined(separator: "\n").utf8)]).get()
        for network in networks {
            let first = network.address
            for bit in [network.prefix - 1, network.prefix] where (0..<(first.isIPv6 ? 128 : 32)).contains(bit) {
                let high = first.high ^ (bit < 64 ? 1 << (63 - bit) : 0)
                let low = first.low ^ (bit < 64 ? 0 : 1 << (127 - bit))
                for address in [first, SocketAddress(high: high, low: low, port: 0, isIPv6: first.isIPv6)] {
                    let isListed = networks.contains { $0.contains(address) }
                    try require(set.contains(address) == isListed, "\(address.host) is listed: \(isListed)")
                }
            }
        }
    }

    private static func parse(_ pieces: [[UInt8]]) throws -> Result<AddressSet, AddressListParser.ParseError> {
        var parser = try AddressListParser()
        do throws(AddressListParser.ParseError) {
            for piece in pieces { try parser.read(piece) }
            return .success(try parser.finish())
        } catch {
            return .failure(error)
        }
    }
}

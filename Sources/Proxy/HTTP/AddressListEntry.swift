// AddressListEntry: interprets a line of an address list that has more than one address or network in CIDR notation:
// a range, a netmask, further columns, or a JSON object. Pure.
//
// Further columns are ignored, unless they may describe a larger network: ignoring those would silently shrink the list.

enum AddressListEntry: Equatable {
    case networks([Network])
    /// A JSON line with a network, and one with metadata, which may give the number of the former.
    case record(Network)
    case metadata(records: Int?)
    /// An address followed by a number. Only the whole list shows what such a column means.
    case numbered(Network, number: Number)
    /// The first column isn't an address or a network.
    case invalid
    /// The line may describe more than its first column.
    case unclear

    enum Number {
        /// The address starts a larger network that has this prefix length, or this many addresses.
        case maybeSize
        /// The prefix length of a single address.
        case fullLength
        /// Something else, such as a count of reports.
        case other
    }

    private static let rangeWords: Set<String> = ["-", "to", "through", "thru", "until", "..", "...", "~"]
    private static let maskWords: Set<String> = ["/", "mask", "netmask", "subnetmask", "prefix", "prefixlen", "cidr"]

    /// - Parameter columns: the line's columns, without a comment. All dashes are hyphens.
    init(columns: [String]) {
        let words = columns.flatMap(Self.words)
        guard let first = words.first, let network = Network(first) else {
            self = Self.withNetmask(words.first ?? "").map { .networks([$0]) } ?? .invalid
            return
        }
        let rest = words.dropFirst().map { $0.lowercased() }
        if first.contains("/") {
            let second = rest.first { $0 != "-" } ?? ""
            self = Network(second) != nil || second.hasPrefix("/") ? .unclear : .networks([network])
        } else {
            self.init(network, followedBy: rest)
        }
        // Only a range may be attached to the first address.
        if first != columns.first, rest.count < 2 || Network(rest[1]) == nil { self = .invalid }
    }

    /// - Parameter single: a network of one address.
    private init(_ single: Network, followedBy words: [String]) {
        let (start, second, third) = (single.address, words.first ?? "", words.dropFirst().first ?? "")
        let others = words.indices.compactMap { index in Self.address(words[index]).map { (index: index, address: $0) }
        }
        var found: [Network]?
        if second.hasPrefix("/") || Self.maskWords.contains(second) && !third.isEmpty {
            let size = second.hasPrefix("/") && second != "/" ? second : third
            found = Self.network(start, size: String(size.trimmingPrefix("/"))).map { [$0] }
        } else if let (index, end) = others.first, index < 2 {
            if index == 0, let network = Self.network(start, size: second) {
                found = [network]
            } else if index == 1 ? Self.rangeWords.contains(second) : Self.areWholeBlocks(start, end) {
                found = words[index].contains("/") ? nil : Network.covering(start, through: end)
            }
            // A second range or address.
            if others.count > 1, index == 1 { found = nil }
        } else if others.contains(where: { Self.mayExtend(start, $0.address) }) {
            found = nil
        } else if let number = Int(second) {
            self = .numbered(single, number: Self.meaning(of: number, after: single))
            return
        } else if let number = Int(third), words.count == 2, Self.rangeWords.contains(second), !start.isIPv6 {
            // `192.0.2.1 - 99`
            self = .numbered(single, number: number < 256 && number > start.high >> 32 & 255 ? .maybeSize : .other)
            return
        } else {
            found = [single]
        }
        self = found.map { .networks($0) } ?? .unclear
    }

    /// Reads a line of Spamhaus's lists: `{"cidr":"192.0.2.0/24","sblid":"SBL1"}` or `{"type":"metadata",…}`.
    init(json line: String) {
        let compact = line.filter { !$0.isWhitespace && $0 != "\\" }
        let parts = compact.split(separator: "\"cidr\":\"")
        if !compact.hasSuffix("}") || parts.count > 2 {
            self = .invalid
        } else if parts.count == 2 {
            self = Network(String(parts[1].prefix { $0 != "\"" })).map { .record($0) } ?? .invalid
        } else {
            let records = compact.firstRange(of: "\"records\":").flatMap {
                Int(compact.suffix(from: $0.upperBound).prefix(while: \.isNumber))
            }
            self = compact.contains("\"type\":\"metadata\"") ? .metadata(records: records) : .invalid
        }
    }

    /// Splits a column at its hyphens, which become words too.
    private static func words(of column: String) -> [String] {
        guard column.utf8.contains(UInt8(ascii: "-")) else { return [column] }
        let parts = column.split(separator: "-", omittingEmptySubsequences: false)
        return parts.flatMap { ["-", String($0)] }.dropFirst().filter { !$0.isEmpty }
    }

    private static func address(_ word: String) -> SocketAddress? {
        word.utf8.contains { $0 == UInt8(ascii: ".") || $0 == Bytes.colon } ? Network(word)?.address : nil
    }

    /// `192.0.2.0/255.255.255.0`
    private static func withNetmask(_ word: String) -> Network? {
        let parts = word.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        return parts.count == 2 ? address(parts[0]).flatMap { network($0, size: parts[1]) } : nil
    }

    /// - Parameter size: a prefix length, or an IPv4 netmask from 255.0.0.0 on.
    private static func network(_ start: SocketAddress, size: String) -> Network? {
        guard let mask = address(size) else { return Network("\(start.host)/\(size)") }
        let prefix = (~mask.high).leadingZeroBitCount
        let isMask = !start.isIPv6 && !mask.isIPv6 && prefix >= 8 && prefix == mask.high.nonzeroBitCount
        return isMask ? Network(start, prefix: prefix) : nil
    }

    /// Two columns such as `192.0.2.0` and `192.0.3.255` are a range. Other pairs may as well be two addresses.
    private static func areWholeBlocks(_ start: SocketAddress, _ end: SocketAddress) -> Bool {
        !start.isIPv6 && start.high >> 32 & 255 == 0 && end.high >> 32 & 255 == 255
    }

    /// Whether an address in a later column looks like a netmask, a wildcard mask or the end of a range.
    private static func mayExtend(_ start: SocketAddress, _ other: SocketAddress) -> Bool {
        start.isIPv6 == other.isIPv6 && [0, 255, start.high >> 56].contains(other.high >> 56)
    }

    private static func meaning(of number: Int, after single: Network) -> Number {
        if number == single.prefix { return .fullLength }
        let isCount = number > single.prefix && number.nonzeroBitCount == 1
        let prefix = isCount ? single.prefix -| number.trailingZeroBitCount : number
        let isStart =
            (8..<single.prefix).contains(prefix) && Network(single.address, prefix: prefix).address == single.address
        return isStart ? .maybeSize : .other
    }
}

extension Network {
    /// The fewest networks that consist of exactly this range; nil if it is reversed or mixes address families.
    fileprivate static func covering(_ start: SocketAddress, through end: SocketAddress) -> [Network]? {
        func isOrdered(_ left: SocketAddress, _ right: SocketAddress) -> Bool {
            (left.high, left.low) <= (right.high, right.low)
        }
        guard start.isIPv6 == end.isIPv6, isOrdered(start, end) else { return nil }
        func parts(of network: Network) -> [Network] {
            if !isOrdered(start, network.last) || !isOrdered(network.address, end) { return [] }
            if isOrdered(start, network.address), isOrdered(network.last, end) { return [network] }
            return [network.address, network.last].flatMap { parts(of: Network($0, prefix: network.prefix + 1)) }
        }
        let common = (start.high ^ end.high).leadingZeroBitCount
        return parts(of: Network(start, prefix: min(common, start.isIPv6 ? 64 : 32)))
    }
}

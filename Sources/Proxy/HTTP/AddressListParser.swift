// AddressListParser: reads a list of networks in the forms in which people download them. Pure. It takes the file in
// pieces, so the text is never in memory as a whole.
//
// A line has one address or network, perhaps in quotes. Comments begin with `#`, `;` or `//`. `AddressListEntry`
// interprets lines with anything more.

public struct AddressListParser: ~Copyable {
    public static let networksMax = 4_000_000
    static let lineBytesMax = 4_096

    public struct ParseError: Error, Equatable, Sendable {
        /// Counted from 1.
        public let line: Int
        /// The cause and the remedy, to follow `line 7`.
        public let text: String
    }

    private var builder: AddressSet.Builder
    /// The part of the current line that has arrived.
    private var line: [UInt8] = []
    private var number = 1
    private var wasCR = false
    /// The first line whose second column may be its network's size, and whether the same column of another line can't be.
    private var sizeLine: Int?
    private var hasOtherNumbers = false
    /// The JSON lines with a network, how many of them the metadata announces, and the last line with metadata.
    private var records = 0
    private var announced = 0
    private var metadataLine = 0
    /// Some line had an entry or a comment.
    public private(set) var hasContent = false

    public init() throws(SystemError) {
        builder = try AddressSet.Builder(capacity: Self.networksMax)
    }

    public mutating func read(_ piece: [UInt8]) throws(ParseError) {
        for byte in piece {
            if byte == 13 || byte == 10 && !wasCR {
                try endLine()
            } else if byte != 10, line.count < Self.lineBytesMax {
                line.append(byte)
            }
            wasCR = byte == 13
        }
    }

    /// Call it once, after the last piece.
    public mutating func finish() throws(ParseError) -> AddressSet {
        try endLine()
        if records < announced {
            throw ParseError(
                line: metadataLine,
                text:
                    "announces more records than the \(records) in the file, so it is truncated; download the list again"
            )
        }
        if let sizeLine, !hasOtherNumbers {
            throw ParseError(line: sizeLine, text: "has a number that may be the size of a network; \(Self.remedy)")
        }
        return builder.finish()
    }

    private mutating func endLine() throws(ParseError) {
        let first = Self.field(of: line.span, from: 0)
        hasContent = hasContent || first.lowerBound < line.count
        if Self.field(of: line.span, after: first).isEmpty, let network = Network(line.span, first) {
            try add(network)
        } else if !first.isEmpty {
            switch Self.entry(line.span, first) {
            case .networks(let networks): for network in networks { try add(network) }
            case .record(let network):
                try add(network)
                records += 1
            case .metadata(let count):
                (announced, metadataLine) = (announced +| (count ?? (records == 0 ? 1 : 0)), number)
            case .numbered(let network, let meaning):
                try add(network)
                hasOtherNumbers = hasOtherNumbers || meaning == .other
                if meaning == .maybeSize { sizeLine = sizeLine ?? number }
            case .invalid: throw ParseError(line: number, text: Self.problem(line.span, first))
            case .unclear:
                throw ParseError(
                    line: number, text: "has several addresses, or an invalid range or netmask; \(Self.remedy)")
            }
        }
        line.removeAll(keepingCapacity: true)
        number += 1
    }

    private mutating func add(_ network: Network) throws(ParseError) {
        if builder.add(network) { return }
        throw ParseError(line: number, text: "exceeds the limit of \(Self.networksMax) networks; split the list")
    }

    private static func entry(_ line: Span<UInt8>, _ first: Range<Int>) -> AddressListEntry {
        if line[first.lowerBound] == UInt8(ascii: "{") { return AddressListEntry(json: text(line, line.indices)) }
        var (columns, column) = ([text(line, first)], field(of: line, after: first))
        while !column.isEmpty {
            columns.append(text(line, column))
            column = field(of: line, from: column.upperBound)
        }
        return AddressListEntry(columns: columns)
    }

    /// Turns dashes into the hyphens that a word processor has replaced.
    private static func text(_ line: Span<UInt8>, _ range: Range<Int>) -> String {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(range.count)
        for at in range { bytes.append(line[at]) }
        let text = String(decoding: bytes, as: UTF8.self)
        guard bytes.contains(0xe2) else { return text }
        return String(text.map { ("\u{2010}"..."\u{2015}").contains($0) || $0 == "\u{2212}" ? "-" : $0 })
    }

    /// The second column. A semicolon separates it in spreadsheets, and begins a comment elsewhere.
    private static func field(of line: Span<UInt8>, after first: Range<Int>) -> Range<Int> {
        field(of: line, from: line[first.upperBound] == UInt8(ascii: ";") ? first.upperBound + 1 : first.upperBound)
    }

    /// The next column at or after `start`. It is empty at a comment and at the end of the line.
    private static func field(of line: Span<UInt8>, from start: Int) -> Range<Int> {
        var first = start
        while gapBytes(line, first) > 0 { first &+= gapBytes(line, first) }
        var end = first
        while !isComment(line, end), gapBytes(line, end) == 0 { end += 1 }
        return first..<end
    }

    /// The length of the separator at this offset; 0 if there is none.
    private static func gapBytes(_ line: Span<UInt8>, _ at: Int) -> Int {
        switch line[at] {
        // 0x1a is the end-of-file mark of DOS.
        case UInt8(ascii: " "), UInt8(ascii: "\t"), UInt8(ascii: ","), UInt8(ascii: "\""), 0x1a: 1
        // A no-break space from a web page.
        case 0xc2 where line[at + 1] == 0xa0: 2
        // A byte-order mark. Concatenated files have several.
        case 0xef where line[at + 1] == 0xbb && line[at + 2] == 0xbf: 3
        default: 0
        }
    }

    private static func isComment(_ line: Span<UInt8>, _ at: Int) -> Bool {
        let byte = line[at]
        return at >= line.count || byte == UInt8(ascii: "#") || byte == UInt8(ascii: ";")
            || byte == UInt8(ascii: "/") && line[at + 1] == byte
    }

    private static let remedy =
        "write one address, network or range on each line, such as 192.0.2.7, 2001:db8::/32 or 192.0.2.1-192.0.2.9"

    private static func problem(_ line: Span<UInt8>, _ field: Range<Int>) -> String {
        let text = Array(text(line, field).utf8)
        if text.first == UInt8(ascii: "{") {
            return
                "is JSON, but not one object with a network in \"cidr\"; download the list again, or convert it to text"
        }
        if text.first == UInt8(ascii: "<") {
            return "is HTML, so the download may have failed; download the list again"
        }
        if text.starts(with: [0x1f, 0x8b]) || text.starts(with: [0x50, 0x4b, 3, 4]) {
            return "is compressed data or a spreadsheet; unpack it, or save it as CSV"
        }
        // A client with the admin token can name any file, so only text that resembles an address is quoted.
        let isQuoted =
            text.count <= 80 && text.count { ".:".utf8.contains($0) } >= 2
            && text.allSatisfy { Bytes.hexValue($0) != nil || ".:/-*".utf8.contains($0) }
        guard isQuoted else { return "isn't an address or a network; \(remedy), and begin other lines with #" }
        return "has \(String(decoding: text, as: UTF8.self)), which isn't an address or a network; \(remedy)"
    }
}

extension Network {
    /// Parses an address or CIDR notation. Host bits are ignored, and an IPv4-mapped network becomes IPv4.
    public init?(_ text: String) {
        let bytes = Array(text.utf8)
        self.init(bytes.span, bytes.indices)
    }

    fileprivate init?(_ bytes: Span<UInt8>, _ range: Range<Int>) {
        var (slash, hasColon) = (range.lowerBound, false)
        while slash < range.upperBound, bytes[slash] != UInt8(ascii: "/") {
            hasColon = hasColon || bytes[slash] == Bytes.colon
            slash += 1
        }
        let host = range.lowerBound..<slash
        guard let address = hasColon ? AddressText.ipv6(bytes, host) : AddressText.ipv4(bytes, host) else { return nil }
        let longest = address.isIPv6 ? 128 : 32
        var prefix = longest
        if slash < range.upperBound {
            let digits = slash + 1..<range.upperBound
            guard 1...3 ~= digits.count else { return nil }
            prefix = 0
            for at in digits {
                guard Bytes.isDigit(bytes[at]) else { return nil }
                prefix = prefix &* 10 &+ Int(truncatingIfNeeded: bytes[at] & 15)
            }
            if hasColon, !address.isIPv6 { prefix -= 96 }
        }
        guard 0...longest ~= prefix else { return nil }
        self.init(address, prefix: prefix)
    }
}

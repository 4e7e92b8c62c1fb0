// DNSResponse: parses what a DNS response says about a zone: its name servers, aliases and TXT records (RFC 1035, 4), and
// the result of a signed update (RFC 8945). `DNSAnswer` parses the addresses of servers. Pure.

import ProxySystem

package struct DNSResponse: Equatable {
    package enum Kind: Int, Sendable {
        case nameServer = 2
        case alias = 5
        case zoneStart = 6
        case text = 16
        case signature = 250
    }

    struct Record: Equatable {
        /// In lower case, without the final dot.
        let owner: String
        let kind: Kind
        /// The content of a TXT record, or the name that another record begins with.
        let value: String
    }

    package let id: Int
    package let isAuthoritative: Bool
    /// The RCODE, or the error in the TSIG record if that has one.
    package private(set) var code: Int
    /// From all sections, because a referral has its name servers in the authority section.
    private(set) var records: [Record] = []

    /// nil if the bytes are truncated, malformed or not a response.
    package init?(_ bytes: [UInt8]) {
        guard let id = bytes.number(0, count: 2), let flags = bytes.number(2, count: 2), flags & 0x8000 != 0,
            let fields = DNSAnswer.records(in: bytes, sections: 3)
        else { return nil }
        (self.id, isAuthoritative, code) = (id, flags & 0x400 != 0, flags & 0xf)
        for field in fields {
            guard let kind = Kind(rawValue: field.type) else { continue }
            if kind == .signature {
                code = max(code, Self.signatureError(bytes, field.data) ?? 0)
            } else if let owner = DNSAnswer.name(bytes, field.owner) {
                let value =
                    kind == .text
                    ? Self.text(bytes.part(field.data, count: field.count))
                    : DNSAnswer.name(bytes, field.data)?.lowercased()
                records.append(Record(owner: owner.lowercased(), kind: kind, value: value ?? ""))
            }
        }
    }

    /// Only the records of this very name, not those of a CNAME's target.
    package func values(_ kind: Kind, of name: String) -> [String] {
        records.filter { $0.kind == kind && $0.owner == name }.map(\.value)
    }

    /// Joins the strings of a TXT record.
    private static func text(_ data: ArraySlice<UInt8>) -> String {
        var (rest, text) = (data, [UInt8]())
        while let count = rest.popFirst().map({ Int(clamping: $0) }) {
            text.append(contentsOf: rest.prefix(count))
            rest = rest.dropFirst(count)
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// The fields are the algorithm, the time (6 bytes), the fudge, the MAC with its length, the ID, and the error.
    private static func signatureError(_ bytes: [UInt8], _ data: Int) -> Int? {
        guard let time = DNSAnswer.endOfName(bytes, data), let length = bytes.number(time +| 8, count: 2) else {
            return nil
        }
        return bytes.number(time +| 12 +| length, count: 2)
    }
}

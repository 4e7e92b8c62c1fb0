// DNSCheck: the query of a `dns` check, and the evaluation of its response (RFC 1035, 4.1). Pure.

struct DNSCheck {
    private enum Code {
        static let noError = 0
        static let noSuchName = 3
        static let refused = 5
        static let names = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"]
    }

    static let headerBytes = 12

    /// A valid host name that must exist. nil: the check asks for `localhost`, which resolvers answer without their
    /// upstream servers (RFC 6761, 6.3) and authoritative servers refuse.
    let name: String?
    let id: UInt16

    /// A recursive query for the name's A records.
    var query: [UInt8] {
        var bytes = [UInt8(truncatingIfNeeded: id >> 8), UInt8(truncatingIfNeeded: id), 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
        for label in (name ?? "localhost").utf8.split(separator: UInt8(ascii: ".")) {
            bytes.append(UInt8(clamping: label.count))
            bytes.append(contentsOf: label)
        }
        bytes.append(contentsOf: [0, 0, 1, 0, 1])
        return bytes
    }

    func evaluate(_ response: ArraySlice<UInt8>) -> Conversation.Step {
        guard response.count >= Self.headerBytes, response.number(0, count: 2) == Int(clamping: id),
            let flags = response.number(2, count: 2), flags & 0x8000 != 0
        else { return .failed("the server doesn't speak the DNS protocol") }
        let code = flags & 0xf
        if code == Code.noError || name == nil && (code == Code.noSuchName || code == Code.refused) {
            return .passed("DNS responds")
        }
        return .failed("DNS: \(Code.names.dropFirst(code).first ?? "error \(code)") for \(name ?? "localhost")")
    }
}

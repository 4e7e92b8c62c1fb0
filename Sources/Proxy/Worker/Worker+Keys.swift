// Worker+Keys: computes the key that selects a request's server in a backend with `balance: "hash"`.

/// `HashOn` without the header or cookie name, which is in `BackendState.keyName`.
enum RequestKey: UInt8 {
    case none, source, uri, header, cookie

    init(_ on: HashOn) {
        switch on {
        case .source: self = .source
        case .uri: self = .uri
        case .header: self = .header
        case .cookie: self = .cookie
        }
    }
}

extension HashOn {
    /// The name of the header field or cookie.
    var name: String {
        switch self {
        case .source, .uri: ""
        case .header(let name), .cookie(let name): name
        }
    }
}

extension Worker {
    /// Sets the hash key of a request whose header fields are in `fields`.
    @inline(__always) mutating func findKey(_ slot: ExchangeSlot, _ request: IncomingRequest) {
        let backend = Int(exchanges[slot].backend)
        guard backends[backend].keyKind != .none else { return }
        exchanges[slot].key = key(slot, backend, request.head, request.from)
    }

    /// Sets the hash key of a connection to a TCP frontend.
    mutating func findKey(_ slot: ExchangeSlot) {
        guard backends[Int(exchanges[slot].backend)].keyKind != .none else { return }
        exchanges[slot].key = StableHash.of(exchanges[slot].client)
    }

    private mutating func key(_ slot: ExchangeSlot, _ backend: Int, _ head: RequestHead, _ from: BufferRange) -> UInt64
    {
        switch backends[backend].keyKind {
        case .none: return 0
        case .source: return StableHash.of(exchanges[slot].client)
        case .uri:
            var hash = StableHash()
            for at in head.path {
                let byte = buffers.byte(from.buffer, Int(from.start) + at)
                if byte == UInt8(ascii: "?") { break }
                hash.take(byte)
            }
            return hash.value
        // The authority of an absolute target replaces Host (RFC 9112, 3.2.2), also in the forwarded request.
        case .header where !head.authority.isEmpty && isHost(backends[backend].keyName):
            return hash(of: head.authority, from)
        case .header:
            for index in 0..<fields.count
            where isSame(fields[index].nameRange, from, backends[backend].keyName, inAnyCase: true) {
                return hash(of: fields[index].value, from)
            }
            return 0
        case .cookie:
            return cookie(backends[backend].keyName, from).map { hash(of: $0, from) } ?? 0
        }
    }

    private func isHost(_ name: BufferRange) -> Bool {
        buffers.bytes(name) { Bytes.equal($0, 0..<$0.count, "host") }
    }

    /// Hashes a part of the head. Returns 0 for an empty range.
    private func hash(of range: Range<Int>, _ from: BufferRange) -> UInt64 {
        if range.isEmpty { return 0 }
        var hash = StableHash()
        for at in range { hash.take(buffers.byte(from.buffer, Int(from.start) + at)) }
        return hash.value
    }

    /// Whether a part of the head equals `name`, which is in another buffer.
    private func isSame(_ range: Range<Int>, _ from: BufferRange, _ name: BufferRange, inAnyCase: Bool = false) -> Bool
    {
        guard range.count == name.count else { return false }
        for offset in 0..<range.count {
            let one = buffers.byte(from.buffer, Int(from.start) + range.lowerBound + offset)
            let other = buffers.byte(name.buffer, Int(name.start) + offset)
            let isEqual = inAnyCase ? Bytes.lowercased(one) == Bytes.lowercased(other) : one == other
            if !isEqual { return false }
        }
        return true
    }

    /// The range of the value of the first cookie with this name, without quotes (RFC 6265, 4.2.1 and 5.4). Names are
    /// case-sensitive.
    func cookie(_ name: BufferRange, _ from: BufferRange) -> Range<Int>? {
        for index in 0..<fields.count where fields[index].name == .cookie {
            let field = fields[index]
            let found = buffers.bytes(from) { bytes -> Range<Int>? in
                var cursor = Int(field.valueStart)
                while let pair = Cookies.next(bytes, &cursor, Int(field.valueEnd)) {
                    if isSame(pair.name, from, name) { return pair.value }
                }
                return nil
            }
            if let found { return found }
        }
        return nil
    }
}

// SHA1: the hash of the WebSocket opening handshake (RFC 6455, 4.2.2; RFC 3174). Not used for security. Pure.

public enum SHA1 {
    /// The Sec-WebSocket-Accept value for a client's Sec-WebSocket-Key.
    public static func webSocketAccept(_ key: [UInt8]) -> String {
        Base64.encode(hash(key + Array("258EAFA5-E914-47DA-95CA-C5AB0DC85B11".utf8)))
    }

    public static func hash(_ message: [UInt8]) -> [UInt8] {
        var state: [UInt32] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476, 0xc3d2_e1f0]
        var rest = message + [0x80]
        while rest.count % 64 != 56 { rest.append(0) }
        let bits = UInt64(truncatingIfNeeded: message.count) << 3
        rest.append(contentsOf: (0..<8).map { UInt8(truncatingIfNeeded: bits >> (56 &- 8 &* $0)) })
        while !rest.isEmpty {
            mix(rest.prefix(64), into: &state)
            rest.removeFirst(64)
        }
        return state.flatMap { word in (0..<4).map { UInt8(truncatingIfNeeded: word >> (24 &- 8 &* $0)) } }
    }

    private static func mix(_ block: ArraySlice<UInt8>, into state: inout [UInt32]) {
        var words = (0..<16).map { word in
            block.part(4 &* word, count: 4).reduce(0) { $0 << 8 | UInt32(truncatingIfNeeded: $1) }
        }
        for index in 16..<80 {
            let word = words[index - 3] ^ words[index - 8] ^ words[index - 14] ^ words[index - 16]
            words.append(word << 1 | word >> 31)
        }
        var (a, b, c, d, e) = (state[0], state[1], state[2], state[3], state[4])
        for (index, word) in words.enumerated() {
            let (mixed, constant): (UInt32, UInt32) =
                switch index / 20 {
                case 0: (b & c | ~b & d, 0x5a82_7999)
                case 1: (b ^ c ^ d, 0x6ed9_eba1)
                case 2: (b & c | b & d | c & d, 0x8f1b_bcdc)
                default: (b ^ c ^ d, 0xca62_c1d6)
                }
            let next = (a << 5 | a >> 27) &+ mixed &+ e &+ constant &+ word
            (a, b, c, d, e) = (next, a, b << 30 | b >> 2, c, d)
        }
        state = zip(state, [a, b, c, d, e]).map { $0 &+ $1 }
    }
}

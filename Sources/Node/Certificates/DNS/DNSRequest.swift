// DNSRequest: encodes a DNS query or a dynamic update (RFC 2136), and signs it with a TSIG key (RFC 8945). Pure.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

struct DNSRequest {
    private enum Class {
        static let internet = 1
        /// In an update: delete this one value.
        static let deletion = 254
        static let any = 255
    }

    private static let ttlSeconds = 60
    /// How far the server's clock may differ.
    private static let fudgeSeconds = 300

    private var question = ByteWriter()
    private var update = ByteWriter()

    var isUpdate: Bool { !update.bytes.isEmpty }

    init(_ kind: DNSResponse.Kind, of name: String) {
        question.raw(DNSName.bytes(name))
        question.words(kind.rawValue, Class.internet)
    }

    init(zone: String, _ record: TXTRecord, adds: Bool) {
        self.init(.zoneStart, of: zone)
        update.raw(DNSName.bytes(record.name))
        update.words(DNSResponse.Kind.text.rawValue, adds ? Class.internet : Class.deletion)
        update.words(0, adds ? Self.ttlSeconds : 0)
        update.sized([UInt8(clamping: record.value.utf8.count)] + Array(record.value.utf8))
    }

    /// The message after its length, as TCP carries it.
    /// - Parameter now: seconds since 1970.
    func frame(id: Int, key: TSIGKey?, now: Int) throws(DNSError) -> [UInt8] {
        var bytes = message(id: id, signature: [])
        if let key { bytes = message(id: id, signature: try Self.signature(of: bytes, id, key, now)) }
        var frame = ByteWriter()
        frame.sized(bytes)
        return frame.bytes
    }

    private func message(id: Int, signature: [UInt8]) -> [UInt8] {
        var header = ByteWriter()
        header.words(id, isUpdate ? 0x2800 : 0, 1, 0, isUpdate ? 1 : 0, signature.isEmpty ? 0 : 1)
        return Array([header.bytes, question.bytes, update.bytes, signature].joined())
    }

    /// The TSIG record (RFC 8945, 4.2 and 4.3).
    private static func signature(of message: [UInt8], _ id: Int, _ key: TSIGKey, _ now: Int) throws(DNSError)
        -> [UInt8]
    {
        var (data, signed, record) = (ByteWriter(), ByteWriter(), ByteWriter())
        data.raw(DNSName.bytes(key.algorithm.rawValue))
        data.words(now >> 32, now >> 16, now, fudgeSeconds)

        signed.raw(message + DNSName.bytes(key.name))
        signed.words(Class.any, 0, 0)
        signed.raw(data.bytes)
        signed.words(0, 0)

        data.sized(try key.tag(signed.bytes))
        data.words(id, 0, 0)
        record.raw(DNSName.bytes(key.name))
        record.words(DNSResponse.Kind.signature.rawValue, Class.any, 0, 0)
        record.sized(data.bytes)
        return record.bytes
    }
}

struct TSIGKey {
    let name: String
    let secret: [UInt8]
    let algorithm: TSIGAlgorithm

    func tag(_ message: [UInt8]) throws(DNSError) -> [UInt8] {
        let hash = String(algorithm.rawValue.trimmingPrefix("hmac-"))
        if let tag = MessageTag.of(message, key: secret, hash: hash) { return tag }
        throw DNSError(
            description: "OpenSSL can't sign with \(algorithm.rawValue); set RFC2136_TSIG_ALGORITHM, or use another key"
        )
    }
}

extension ByteWriter {
    /// The low 16 bits of each number, big-endian.
    fileprivate mutating func words(_ numbers: Int...) {
        for number in numbers { raw([UInt8(truncatingIfNeeded: number >> 8), UInt8(truncatingIfNeeded: number)]) }
    }

    fileprivate mutating func sized(_ data: [UInt8]) {
        words(data.count)
        raw(data)
    }
}

// Netlink: encodes and decodes netlink messages and attributes.
//
// netlink(7): nlmsghdr (length 4, type 2, flags 2, sequence 4, port 4), a header that depends on the type, attributes
// (length 2, type 2, value, padded to 4). Integers are in host byte order unless noted. Truncated messages and
// attributes are skipped. No call blocks.

import CLinux
import Glibc
import NodeSupport
package import ProxySystem

package struct NetlinkMessage {
    package static let readBytes = 32 << 10
    static let error: UInt16 = 2
    static let done: UInt16 = 3
    package static let flagRequest: UInt16 = 0x1
    package static let flagAcknowledge: UInt16 = 0x4
    package static let flagDump: UInt16 = 0x300
    package static let flagCreate: UInt16 = 0x400
    /// NLM_F_DUMP_INTR: the data changed during the dump, so an entry may be missing.
    private static let flagInterrupted: UInt16 = 0x10
    /// Maximum attempts for an interrupted dump. The last result is used even if it was interrupted.
    static let dumpsMax = 8

    package let kind: UInt16
    let isInterrupted: Bool
    package let sequence: UInt32
    /// Without the header.
    package let body: ArraySlice<UInt8>

    /// The messages of one read.
    package static func all(in bytes: [UInt8]) -> [NetlinkMessage] {
        Netlink.parts(bytes[...], lengthBytes: 4, headerBytes: 16).map {
            NetlinkMessage(
                kind: Netlink.half($0.dropFirst(4)),
                isInterrupted: Netlink.half($0.dropFirst(6)) & flagInterrupted != 0,
                sequence: Netlink.uint32($0.dropFirst(8)), body: $0.dropFirst(16))
        }
    }

    package static func request(kind: UInt16, flags: UInt16, sequence: UInt32, body: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = []
        Netlink.append(UInt32(16 + body.count), to: &bytes)
        Netlink.append(kind, to: &bytes)
        Netlink.append(flags, to: &bytes)
        Netlink.append(sequence, to: &bytes)
        Netlink.append(UInt32(0), to: &bytes)
        bytes.append(contentsOf: body)
        return bytes
    }

    /// Requests a dump, and returns its messages.
    /// - Parameter limit: the approximate maximum number of messages. The rest stays unread, which makes `socket`
    ///   unusable.
    package static func dump(
        _ kind: UInt16, body: [UInt8], sequence: UInt32, on socket: Int32, limit: Int
    ) throws(SystemError) -> [NetlinkMessage] {
        for _ in 1..<dumpsMax {
            let messages = try dumpOnce(kind, body: body, sequence: sequence, on: socket, limit: limit)
            if messages.count >= limit || !messages.contains(where: \.isInterrupted) {
                return messages.filter { $0.kind != done }
            }
        }
        return try dumpOnce(kind, body: body, sequence: sequence, on: socket, limit: limit).filter { $0.kind != done }
    }

    /// The result includes the final `done` message, which may be the one with the interruption flag.
    private static func dumpOnce(
        _ kind: UInt16, body: [UInt8], sequence: UInt32, on socket: Int32, limit: Int
    ) throws(SystemError) -> [NetlinkMessage] {
        let question = request(kind: kind, flags: flagRequest | flagDump, sequence: sequence, body: body)
        if case .failed(let code) = Subprocess.write(socket, question) {
            throw SystemError(call: "netlink send", code: code)
        }
        var messages: [NetlinkMessage] = []
        while messages.count < limit {
            switch Subprocess.read(socket, max: readBytes) {
            case .bytes(let bytes):
                for message in all(in: bytes) where message.sequence == sequence {
                    if message.kind == error { throw SystemError(call: "netlink dump", code: message.errorCode) }
                    messages.append(message)
                    if message.kind == done { return messages }
                }
            case .nothing: throw SystemError(call: "netlink dump", code: EAGAIN)
            case .ended: throw SystemError(call: "netlink dump", code: EIO)
            case .failed(let code): throw SystemError(call: "netlink dump", code: code)
            }
        }
        return messages
    }

    /// The errno of an `error` message; 0 for an acknowledgement or any other kind.
    package var errorCode: Int32 {
        guard kind == Self.error, body.count >= 4 else { return 0 }
        return 0 &- Int32(bitPattern: Netlink.uint32(body))
    }
}

package enum Netlink {
    /// Protocols: NETLINK_ROUTE, NETLINK_SOCK_DIAG, NETLINK_NETFILTER.
    package static let route: Int32 = 0
    package static let socketDiagnosis: Int32 = 4
    package static let netfilter: Int32 = 12

    /// - Parameter groups: a bit for each group.
    package static func socket(_ netlinkProtocol: Int32, groups: UInt32 = 0) throws(SystemError) -> Int32 {
        let descriptor = clinux_netlink_socket(netlinkProtocol, groups)
        if descriptor < 0 { throw SystemError(call: "netlink socket", code: clinux_errno()) }
        return descriptor
    }

    package struct Attribute {
        /// The attribute type, without the nested and byte-order flags.
        package let kind: UInt16
        package let value: ArraySlice<UInt8>

        /// The value as a string, without the terminating NUL.
        package var text: String { String(decoding: value.prefix { $0 != 0 }, as: UTF8.self) }
    }

    package static func attributes(_ bytes: ArraySlice<UInt8>) -> [Attribute] {
        parts(bytes, lengthBytes: 2, headerBytes: 4).map {
            Attribute(kind: half($0.dropFirst(2)) & 0x3fff, value: $0.dropFirst(4))
        }
    }

    /// Splits a sequence of length-prefixed records. Each is padded to 4 bytes, and its length includes the header.
    fileprivate static func parts(
        _ bytes: ArraySlice<UInt8>, lengthBytes: Int, headerBytes: Int
    ) -> [ArraySlice<UInt8>] {
        var parts: [ArraySlice<UInt8>] = []
        var rest = bytes
        while rest.count >= headerBytes {
            let length = Int(clamping: uint32(rest.prefix(lengthBytes)))
            guard length >= headerBytes, length <= rest.count else { break }
            parts.append(rest.prefix(length))
            rest = rest.dropFirst((length + 3) & ~3)
        }
        return parts
    }

    /// The bytes of one attribute.
    /// - Parameter isNested: its value is made of attributes.
    package static func attribute(_ kind: UInt16, _ value: [UInt8], isNested: Bool = false) -> [UInt8] {
        var bytes: [UInt8] = []
        append(UInt16(truncatingIfNeeded: 4 + value.count), to: &bytes)
        append(kind | (isNested ? 0x8000 : 0), to: &bytes)
        bytes.append(contentsOf: value)
        return bytes + [UInt8](repeating: 0, count: (4 - value.count % 4) % 4)
    }

    /// 4 or 16 bytes of an address, in network order.
    package static func socketAddress(_ bytes: ArraySlice<UInt8>, port: UInt16 = 0) -> SocketAddress? {
        func number(_ part: ArraySlice<UInt8>) -> UInt64 {
            part.reduce(0) { $0 << 8 | UInt64(truncatingIfNeeded: $1) }
        }
        switch bytes.count {
        case 4: return SocketAddress(high: number(bytes) << 32, low: 0, port: port, isIPv6: false)
        case 16:
            return SocketAddress(high: number(bytes.prefix(8)), low: number(bytes.suffix(8)), port: port, isIPv6: true)
        default: return nil
        }
    }

    package static func half(_ bytes: ArraySlice<UInt8>) -> UInt16 {
        UInt16(truncatingIfNeeded: uint32(bytes.prefix(2)))
    }

    package static func uint32(_ bytes: ArraySlice<UInt8>) -> UInt32 {
        bytes.prefix(4).reversed().reduce(UInt32(0)) { $0 << 8 | UInt32(truncatingIfNeeded: $1) }
    }

    package static func append(_ value: some FixedWidthInteger, to bytes: inout [UInt8]) {
        for shift in stride(from: 0, to: value.bitWidth, by: 8) {
            bytes.append(UInt8(truncatingIfNeeded: value >> shift))
        }
    }
}

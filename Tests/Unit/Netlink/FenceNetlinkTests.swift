// FenceNetlinkTests: a list that the kernel says was interrupted is read anew, and not without end.

import Glibc
import ProxySystem
import Testing

@testable import NodeNetlink
@testable import NodeSupport

@Suite struct NetlinkDumpTests {
    /// A message of the kernel's: a kind, flags, and a byte to know it by.
    private func message(_ kind: UInt16, flags: UInt16 = 2, _ byte: UInt8 = 0) -> [UInt8] {
        NetlinkMessage.request(kind: kind, flags: flags, sequence: 5, body: [byte, 0, 0, 0])
    }

    /// What a dump comes to when the kernel answers each question with the next of these.
    private func dump(_ answers: [[UInt8]]) throws -> [UInt8] {
        let (ours, kernel) = try Subprocess.pair(packets: true)
        defer {
            System.close(ours)
            System.close(kernel)
        }
        for answer in answers { #expect(Subprocess.write(kernel, answer) == .moved(answer.count)) }
        return try NetlinkMessage.dump(20, body: [], sequence: 5, on: ours, limit: .max).compactMap(\.body.first)
    }

    @Test func anInterruptedDumpIsRepeated() throws {
        let interrupted = message(20, flags: 0x12, 1) + message(NetlinkMessage.done)
        let sound = message(20, 1) + message(20, 2) + message(NetlinkMessage.done)
        #expect(try dump([interrupted, sound]) == [1, 2])
        // The end may be the first to say it.
        #expect(try dump([message(20, 1) + message(NetlinkMessage.done, flags: 0x12), sound]) == [1, 2])
        #expect(try dump([sound, interrupted]) == [1, 2])
    }

    @Test func notForEver() throws {
        let interrupted = message(20, flags: 0x12, 1) + message(NetlinkMessage.done)
        #expect(try dump(Array(repeating: interrupted, count: NetlinkMessage.dumpsMax)) == [1])
    }
}

// PromiseMemory: keeps this node's election promises in memory that survives a crash (CrashMemory). Control thread
// only.
//
// Writes alternate between two numbered records. If a crash leaves one partly written, the older one is used. That is
// safe, because the newer promises were never sent.

import CLinux
package import Gossip

package struct PromiseMemory {
    private var last: Promises?
    private var number = Self.latest()?.number ?? 0

    package init() {}

    /// Call after each step of the core, before sending any of its messages.
    package mutating func keep(promisesOf member: borrowing Member) {
        if last?.covers(member) == true { return }
        let promises = member.promises
        last = promises
        number += 1
        var writer = ByteWriter()
        writer.fixed64(number)
        writer.raw(promises.encode())
        // If the write fails, a crash must end the process: losing all promises is safe, but restoring stale ones is
        // not.
        if !CrashMemory.write(writer.bytes, at: number % 2 == 0 ? .promises : .laterPromises) { clinux_faults_finish() }
    }

    /// Returns nil if no promises are stored.
    static func read() -> Promises? { latest()?.promises }

    private static func latest() -> (number: UInt64, promises: Promises)? {
        [CrashMemory.Slot.promises, .laterPromises].compactMap { slot -> (number: UInt64, promises: Promises)? in
            guard let bytes = CrashMemory.read(slot) else { return nil }
            var reader = ByteReader(bytes)
            let number = reader.fixed64()
            return Promises(reader.raw(reader.remaining)).map { (number, $0) }
        }.max { $0.number < $1.number }
    }
}

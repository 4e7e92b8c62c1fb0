// PromiseMemory: what binds this node as a member, in memory that outlives a fault (CrashMemory). Control thread only.
//
// Two places take turns, with a number each: when a fault leaves one half written, the one before counts. What the step in between
// would have promised was never sent.

import CLinux
import Gossip

struct PromiseMemory {
    private var last: Promises?
    private var number = Self.latest()?.number ?? 0

    /// To be called before anything is sent that these promises cover.
    mutating func keep(_ promises: Promises) {
        guard promises != last else { return }
        last = promises
        number += 1
        var writer = ByteWriter()
        writer.fixed64(number)
        writer.raw(promises.encode())
        // Forgotten is safe, as after any other end; an older promise is not.
        if !CrashMemory.write(writer.bytes, at: number % 2 == 0 ? .promises : .laterPromises) { clinux_faults_finish() }
    }

    /// nil: nothing is known.
    static func read() -> Promises? { latest()?.promises }

    private static func latest() -> (number: UInt64, promises: Promises)? {
        [CrashMemory.Place.promises, .laterPromises].compactMap { place -> (number: UInt64, promises: Promises)? in
            guard let bytes = CrashMemory.read(place) else { return nil }
            var reader = ByteReader(bytes)
            let number = reader.fixed64()
            return Promises(reader.raw(reader.remaining)).map { (number, $0) }
        }.max { $0.number < $1.number }
    }
}

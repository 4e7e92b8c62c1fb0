// Waiting: one timeout for all waits in tests. It is generous because a busy machine can stall for seconds, and it
// doesn't slow passing tests.

import Glibc
import ProxySystem

/// How long a test waits for what must come, in milliseconds.
let waitMsMax = 30_000

/// Whether something comes true within the limit.
func eventually(_ isTrue: () throws -> Bool) rethrows -> Bool {
    let end = System.bootNanoseconds() + UInt64(waitMsMax) * 1_000_000
    while System.bootNanoseconds() < end {
        if try isTrue() { return true }
        usleep(1_000)
    }
    return try isTrue()
}

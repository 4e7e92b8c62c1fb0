// Clock: the monotonic clock of deadlines. It keeps running while the machine is suspended.

package import Gossip
package import ProxySystem

extension Instant {
    package static var now: Instant { Instant(nanoseconds: System.bootNanoseconds()) }
}

extension System {
    /// The deadline that is `milliseconds` from now, on the `System.bootNanoseconds` clock.
    package static func deadline(afterMs milliseconds: Int) -> UInt64 {
        System.bootNanoseconds() +| UInt64(clamping: milliseconds) *| 1_000_000
    }
}

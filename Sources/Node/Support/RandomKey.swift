// RandomKey: new secrets, such as gossip keys and admin tokens.

package enum RandomKey {
    /// 32 bytes from getrandom(2), which is what Swift's system generator is on Linux.
    package static func bytes() -> [UInt8] {
        var generator = SystemRandomNumberGenerator()
        return (0..<32).map { _ in UInt8.random(in: 0...255, using: &generator) }
    }
}

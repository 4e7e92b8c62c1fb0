// RelayPort: a port of a host's relay, with the key that nodes need to use it. A port gets a new key for each container.

package import Proxy

package struct RelayPort: Sendable, Equatable {
    package let number: UInt16
    package let key: RelayKey

    /// With a new key.
    package init(number: UInt16) {
        (self.number, key) = (number, RelayKey(high: .random(in: 0...(.max)), low: .random(in: 0...(.max))))
    }

    package init?(text: String) {
        var words = text.split(separator: "-").makeIterator()
        guard let number = UInt16(words.next() ?? ""), let high = UInt64(words.next() ?? "", radix: 16),
            let low = UInt64(words.next() ?? "", radix: 16)
        else { return nil }
        (self.number, key) = (number, RelayKey(high: high, low: low))
    }

    /// It contains the key, so it must not be logged.
    package var text: String { "\(number)-\(String(key.high, radix: 16))-\(String(key.low, radix: 16))" }
}

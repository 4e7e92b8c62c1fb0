// HardwareWatch: detects that an interface's MAC address changed, for example after a bond or bridge lost a port or a
// network manager set it. Neighbours keep sending to the old address until the new one is announced.

import NodeSupport

struct HardwareWatch: Sendable {
    private var known: [String: [UInt8]] = [:]

    /// - Returns: the interfaces whose MAC address changed since the last call.
    mutating func changes(of interfaces: some Sequence<String>) -> [String] {
        Set(interfaces).sorted().filter { name in
            guard let found = Subprocess.interface(name), found.ethernet != 0 else { return false }
            let bytes = found.hardware
            let address = [bytes.0, bytes.1, bytes.2, bytes.3, bytes.4, bytes.5]
            defer { known[name] = address }
            return known[name].map { $0 != address } ?? false
        }
    }
}

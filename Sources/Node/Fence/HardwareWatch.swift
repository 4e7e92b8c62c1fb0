// HardwareWatch: notices that an interface has another Ethernet address: a bond whose port failed, a bridge that lost one, a network
// manager that sets its own. Neighbours go on sending to the old address until they are told.

import NodeBase

struct HardwareWatch: Sendable {
    private var known: [String: [UInt8]] = [:]

    /// - Returns: those whose address isn't the one that they had at the last call.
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

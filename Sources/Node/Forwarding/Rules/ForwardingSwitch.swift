// ForwardingSwitch: enables IP forwarding on single interfaces, and disables it again. It blocks.
//
// A file in the data directory lists the interfaces before they are changed, so that the run after a crash knows which settings
// are Triad's. The file's existence also tells that run to remove leftover tables.

import Glibc
import NodeNetlink
import NodeSupport
import Proxy

struct ForwardingSwitch {
    struct Interface: Hashable {
        let name: String
        let isIPv6: Bool

        var text: String { "\(isIPv6 ? "ipv6" : "ipv4") \(name)" }
        /// An interface's IPv6 `forwarding` doesn't control forwarding. `force_forwarding` does, since Linux 6.17.
        fileprivate var setting: String { isIPv6 ? "force_forwarding" : "forwarding" }
        fileprivate var value: Int? { KernelSettings.value(setting, of: name, isIPv6: isIPv6) }
        /// The machine forwards on all interfaces.
        fileprivate var isRouter: Bool { (KernelSettings.value("forwarding", of: "all", isIPv6: isIPv6) ?? 0) != 0 }

        fileprivate var isOff: Bool { (value ?? 0) == 0 }

        fileprivate func set(_ value: Int, of other: String? = nil) -> Bool {
            let file = Glibc.open(KernelSettings.path(other ?? setting, of: name, isIPv6: isIPv6), O_WRONLY | O_CLOEXEC)
            defer { if file >= 0 { System.close(file) } }
            return file >= 0 && Glibc.write(file, "\(value)", 1) == 1
        }
    }

    /// The interfaces that forward, or are about to, only because of Triad.
    private(set) var opened: Set<Interface> = []
    /// The interfaces on which Triad has set `markSetting`.
    private var marking: Set<Interface> = []
    /// Without it, the reverse path filter ignores the packet mark, and finds no route (`ForwardingRoutes`).
    private static let markSetting = "src_valid_mark"
    private let path: String
    private var isSaved = false
    /// A restart of the machine resets the settings.
    private let boot = Self.lines(of: "/proc/sys/kernel/random/boot_id").first ?? ""

    private static func lines(of path: String) -> [String] {
        String(decoding: (try? Disk().read(path, limit: 1 << 16)) ?? [], as: UTF8.self).split(separator: "\n").map(
            String.init)
    }

    static func path(in data: String) -> String { "\(data)/forwarding" }

    init(data: String) {
        path = Self.path(in: data)
        let lines = Self.lines(of: path)
        guard lines.first == boot else { return }
        for words in lines.dropFirst().map({ $0.split(separator: " ") }) where words.count >= 2 {
            let interface = Interface(name: String(words[1]), isIPv6: words[0] == "ipv6")
            if words.count == 2 { opened.insert(interface) } else { marking.insert(interface) }
        }
    }

    /// Updates `opened`, and disables forwarding where it is no longer needed. Install both kinds of rules for `opened` before `open`.
    /// - Parameter routed: the interfaces of the VIPs that have routes.
    mutating func prepare(_ needed: Set<Interface>, routed: [String] = []) {
        // When another program, such as Docker, makes the machine a router, the settings are no longer Triad's.
        var next = opened.filter { !$0.isRouter }
        for interface in next.subtracting(needed) { _ = interface.set(0) }
        next = next.intersection(needed).union(needed.filter { !$0.isRouter && $0.value == 0 && $0.set(0) })
        let marked = next.union(routed.map { Interface(name: $0, isIPv6: false) }).filter {
            marking.contains($0) || !$0.isIPv6 && KernelSettings.value(Self.markSetting, of: $0.name) == 0
        }
        guard next != opened || marked != marking || !isSaved else { return }
        for interface in marking.subtracting(marked) { _ = interface.set(0, of: Self.markSetting) }
        (opened, marking) = (next, marked)
        let lines = opened.map(\.text) + marking.map { "\($0.text) \(Self.markSetting)" }
        let text = ([boot] + lines.sorted()).joined(separator: "\n") + "\n"
        // A full disk must not stop the traffic.
        isSaved = (try? Disk().replace(path, with: Array(text.utf8))) != nil
    }

    /// Returns the command that the operator must run, if this process can't enable forwarding.
    /// - Parameter isGuarded: the routing policy forwards only Triad's flows. Otherwise nothing is enabled.
    func open(_ needed: Set<Interface>, isGuarded: Bool) -> String? {
        for interface in marking where KernelSettings.value(Self.markSetting, of: interface.name) == 0 {
            _ = interface.set(1, of: Self.markSetting)
        }
        let closed = needed.filter {
            !$0.isRouter && $0.isOff && !(isGuarded && opened.contains($0) && $0.set(1))
        }
        let commands = closed.sorted { $0.text < $1.text }.map { interface in
            guard interface.isIPv6, interface.value == nil else {
                return KernelSettings.command(interface.setting, 1, on: interface.name, isIPv6: interface.isIPv6)
            }
            // A router ignores router advertisements by default, and would lose its default route.
            let accepts = KernelSettings.value("accept_ra", of: interface.name, isIPv6: true) == 1
            return (accepts ? KernelSettings.command("accept_ra", 2, on: interface.name, isIPv6: true) : "sysctl -w")
                + " net.ipv6.conf.all.forwarding=1"
        }
        return commands.isEmpty ? nil : commands.joined(separator: "; ")
    }

    /// Call it after `prepare([])`, when the tables are gone.
    func forget() { try? Disk().remove(path) }
}

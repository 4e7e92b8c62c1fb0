// PolicyRule: a rule of the kernel's routing policy, read and changed with `ip rule`. Every call blocks, so the fence makes none.

import NodeSupport
import ProxySystem

package struct PolicyRule: Hashable, Sendable {
    package let priority: Int
    /// As `ip -details rule` prints it, which `ip rule add` accepts too.
    package let text: String

    private static let timeoutMs = 5_000

    package init(_ priority: Int, _ text: String) { (self.priority, self.text) = (priority, text) }

    package var addition: String { "rule add pref \(priority) \(text)" }
    package var deletion: String { "rule del pref \(priority) \(text)" }

    /// The rules in the order in which they apply; nil if `ip` fails.
    package static func all(isIPv6: Bool) -> [PolicyRule]? {
        let arguments = [isIPv6 ? "-6" : "-4", "-details", "rule"]
        guard let said = Subprocess.output(of: "ip", arguments, timeoutMs: UInt64(timeoutMs)), said.end == .exited(0)
        else { return nil }
        return said.text.split(separator: "\n").compactMap { line in
            let words = line.split(whereSeparator: \.isWhitespace).filter { $0 != "[detached]" }
            return Int(words.first?.dropLast() ?? "").map { PolicyRule($0, words.dropFirst().joined(separator: " ")) }
        }
    }

    /// Runs `ip` commands up to the first that fails, and returns its error.
    /// - Parameter isIPv6: nil for commands of both families.
    package static func run(_ commands: [String], isIPv6: Bool?) -> String? {
        if commands.isEmpty { return nil }
        guard let ip = Subprocess.find("ip") else { return "no ip on PATH: install iproute2" }
        let script = commands.joined(separator: "\n") + "\n"
        return Subprocess.feed(
            ip, ["ip"] + (isIPv6.map { [$0 ? "-6" : "-4"] } ?? []) + ["-batch", "-"], script, timeoutMs: timeoutMs
        )
        .map { String($0.prefix { $0 != "\n" }) }
    }
}

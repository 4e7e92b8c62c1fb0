// PolicyRuleTests: Triad's routing rules keep their place among those of other programs.

import Testing

@testable import NodeFence
@testable import NodeForwarding

@Suite struct PolicyRuleTests {
    private let local = PolicyRule(0, "from all lookup local proto kernel")
    private let main = PolicyRule(32_766, "from all lookup main proto kernel")
    private let ours = PolicyRule(0, "from all to 10.0.0.100 lookup main proto 173")

    /// Executes the commands as the kernel does, and checks that local addresses have a rule after each.
    private func rules(after installed: [PolicyRule], wanting wanted: [PolicyRule]) -> [PolicyRule] {
        var rules = installed
        for command in OutboundRouting.commands(from: installed, to: wanted, hosts: ["10.0.0.100"]) {
            let words = command.split(separator: " ", maxSplits: 4)
            let rule = PolicyRule(Int(words[3]) ?? -1, String(words[4]))
            #expect(rules.contains(rule) == (words[1] == "del"), "\(command)")
            rules.removeAll { $0 == rule }
            if words[1] == "add" {
                rules.insert(rule, at: rules.firstIndex { $0.priority > rule.priority } ?? rules.count)
            }
            #expect(rules.contains { $0.text == local.text })
        }
        return rules
    }

    @Test func aFormerOwnersRulesComeFirstWhateverACrashHasLeft() {
        let copy = PolicyRule(1, local.text)
        for installed in [[local], [local, ours], [local, ours, copy], [ours, local]] {
            #expect(rules(after: installed + [main], wanting: [ours]) == [ours, local, main])
        }
    }

    @Test func theRulesOfOthersStay() {
        let other = PolicyRule(0, "from all to 10.0.0.10 lookup main proto 173")
        let moved = PolicyRule(32_765, local.text)
        #expect(rules(after: [other, ours, local, main], wanting: []) == [other, local, main])
        #expect(rules(after: [moved, main], wanting: [ours]) == [ours, moved, main])
    }

    @Test(arguments: [
        ("from all lookup local", 32_765), ("from all fwmark 0x1 lookup 100", 32_765),
        ("not from all fwmark 0xca6c lookup 51820", 8_390), ("from 10.0.0.1 lookup 7", 8_390),
    ])
    func theGuardFollowsRulesThatDeliverLocally(text: String, priority: Int) {
        #expect(ForwardingRoutes.priority(among: [local, PolicyRule(32_765, text), main]) == priority)
    }
}

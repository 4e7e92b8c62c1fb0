// Impact: what changing a key means. Every `Key` has one, and `triad plan` and `triad apply` act on it
// (`ConfigurationDifference`). Pure.

import NodeSupport

package struct Impact: Sendable {
    /// How `triad apply` finds a wrong value. The raw values appear in the plan and in the manual.
    package enum Check: String, Sendable {
        /// No value makes a request fail that a healthy server would serve, so there is nothing to test.
        case harmless
        /// The plan runs the traffic sample through the new value.
        case sample
        /// Each node tries or validates the new value before the cluster agrees.
        case trial
        /// Only real requests show the effect.
        case canary
        /// A wrong value does harm that nothing finds: later, as at a failover or a renewal, or only to TCP or UDP clients.
        case untested
    }

    /// Why a change needs consent.
    package struct Harm: Sendable, Equatable, ExpressibleByStringLiteral {
        /// Completes "this can …".
        package let text: String
        /// Such a change needs consent even in a rollback and with `--at-once`.
        package let weakensAccessControl: Bool

        package init(stringLiteral text: String) {
            self.text = text
            weakensAccessControl = false
        }

        package init(weakening text: String) {
            self.text = text
            weakensAccessControl = true
        }
    }

    /// A test of the old and the new value. An absent key has its default, or `.absent` if it has none.
    struct Trigger: Sendable {
        let holds: @Sendable (_ old: KeyValue, _ new: KeyValue, _ role: RuleRole) -> Bool
    }

    package let check: Check
    /// The changes that need the operator's consent, each with the harm that it can do.
    private var risks: [(trigger: Trigger, harm: Harm)] = []

    static let harmless = Impact(.harmless)
    static let sample = Impact(.sample)
    static let trial = Impact(.trial)
    static let canary = Impact(.canary)
    static let untested = Impact(.untested)

    init(_ check: Check) { self.check = check }

    func consent(if trigger: Trigger, _ harm: Harm) -> Impact {
        var impact = self
        impact.risks.append((trigger, harm))
        return impact
    }

    /// For the manual.
    var summary: String { check.rawValue + (risks.isEmpty ? "" : ", consent") }

    /// Why a change needs consent; nil if it doesn't.
    /// - Parameter role: that of the rule which has the key.
    func harm(from old: KeyValue, to new: KeyValue, role: RuleRole) -> Harm? {
        risks.first { $0.trigger.holds(old, new, role) }?.harm
    }
}

extension Impact {
    package static let weakensGuard = Harm(weakening: "let clients past a guard")
    package static let altersGuard = Harm(weakening: "let clients past a guard, or lock them out")
    /// For a guard that stays, and whose change mostly tightens it, as a newer revocation list does.
    static let adjustsGuard = Harm(stringLiteral: altersGuard.text)
    static let trustsClients = Harm(weakening: "let clients forge their address")
    package static let locksOut: Harm = "lock clients out"
    package static let addsWriter: Harm = "send writes to a second server"
    package static let movesSessions: Harm = "move clients to servers that lack their sessions"

    /// A condition that selects a rule's requests. A guard may cover more requests, which the sample judges.
    static let condition = sample.consent(
        if: Trigger { old, new, role in
            role == .admits && !(old.covers(new) && new.covers(old))
                || role == .denies && new.isSet && (!old.isSet || !new.covers(old))
        }, weakensGuard)

    /// A condition that exempts requests from a rule, such as an allow list.
    static let exception = sample.consent(
        if: Trigger { old, new, role in role == .denies && old.covers(new) && !new.covers(old) }, locksOut
    ).consent(if: Trigger { old, new, role in role != .other && !(old.covers(new) && new.covers(old)) }, altersGuard)
}

extension Impact.Trigger {
    static let changed = Self { _, _, _ in true }
    /// The key had a value.
    static let altered = Self { old, _, _ in old.isSet }
    /// The key had a value, and is now absent or `false`.
    static let removed = Self { old, new, _ in old.isSet && !new.isSet }
    /// The list, or the file, has a new entry.
    static let gainsEntry = Self { old, new, _ in !new.elements.isSubset(of: old.elements) }
    /// The list, or the file, lacks a former entry.
    static let losesEntry = Self { old, new, _ in !old.elements.isSubset(of: new.elements) }
    /// The key had a file of CAs, and loses it, or gets another file or other CAs. A node keeps lost revocation lists by itself.
    static let changesCAs = Self { old, new, _ in
        guard case .file(let before) = old, case .file(let after) = new else { return old.isSet }
        return before.name != after.name || before.clientCAs == nil || before.clientCAs != after.clientCAs
    }

    /// Only the limit's `rate` changes, and allows fewer requests.
    static let slowed = Self { old, new, _ in
        guard let before = old["rate"].text.flatMap(Quantity.spelledRate),
            let after = new["rate"].text.flatMap(Quantity.spelledRate)
        else { return false }
        let isRestEqual = old.members?.filter { $0.key != "rate" } == new.members?.filter { $0.key != "rate" }
        return isRestEqual && after.events <= before.events && after.unit.seconds >= before.unit.seconds
    }
    /// The rule refused requests with this status, and no longer does.
    static let denialEnded = Self { old, new, _ in RuleRole.isDenial(old) && !RuleRole.isDenial(new) }
    /// The cookie had a name, given alone or in an object, and loses it.
    static let cookieChanged = Self { old, new, _ in
        let oldName = old.text ?? old["name"].text
        let newName = new.text ?? new["name"].text
        return old.isSet && oldName != newName
    }

    static func was(_ word: String) -> Self { Self { old, _, _ in old == .text(word) } }
    static func becomes(_ word: String) -> Self { Self { _, new, _ in new == .text(word) } }

    /// - Parameter inherited: the duration that applies while the key is absent.
    static func shortened(inherited: Duration) -> Self {
        Self { old, new, _ in
            let before = old.text.flatMap(Quantity.spelledDuration) ?? inherited
            let after = new.text.flatMap(Quantity.spelledDuration) ?? inherited
            return after < before
        }
    }
}

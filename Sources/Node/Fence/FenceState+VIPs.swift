// FenceState+VIPs: handles runtime changes to the set of VIPs, and to which of them this machine can own.
//
// FenceProcess and FenceState identify a VIP by its slot index. A VIP that is no longer configured keeps its slot until
// its address is gone, so that commands in flight never refer to the wrong VIP.

import Gossip

extension FenceState {
    /// The new configuration of one slot.
    struct Naming: Equatable, Sendable {
        /// The VIP's text for reports; nil if it is no longer configured.
        var text: String?
        /// The VIP is new or its settings changed, so it must be added again.
        var isNew = false
        /// The VIP must be probed for conflicts first.
        var isAwaited = false
    }

    /// - Parameter names: one entry per existing slot, followed by the new VIPs.
    mutating func name(_ names: [Naming], _ now: Instant) {
        for (vip, naming) in names.enumerated() {
            if vip == slots.count { slots.append(Slot(text: "")) }
            slots[vip].text = naming.text ?? slots[vip].text
            (slots[vip].isNamed, slots[vip].isAwaited) = (naming.text != nil, naming.isAwaited)
            guard naming.isNew || naming.text == nil else { continue }
            slots[vip].confirmed = false
            slots[vip].lost = false
            slots[vip].announceAt = nil
            slots[vip].dueAt = now
        }
        // Report `held` again once all VIPs are present.
        reportedHeld = nil
        // An existing address may now be on the wrong interface.
        listAddresses()
    }

    /// Whether this node has added the VIP, so that a probe would find this machine.
    func isSet(_ vip: Int) -> Bool { slots.indices.contains(vip) && slots[vip].confirmed }

    /// Removes the slots of unconfigured VIPs whose addresses are gone. Runs only at the end of a loop iteration, so
    /// that FenceProcess renumbers its VIPs before it handles another event.
    mutating func forget() {
        guard isCaughtUp, inFlight.isEmpty, !isListing else { return }
        let gone = slots.indices.reversed().filter { vip in
            !slots[vip].isNamed && !slots[vip].present && !strays.contains { $0.vip == vip }
        }
        for vip in gone {
            slots.remove(at: vip)
            for index in strays.indices where strays[index].vip > vip { strays[index].vip -= 1 }
        }
        if !gone.isEmpty { effects.append(.forget(vips: gone)) }
    }

    /// Records a local fault as a failure that persists while the node is idle. Otherwise the node would be elected
    /// again at once. VIPs that the fault doesn't affect stay held.
    mutating func obstruct(_ new: LocalFault?, _ now: Instant) {
        if new == localFault { return }
        if let new, new.reason != failing { effects.append(.report(.failed(new.reason))) }
        localFault = new
        failing = new?.reason ?? failing
        proven = new == nil
        for index in slots.indices {
            slots[index].isImpossible = new?.impossible.contains(index) ?? false
            slots[index].dueAt = min(slots[index].dueAt, now)
        }
        if holding, !canHold { relinquish(.commanded, now) }
        recovered(now)
    }

    var canHold: Bool { slots.contains { $0.isNamed && !$0.isImpossible } }
}

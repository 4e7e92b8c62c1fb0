// FenceState+VIPs: which VIPs there are, and which of them this machine can have. Both change while a fence works.
//
// Each VIP has a place, by which shell and state speak of it. One that no file names any more keeps it until its address is gone, so
// that what is under way for it never concerns another one.

import Gossip

extension FenceState {
    /// What the file says of a place now.
    struct Naming: Equatable, Sendable {
        /// The VIP, for reports; nil: it is none any more.
        var text: String?
        /// It is to be set anew: it wasn't there, or it was elsewhere.
        var isNew = false
        /// The network is asked first if somebody has it.
        var isAwaited = false
    }

    /// - Parameter names: of all places; further ones follow.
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
        // Said again when all are here.
        toldHeld = nil
        // What was in its place may be on another interface than its VIP now.
        look()
    }

    /// It is here by this node's doing: whoever asks for it would hear this machine.
    func isSet(_ vip: Int) -> Bool { slots.indices.contains(vip) && slots[vip].confirmed }

    /// Gives up the places of addresses that are gone. Only at the end of a turn: the shell does the same before it hears anything else.
    mutating func forget() {
        guard isLastWord, inFlight.isEmpty, !looking else { return }
        for vip in slots.indices.reversed()
        where !slots[vip].isNamed && !slots[vip].present && !strays.contains(where: { $0.vip == vip }) {
            slots.remove(at: vip)
            for index in strays.indices where strays[index].vip > vip { strays[index].vip -= 1 }
            effects.append(.forget(vip: vip))
        }
    }

    /// A failure that lasts while nobody tries anything: else this node would be elected again a moment later. VIPs
    /// that can be held are.
    mutating func obstruct(_ new: Obstacle?, _ now: Instant) {
        if new == obstacle { return }
        if let new, new.reason != failing { effects.append(.report(.failed(new.reason))) }
        obstacle = new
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

// FenceOrders: what this member's fence was told last, and what it has said since. Pure.
//
// Orders are numbered. A report that crossed a newer order on its way says nothing about that one: only `dropped` for
// the last order means that this member owns nothing any more.

struct FenceOrders: Sendable {
    /// The number of the last order.
    private var last: UInt64 = 0
    /// The end of the last hold, until the fence says that the address is gone.
    private(set) var heldUntil: Instant?
    /// The end of a hold that the fence has refused. It is asked for the next one, not for the same again: that would be as often as
    /// it can answer.
    private(set) var refusedEnd: Instant?
    /// The fence was told to let go, and not to hold since.
    private(set) var isRelinquishing = false
    /// The fence says that the address is on this node.
    private(set) var holdsAddress = false
    /// It has said that the kernel's gate enforces its holds.
    private(set) var hasGate = false
    /// `ip` or `nft` fail.
    private(set) var isFailing = false
    /// Since when it has been told to hold without getting the address.
    private(set) var missingSince: Instant?

    /// Neither told to hold, nor is the address here.
    var isIdle: Bool { heldUntil == nil && !holdsAddress }

    // MARK: Orders, each with its number

    mutating func hold(until end: Instant) -> UInt64 {
        (heldUntil, refusedEnd) = (end, nil)
        isRelinquishing = false
        return number()
    }

    /// To drop the address, or to yield it and keep the connections.
    mutating func relinquish() -> UInt64 {
        isRelinquishing = true
        return number()
    }

    /// To drop the address that was only kept for connections.
    mutating func endDrain() -> UInt64 { number() }

    private mutating func number() -> UInt64 {
        last += 1
        return last
    }

    // MARK: Reports

    /// - Returns: false when that is no news.
    mutating func held() -> Bool {
        defer { holdsAddress = true }
        return !holdsAddress
    }

    /// The address is gone, and every order up to this one was taken in before.
    /// - Returns: whether that ends the last hold.
    mutating func dropped(order: UInt64, trustsStale: Bool) -> Bool {
        holdsAddress = false
        guard order == last || trustsStale else { return false }
        (heldUntil, refusedEnd) = (nil, isRelinquishing ? nil : heldUntil)
        return true
    }

    mutating func failed() { isFailing = true }

    mutating func recovered() { isFailing = false }

    /// - Returns: false when that is no news.
    mutating func gate(isUsable: Bool) -> Bool {
        defer { hasGate = isUsable }
        return hasGate != isUsable
    }

    // MARK: An address that doesn't come

    mutating func beganToLead() { missingSince = nil }

    /// As leader: true when the fence was told to hold for `patience` in vain; and again after as long.
    mutating func isAddressMissing(for patience: Duration, isMoving: Bool, now: Instant) -> Bool {
        guard heldUntil != nil || refusedEnd.map({ now < $0 }) == true, !holdsAddress, !isMoving else {
            missingSince = nil
            return false
        }
        guard let since = missingSince else {
            missingSince = now
            return false
        }
        guard now >= since.advanced(by: patience) else { return false }
        missingSince = now
        return true
    }
}

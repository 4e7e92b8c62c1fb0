// FenceOrders: the last order to the fence (the process that adds and removes the VIP), and its reports. Pure.
//
// Orders are numbered, because a report may cross a newer order in transit. Only `dropped` for the latest order proves
// that this member no longer has the VIP.

struct FenceOrders: Sendable {
    /// The number of the last order.
    private var last: UInt64 = 0
    /// The end of the last hold. Cleared when the fence reports that the address is gone.
    private(set) var heldUntil: Instant?
    /// The end of a hold that the fence refused. That hold isn't repeated, which would cause a busy loop.
    private(set) var refusedEnd: Instant?
    /// The fence was ordered to release the VIP, and no hold has followed.
    private(set) var isRelinquishing = false
    /// The fence reports that the address is on this node.
    private(set) var holdsAddress = false
    /// The fence reports that the gate (nftables rules that expire with the lease) enforces its holds.
    private(set) var hasGate = false
    /// The fence's `ip` or `nft` commands are failing.
    private(set) var isFailing = false
    /// Since when the fence has had a hold order without adding the address.
    private(set) var missingSince: Instant?
    /// The last hold was forced, and rests on no lease.
    private var wasForced = false

    /// A forced hold is in effect, or the fence has yet to report its end.
    var isHeldByForce: Bool { wasForced && heldUntil != nil }

    /// There is no hold, and the address isn't on this node.
    var isIdle: Bool { heldUntil == nil && !holdsAddress }

    // MARK: Orders (each returns its number)

    mutating func hold(until end: Instant, isForced: Bool = false) -> UInt64 {
        wasForced = isForced
        (heldUntil, refusedEnd) = (end, nil)
        isRelinquishing = false
        return number()
    }

    /// Records an order to drop the address, or to yield it and keep the connections.
    mutating func relinquish() -> UInt64 {
        isRelinquishing = true
        return number()
    }

    /// Records an order to drop an address that was kept only for draining.
    mutating func endDrain() -> UInt64 { number() }

    private mutating func number() -> UInt64 {
        last += 1
        return last
    }

    // MARK: Reports

    /// - Returns: true if the address wasn't held before.
    mutating func held() -> Bool {
        defer { holdsAddress = true }
        return !holdsAddress
    }

    /// The fence reports that the address is gone, having processed all orders up to `order`.
    /// - Returns: whether the report ends the last hold.
    mutating func dropped(order: UInt64, trustsStale: Bool) -> Bool {
        holdsAddress = false
        guard order == last || trustsStale else { return false }
        (heldUntil, refusedEnd) = (nil, isRelinquishing ? nil : heldUntil)
        return true
    }

    mutating func failed() { isFailing = true }

    mutating func recovered() { isFailing = false }

    /// - Returns: whether the gate's state changed.
    mutating func gate(isUsable: Bool) -> Bool {
        defer { hasGate = isUsable }
        return hasGate != isUsable
    }

    // MARK: Failure to add the address

    mutating func beganToLead() { missingSince = nil }

    /// As leader: returns true each time the fence has failed to add the address for another `timeout`.
    mutating func isAddressMissing(for timeout: Duration, isMoving: Bool, now: Instant) -> Bool {
        guard heldUntil != nil || refusedEnd.map({ now < $0 }) == true, !holdsAddress, !isMoving else {
            missingSince = nil
            return false
        }
        guard let since = missingSince else {
            missingSince = now
            return false
        }
        guard now >= since.advanced(by: timeout) else { return false }
        missingSince = now
        return true
    }
}

// ClusterNetwork: packet loss, delay, duplication and partitions, and replay protection by boot IDs.
//
// Hashing is slow in debug builds, so unless `sealed` is set the envelope is only modelled: a message must name the
// receiver's current boot and come from the sender's latest known one. Unlike the real envelope, the model passes
// duplicates, which the member must tolerate.

import Gossip

struct Datagram {
    enum Content {
        case sealed([UInt8])
        case plain(payload: [UInt8], boot: UInt64, named: UInt64)
        case hello(boot: UInt64, named: UInt64)
    }

    let from: Int
    let to: Int
    var content: Content
    /// The sender's map of slots to nodes. Unused when sealed.
    var slots: [Int?] = []
    /// A bit of it was changed on the way.
    var isDamaged = false

    /// A copy with one bit flipped.
    func damaged(_ choice: UInt64) -> Datagram {
        guard case .sealed(var bytes) = content else { return self }
        bytes[Int(choice / 8 % UInt64(bytes.count))] ^= 1 << UInt8(choice % 8)
        return Datagram(from: from, to: to, content: .sealed(bytes), isDamaged: true)
    }
}

extension ClusterWorld {
    func send(_ message: Message, from: Int, to: Int) {
        checkSent(message, from: from, to: to)
        if sent != nil { sent?.append((message, from, to)) }
        if let sieve, sieve(message, from, to) { return }
        let receiver = member(to, of: from) ?? MemberID(to)
        let payload = message.encode()
        if payload.count > Envelope.payloadBytesMax {
            checks.fail("n\(from) sends \(payload.count) bytes to n\(to), which no datagram holds: \(message)")
            return
        }
        if let sealed = nodes[from].envelope?.seal(payload, to: receiver) {
            transmit(Datagram(from: from, to: to, content: .sealed(sealed)))
        } else {
            let content = Datagram.Content.plain(
                payload: payload, boot: nodes[from].boot, named: nodes[from].knownBoots[to])
            transmit(Datagram(from: from, to: to, content: content, slots: nodes[from].slots))
        }
    }

    func transmit(_ datagram: Datagram) {
        if isCut(from: datagram.from, to: datagram.to) || random.happens(settings.loss) { return }
        var datagram = datagram
        if random.happens(settings.corruption) {
            // Without an envelope, corruption is modelled as loss.
            guard settings.sealed else { return }
            datagram = datagram.damaged(random.next())
        }
        let copies = random.happens(settings.duplication) ? 2 : 1
        for _ in 0..<copies {
            var delay = random.within(settings.delayNs)
            if random.happens(settings.slowDatagrams) { delay = random.within(1_000_000...40_000_000) }
            plan(.deliver(datagram), at: now + delay)
        }
    }

    func deliver(_ datagram: Datagram) {
        let node = datagram.to
        if nodes[node].isFrozen {
            // A socket's buffer is finite, too.
            if nodes[node].backlog.count < 300 { nodes[node].backlog.append(.deliver(datagram)) }
            return
        }
        guard nodes[node].member != nil else { return }
        switch datagram.content {
        case .sealed(let bytes): open(bytes, at: node, isDamaged: datagram.isDamaged)
        case .plain(let payload, let boot, let named):
            guard boot >= nodes[node].knownBoots[datagram.from] else { return }
            guard named == nodes[node].boot else {
                let hello = Datagram.Content.hello(boot: nodes[node].boot, named: boot)
                return transmit(Datagram(from: node, to: datagram.from, content: hello))
            }
            nodes[node].knownBoots[datagram.from] = boot
            let countsAlike = datagram.slots == nodes[node].slots
            receive(payload, from: datagram.from, boot: boot, at: node, countsAlike: countsAlike)
        case .hello(let boot, let named):
            guard named == nodes[node].boot, boot >= nodes[node].knownBoots[datagram.from] else { return }
            nodes[node].knownBoots[datagram.from] = boot
        }
    }

    private func open(_ bytes: [UInt8], at node: Int, isDamaged: Bool) {
        let opened = nodes[node].envelope?.open(bytes)
        if isDamaged {
            guard case .dropped = opened else { return checks.fail("n\(node) takes a damaged datagram for a good one") }
        }
        switch opened {
        case .message(let from, let boot, let payload, _):
            guard let from = self.node(from, of: node), let envelope = nodes[node].envelope else { return }
            receive(payload, from: from, boot: boot, at: node, countsAlike: envelope.countsAlike)
        case .hello(let from, let boot):
            guard let answer = nodes[node].envelope?.hello(to: from, boot: boot), let from = self.node(from, of: node)
            else { return }
            transmit(Datagram(from: node, to: from, content: .sealed(answer)))
        case .elsewhere, .introduced, .dropped, nil: break
        }
    }

    private func receive(_ payload: [UInt8], from: Int, boot: UInt64, at node: Int, countsAlike: Bool) {
        guard let sender = sender(from, at: node) else { return }
        guard let message = Message.decode(payload) else {
            return checks.fail("n\(node) can't read what n\(from) sent: \(payload)")
        }
        guard reads(message, at: node) else { return }
        mark(from, node, 1, more: payload.reduce(UInt64(payload.count)) { $0 &* 31 &+ UInt64($1) })
        recordArrived(message, from: from, at: node)
        if logsMessages { logEvent("n\(node) hears from n\(from): \(message)") }
        guard let message = countsAlike ? message : message.withoutNumbers else { return }
        step(node, .message(message, from: sender, boot: boot))
    }
}

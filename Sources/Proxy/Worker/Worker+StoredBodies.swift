// Worker+StoredBodies: sends a response body that this node has itself: a published file, or a page that is too large for
// a buffer.
//
// A body that fits behind its head leaves with it in one send. A longer file goes to a cleartext socket by sendfile(2),
// and through buffers otherwise. The worker reads only blocks that are in the page cache. For any other, the exchange
// waits until the `DiskQueue` has loaded it.

extension Worker {
    /// Makes a stored body follow the head in `response`, which is not yet marked as ready, and starts sending.
    @inline(__always) mutating func sendStored(_ slot: ExchangeSlot, _ body: StoredBody) {
        let stored = files.bodies.insert(body)
        exchanges[slot].source = .stored(stored)
        exchanges[slot].responseFramer = .length(UInt64(body.remaining))
        exchanges[slot].ready = 0
        exchanges[slot].responseDone = false
        pumpStored(slot, stored)
    }

    /// Sends until the client's socket would block, the disk is needed, or the turn is over. State: exchanging.
    mutating func pumpStored(_ slot: ExchangeSlot, _ body: Slot<StoredBody>) {
        let connection = exchanges[slot].connection
        var isTurnOver = false
        var copiedBytes = 0
        while !files.bodies[body].awaitsDisk {
            if exchanges[slot].ready > 0 { guard sendResponse(slot) else { return } }
            if exchanges[slot].responseDone { return finishExchange(slot) }
            if isTurnOver || !connections[connection].channel.isWritable {
                if exchanges[slot].response.isEmpty { buffers.release(&exchanges[slot].response) }
                guard isTurnOver else { return awaitClient(connection) }
                startInactivityTimeout(slot)
                return serveLater(slot)
            }
            if case .file(let file) = files.bodies[body].origin, mayBypassBuffer(slot, body) {
                guard sendDirectly(slot, body, from: file) else { return }
                isTurnOver = true
            } else {
                guard fillBuffer(slot, body) else { return }
                copiedBytes += Int(exchanges[slot].ready)
                isTurnOver = copiedBytes >= ProxyLimits.bytesPerTurn
            }
        }
    }

    /// Whether the kernel can send the rest, and that costs less than a copy.
    @inline(__always) private mutating func mayBypassBuffer(_ slot: ExchangeSlot, _ body: Slot<StoredBody>) -> Bool {
        exchanges[slot].response.count + files.bodies[body].remaining > buffers.smallBytes
            && connections[exchanges[slot].connection].channel.isClear
    }

    /// Appends the next bytes to `response`, and marks all of it as ready. Returns false to stop pumping.
    @inline(__always) private mutating func fillBuffer(_ slot: ExchangeSlot, _ body: Slot<StoredBody>) -> Bool {
        let (offset, remaining) = (files.bodies[body].offset, files.bodies[body].remaining)
        if exchanges[slot].response.isEmpty || Int(exchanges[slot].response.end) + remaining > buffers.smallBytes {
            enlargeBuffer(slot, for: remaining)
        }
        let response = exchanges[slot].response
        var count = min(remaining, buffers.size(response.buffer) - Int(response.end))
        switch files.bodies[body].origin {
        case .page(let page):
            tables.copy(page: page, offset..<offset + count, to: response.buffer, at: Int(response.end), buffers)
        case .file(let file) where count > 0:
            count = files.warm.bytes(of: file, at: offset, count: count, nowMs: nowMs)
            guard count > 0 else { return awaitDisk(slot, body, file) }
            let room = BufferRange(buffer: response.buffer, start: response.end, end: response.end + Int32(count))
            guard file.read(at: offset, into: room, buffers) else { return failStored(slot) }
        case .file: break
        }
        exchanges[slot].response.end += Int32(count)
        markReady(slot, body)
        advance(slot, body, by: count)
        return true
    }

    /// Gives `response` a large buffer if the body needs one and one is free. A head in it moves along.
    @inline(never) private mutating func enlargeBuffer(_ slot: ExchangeSlot, for count: Int) {
        let head = exchanges[slot].response
        var buffer = head.buffer
        if head.count + count > buffers.smallBytes, !head.hasBuffer || !buffers.isLarge(buffer) {
            buffer = buffers.acquireLarge() ?? buffer
        }
        if buffer < 0 { buffer = buffers.acquire() }
        if !head.isEmpty { buffers.copy(head.buffer, Int(head.start), to: buffer, 0, count: head.count) }
        if head.hasBuffer, head.buffer != buffer { buffers.release(head.buffer) }
        exchanges[slot].response = BufferRange(buffer: buffer, start: 0, end: Int32(head.count))
    }

    /// Sends an unsent head, and then one turn's share of the file. Returns false to stop pumping.
    private mutating func sendDirectly(_ slot: ExchangeSlot, _ body: Slot<StoredBody>, from file: ContentHandle) -> Bool
    {
        let wanted = min(files.bodies[body].remaining, ProxyLimits.fileBytesPerTurn)
        var count = files.warm.bytes(of: file, at: files.bodies[body].offset, count: wanted, nowMs: nowMs)
        guard count > 0 else { return awaitDisk(slot, body, file) }
        if !exchanges[slot].response.isEmpty {
            markReady(slot, body)
            guard sendResponse(slot, more: true) else { return false }
        }
        buffers.release(&exchanges[slot].response)
        let socket = connections[exchanges[slot].connection].channel.descriptor
        // A short transfer doesn't show that the socket is full: the file may have ended.
        while count > 0 {
            switch file.send(at: files.bodies[body].offset, count: count, to: socket) {
            case .moved(let moved):
                recordSent(slot, moved)
                advance(slot, body, by: moved)
                count -= moved
            case .wouldBlock:
                awaitRoom(slot)
                return false
            case .ended: return failStored(slot)
            case .failed:
                abort(slot, .clientClosed)
                return false
            }
        }
        return true
    }

    @inline(__always) private mutating func markReady(_ slot: ExchangeSlot, _ body: Slot<StoredBody>) {
        exchanges[slot].ready = Int32(exchanges[slot].response.count)
        guard files.bodies[body].uncountedStatus != 0 else { return }
        countFileResponse(slot, status: Int(files.bodies[body].uncountedStatus))
        files.bodies[body].uncountedStatus = 0
    }

    @inline(__always) private mutating func advance(_ slot: ExchangeSlot, _ body: Slot<StoredBody>, by count: Int) {
        files.bodies[body].offset += count
        files.bodies[body].remaining -= count
        if files.bodies[body].remaining == 0 { exchanges[slot].responseDone = true }
    }

    // MARK: the disk

    /// Has the next block loaded. Always returns false, to stop pumping.
    @inline(never) private mutating func awaitDisk(
        _ slot: ExchangeSlot, _ body: Slot<StoredBody>, _ file: ContentHandle
    )
        -> Bool
    {
        let block = files.bodies[body].offset / ContentHandle.blockBytes
        let key = file.key(ofBlock: block)
        var waiting = files.awaited.removeValue(forKey: key) ?? []
        if waiting.isEmpty {
            let isAsked = files.disk.load(block: block, of: file.file) { [mailbox] loaded in
                mailbox.post { $0.loadedBlocks.append(loaded) }
            }
            guard isAsked else { return failStored(slot) }
        }
        // Clients that leave while the disk hangs must not lengthen the list without limit.
        if waiting.count > 2 * exchanges.count {
            waiting.removeAll { !exchanges.isCurrent(ExchangeSlot($0.slot), $0.generation) }
        }
        waiting.append(Token(kind: TokenKind.exchange, slot: slot.index, generation: exchanges.generation(slot)))
        files.awaited[key] = waiting
        files.bodies[body].awaitsDisk = true
        if exchanges[slot].response.isEmpty { buffers.release(&exchanges[slot].response) }
        exchanges[slot].minimumRate.rest(nowMs: nowMs)
        let timeoutMs = backends[Int(exchanges[slot].backend)].timeouts.serverMs
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(timeoutMs))
        return false
    }

    mutating func resumeStored(after blocks: [LoadedBlock]) {
        for block in blocks {
            for token in files.awaited.removeValue(forKey: block.key) ?? [] {
                let slot = ExchangeSlot(token.slot)
                guard exchanges.isCurrent(slot, token.generation), let body = exchanges[slot].source.stored,
                    files.bodies[body].awaitsDisk
                else { continue }
                files.bodies[body].awaitsDisk = false
                guard block.isReadable else {
                    failStored(slot)
                    continue
                }
                files.warm.insert(block.key, nowMs: nowMs)
                pumpStored(slot, body)
            }
        }
    }

    /// Whether the exchange's deadline is that of the disk rather than of its client.
    mutating func awaitsDisk(_ slot: ExchangeSlot) -> Bool {
        guard let body = exchanges[slot].source.stored else { return false }
        return files.bodies[body].awaitsDisk
    }

    // MARK: ends

    /// Ends a response whose file can't be read: with 503 if it hasn't begun, or else by truncating it. Always returns
    /// false, to stop pumping.
    @discardableResult @inline(never) mutating func failStored(_ slot: ExchangeSlot) -> Bool {
        guard let body = exchanges[slot].source.stored, files.bodies[body].uncountedStatus != 0 else {
            counters.add(.errors)
            cut(slot, .fileUnreadable)
            return false
        }
        endStored(slot, body)
        exchanges[slot].hasResponseHead = false
        answer(slot, .error(.noServer, .fileUnreadable), keepingAlive: true)
        return false
    }

    mutating func endStored(_ slot: ExchangeSlot, _ body: Slot<StoredBody>) {
        if files.bodies[body].holdsFile, case .file(let file) = files.bodies[body].origin, files.letGo(of: file) {
            reserveFileDescriptors()
        }
        files.bodies.remove(body)
        exchanges[slot].source = .link
    }

    /// Keeps the pages that are being sent, after the tables have been rebuilt.
    mutating func adoptPages(from earlier: ContiguousArray<[UInt8]>) {
        var adopted: [Int32: Int32] = [:]
        for body in files.bodies.slots where files.bodies.isOccupied(body) {
            guard case .page(let page) = files.bodies[body].origin else { continue }
            let number = adopted[page] ?? tables.adopt(page: earlier[Int(page)])
            adopted[page] = number
            files.bodies[body].origin = .page(number)
        }
    }
}

// Worker+Redirects: repairs the Location and Refresh of a server's response (`Rewrite+Location`).
//
// A repair needs the URL that the client has asked for. Usually that is read from the head that the server got, and only
// if the response is a redirect. It is kept beforehand if rules may change that head, or if a body may displace it.

extension Worker {
    // MARK: the requested URL

    /// Request phase: notes what can't be found out later.
    @inline(__always) mutating func noteRequestedURL(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        let policy = request.policy
        exchanges[slot].rules.isClientSecure =
            policy.believed.contains(.xProto) ? isClientSecure(policy, request.from) : policy.isSecure
        guard exchanges[slot].rules.isActive || !request.head.framing.isDone, mayRepairRedirects(slot) else { return }
        keep(host: request.from.part(request.head.namedHost), target: request.from.part(request.sentPath), slot)
        guard exchanges[slot].rules.repairsLocation else { return }
        let sentHost = sentHost(slot)
        exchanges[slot].rules.hosts.keep(sentHost, in: KeptTexts.sentHost, buffers)
    }

    /// Response phase: keeps the URL of the head that the server got, unless the client's is kept already.
    @inline(never) mutating func keepRequestedURL(_ slot: ExchangeSlot) {
        let isFromLoginService = exchanges[slot].login.headBytes > 0
        let sent = requestKept(slot)
        guard exchanges[slot].rules.hosts.isEmpty, sent.hasBuffer, !isFromLoginService, mayRepairRedirects(slot),
            let target = buffers.bytes(sent, { Rewrite.target(ofRequest: $0) })
        else { return }
        keep(host: sentHost(slot), target: sent.part(target), slot)
    }

    @inline(never) private func isClientSecure(_ policy: FieldPolicy, _ head: BufferRange) -> Bool {
        buffers.bytes(head) { policy.isClientSecure($0, fields) }
    }

    @inline(__always) private mutating func mayRepairRedirects(_ slot: ExchangeSlot) -> Bool {
        backends[Int(exchanges[slot].backend)].rules.repairsRedirects || exchanges[slot].rules.repairsLocation
    }

    private func sentHost(_ slot: ExchangeSlot) -> BufferRange {
        let sent = requestKept(slot)
        return sent.part(buffers.bytes(sent) { Rewrite.value(after: "host:", in: $0) } ?? 0..<0)
    }

    private mutating func keep(host: BufferRange, target: BufferRange, _ slot: ExchangeSlot) {
        exchanges[slot].rules.isActive = true
        exchanges[slot].rules.hosts.keep(host, in: KeptTexts.host, buffers)
        exchanges[slot].rules.targetHash = buffers.bytes(target) { Bytes.hash($0, 0..<$0.count, seed: 0) }
    }

    // MARK: the repair

    @inline(never) mutating func repairRedirects(_ slot: ExchangeSlot, _ head: inout HeadWriter, status: Int) {
        if !repairOrigin(slot, &head, in: .location, status: status) { restorePrefixes(slot, &head, in: .location) }
        if !repairOrigin(slot, &head, in: .refresh, status: status) { restorePrefixes(slot, &head, in: .refresh) }
    }

    /// Removes a wrong scheme and host, and restores the prefixes. Returns false if it has left the head as it is.
    private mutating func repairOrigin(
        _ slot: ExchangeSlot, _ head: inout HeadWriter, in header: RedirectHeader, status: Int
    ) -> Bool {
        // A program reads the Location of another status, such as 201, itself, and may not expect a path there.
        let isFollowed = header == .refresh || 300..<400 ~= status
        guard isFollowed && mayRepairRedirects(slot) || exchanges[slot].rules.repairsLocation else { return false }
        guard !exchanges[slot].rules.hosts.isEmpty, !head.overflowed,
            buffers.bytes(head.written(), { Rewrite.url(of: header, in: $0) }) != nil
        else { return false }
        let server = Int(links[exchanges[slot].link].server)
        var name = HeadWriter(buffers, buffers.acquire())
        var changed = HeadWriter(buffers, buffers.acquire())
        defer {
            buffers.release(name.buffer)
            buffers.release(changed.buffer)
        }
        if let host = serverNames[server].host { for byte in host.utf8 { name.append(buffers, byte: byte) } }
        let address = servers[server].address
        let origin = RedirectOrigin(
            hosts: exchanges[slot].rules.hosts, isClientSecure: exchanges[slot].rules.isClientSecure,
            server: address, serverName: name.written(),
            sharesPortWithFrontend: tables.hasFrontend(on: address.port, besides: Int(exchanges[slot].frontend)),
            repair: backends[Int(exchanges[slot].backend)].rules.redirectRepair)
        guard Rewrite.origin(head.written(), in: header, origin, buffers, into: &changed), !changed.overflowed
        else { return false }
        restorePrefixes(slot, &changed, in: header)
        if isFollowed, wouldLoop(slot, changed.written(), in: header, status: status) { return false }
        replace(&head, with: changed)
        return true
    }

    /// Whether the client would send the same request again.
    private func wouldLoop(_ slot: ExchangeSlot, _ head: BufferRange, in header: RedirectHeader, status: Int) -> Bool {
        let method = exchanges[slot].method
        let isFollowedWithGet = header == .refresh || status == 303 || method == .post && status <= 302
        if isFollowedWithGet, !method.isGetOrHead { return false }
        return buffers.bytes(head) { bytes in
            // A rule also repairs a page that reloads itself, and a test whether the client accepts cookies.
            if exchanges[slot].rules.repairsLocation,
                header == .refresh || Rewrite.value(after: "set-cookie:", in: bytes) != nil
            {
                return false
            }
            guard let target = Rewrite.target(of: header, in: bytes) else { return false }
            return Bytes.hash(bytes, target, seed: 0) == exchanges[slot].rules.targetHash
        }
    }

    /// Maps a redirect back under the prefixes that the client used, for the rules with `locationPrefix`.
    private mutating func restorePrefixes(_ slot: ExchangeSlot, _ head: inout HeadWriter, in header: RedirectHeader) {
        restorePrefix(slot, &head, in: header, of: .backend)
        restorePrefix(slot, &head, in: header, of: .frontend)
    }

    private mutating func restorePrefix(
        _ slot: ExchangeSlot, _ head: inout HeadWriter, in header: RedirectHeader, of stage: RuleStage
    ) {
        let kept = exchanges[slot].rules.locations[Int(stage.rawValue)]
        guard !kept.isEmpty, !head.overflowed else { return }
        var changed = HeadWriter(buffers, buffers.acquire())
        let isChanged = Rewrite.location(head.written(), in: header, kept, buffers, into: &changed)
        if isChanged { replace(&head, with: changed) }
        buffers.release(changed.buffer)
    }

    private mutating func replace(_ head: inout HeadWriter, with changed: HeadWriter) {
        if changed.overflowed { return }
        head.rewind(to: 0)
        head.append(buffers, changed.written())
    }
}

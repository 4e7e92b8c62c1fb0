// Worker+Sample: offers requests and TCP connections to the traffic sample (Sample/).
//
// Every request costs a few hashes and a lookup in the worker's `SampleFilter`. Only those that pass the filter are
// redacted and copied.

extension Worker {
    /// Records the properties of a connection that all its requests share. The handshake, if any, is complete.
    mutating func beginSampling(_ slot: ConnectionSlot) {
        var hash = Bytes.mix(sample.seed, UInt64(traits(of: slot).rawValue))
        if let session = connections[slot].channel.session {
            hash = session.withServerName { Bytes.mix(hash, $0.isEmpty ? 0 : 1) }
        }
        if sampleFilter.admitsAddress(nowMs: nowMs), let local = connections[slot].channel.localAddress {
            hash = Bytes.mix(Bytes.mix(hash, local.high), local.low)
        }
        connections[slot].sampleTraits = UInt16(truncatingIfNeeded: hash >> 48)
    }

    /// - Parameter status: the status of Triad's own response; 0 if the request is forwarded.
    @inline(__always) mutating func sampleRequest(_ slot: ExchangeSlot, _ request: inout IncomingRequest, status: Int) {
        let stream = exchanges[slot].connection
        let connection = connections[stream].parent.isThere ? connections[stream].parent : stream
        let target = request.sentPath
        let host = request.head.namedHost
        let method = 0..<request.head.methodEnd
        let backend = status == 0 ? exchanges[slot].backend : -1
        let (kind, client) = (kind(connection, status: status, backend: backend), exchanges[slot].client)
        let keys = buffers.bytes(request.from) { bytes in
            let path = target.lowerBound..<(Bytes.find(UInt8(ascii: "?"), bytes, target) ?? target.upperBound)
            let directoryEnd = Bytes.find(UInt8(ascii: "/"), bytes, path.dropFirst()) ?? path.upperBound
            return SampleKeys(
                kind: Bytes.hash(bytes, method, seed: kind), bytes, host: host,
                directory: path.lowerBound..<directoryEnd,
                path: path, client: client)
        }
        let isFirst = connections[connection].sampleKey == 0
        markSampled(connection, keys)
        let weight = sampleFilter.admit(keys, nowMs: nowMs)
        exchanges[slot].sampleWeight = weight ?? 0
        guard let weight else { return }
        var record = record(connection, status: status, backend: backend)
        if isFirst { record.traits.insert(.opensConnection) }
        add(record, request.sentHead, request.from, connection, keys: keys, weight: Int(weight))
    }

    @inline(never) private mutating func add(
        _ record: SampleRecord, _ head: RequestHead, _ from: BufferRange, _ connection: ConnectionSlot,
        keys: SampleKeys, weight: Int
    ) {
        var record = record
        let writer = writeServerName(of: connection)
        record.serverNameBytes = UInt16(writer.at)
        var redaction = Redaction(from, into: writer)
        redaction.write(head, fields, buffers)
        if redaction.isTruncated { record.traits.insert(.truncated) }
        let (table, nowMs) = (sample, nowMs)
        buffers.bytes(BufferRange(buffer: scratch, start: 0, end: Int32(redaction.writer.at))) {
            table.add(record, $0, keys: keys, weight: weight, nowMs: nowMs)
        }
    }

    /// - Parameter backend: -1 if a rule rejects the connection.
    mutating func sampleConnection(_ slot: ConnectionSlot, backend: Int32, hello: ClientHello?) {
        var writer = writeServerName(of: slot)
        if writer.at == 0 { hello?.withName { append(serverName: $0, to: &writer) } }
        let text = BufferRange(buffer: scratch, start: 0, end: Int32(writer.at))
        let (kind, client) = (kind(slot, status: 0, backend: backend), connections[slot].peer)
        let keys = buffers.bytes(text) {
            SampleKeys(kind: kind, $0, host: 0..<$0.count, directory: 0..<0, path: 0..<0, client: client)
        }
        markSampled(slot, keys)
        guard let weight = sampleFilter.admit(keys, nowMs: nowMs) else { return }
        var record = record(slot, status: 0, backend: backend)
        record.serverNameBytes = UInt16(writer.at)
        record.traits.insert(.opensConnection)
        if !record.traits.contains(.tls), hello == nil { record.traits.insert(.unknownServerName) }
        // A rule may have rejected the client before its handshake.
        if frontends[Int(connections[slot].frontend)].isSecure { record.traits.insert(.tls) }
        let (table, nowMs) = (sample, nowMs)
        buffers.bytes(text) { table.add(record, $0, keys: keys, weight: Int(weight), nowMs: nowMs) }
    }

    /// Samples the open connections again whose weight has expired, such as those of a database pool. Runs between
    /// events.
    mutating func sampleOpenConnections() {
        let hour = UInt16(truncatingIfNeeded: nowMs / SampleTable.hourMs)
        var groups: [UInt64: (slot: ConnectionSlot, count: Int)] = [:]
        for slot in connections.slots where connections.isOccupied(slot) && connections[slot].sampleKey != 0 {
            guard hour &- connections[slot].sampleHour > 1 else { continue }
            connections[slot].sampleHour = hour
            // Beyond this many groups, clients are no longer told apart.
            let client = groups.count < 256 ? connections[slot].peer.high ^ connections[slot].peer.low : 0
            groups[Bytes.mix(UInt64(connections[slot].sampleKey), client), default: (slot, 0)].count += 1
        }
        for (group, (slot, count)) in groups {
            // The request is gone. The example with the same host, method and outcome stands in for it.
            let example = sample.example(ofHost: connections[slot].sampleKey)
            let exchange = connections[slot].exchange
            let backend =
                example.map { Int32($0.stored.record.backend) } ?? (exchange.isThere ? exchanges[exchange].backend : -1)
            var record = record(slot, status: Int(example?.stored.record.status ?? 0), backend: backend)
            let writer = writeServerName(of: slot)
            let text = example?.text ?? (0..<writer.at).map { buffers.byte(scratch, $0) }
            record.serverNameBytes = example?.stored.record.serverNameBytes ?? UInt16(writer.at)
            let lost: SampledRequest.Traits = record.traits.contains(.tls) ? [] : .unknownServerName
            record.traits.formUnion(
                example?.stored.record.traits.intersection([.unknownServerName, .truncated]) ?? lost)
            let keys = SampleKeys(
                kind: group, text.span, host: 0..<0, directory: 0..<0, path: 0..<0, client: record.peer)
            sample.add(record, text.span, keys: keys, weight: count, nowMs: nowMs)
        }
        sampleStore.reports.add(1, ordering: .releasing)
    }

    // MARK: parts of a record

    @inline(__always) private mutating func kind(_ slot: ConnectionSlot, status: Int, backend: Int32) -> UInt64 {
        let connection = UInt64(connections[slot].frontend) << 16 | UInt64(connections[slot].sampleTraits)
        let outcome = UInt64(truncatingIfNeeded: status) << 16 | UInt64(UInt16(truncatingIfNeeded: backend))
        let version: UInt64 = connections[slot].session == nil ? 0 : 1 << 31
        return Bytes.mix(sample.seed, connection << 32 | version | outcome)
    }

    @inline(__always) private mutating func markSampled(_ slot: ConnectionSlot, _ keys: SampleKeys) {
        connections[slot].sampleKey = keys[SampleKeys.Level.host.rawValue]
        connections[slot].sampleHour = UInt16(truncatingIfNeeded: nowMs / SampleTable.hourMs)
    }

    private mutating func traits(of slot: ConnectionSlot) -> SampledRequest.Traits {
        var traits: SampledRequest.Traits = []
        if let session = connections[slot].channel.session {
            traits.insert(.tls)
            if session.version == .v12 { traits.insert(.tls12) }
        }
        if connections[slot].hasCertificate { traits.insert(.clientCertificate) }
        if connections[slot].hasPreface { traits.insert(.proxyHeader) }
        if connections[slot].isSecure { traits.insert(.secure) }
        if connections[slot].session != nil { traits.insert(.http2) }
        if connections[slot].isTCP { traits.insert(.tcp) }
        return traits
    }

    @inline(never) private mutating func record(_ slot: ConnectionSlot, status: Int, backend: Int32) -> SampleRecord {
        var peer = connections[slot].peer
        var sender = connections[slot].hasDestination ? connections[slot].channel.peerAddress ?? peer : peer
        (peer.port, sender.port) = (0, 0)
        return SampleRecord(
            local: connections[slot].channel.localAddress ?? ForwardedChain.unknown, sender: sender, peer: peer,
            traits: traits(of: slot), status: UInt16(clamping: status), backend: Int16(clamping: backend))
    }

    /// Begins a record's text in `scratch` with the server name of a TLS session that ends here.
    private mutating func writeServerName(of slot: ConnectionSlot) -> HeadWriter {
        var writer = HeadWriter(buffers, scratch)
        if let session = connections[slot].channel.session {
            session.withServerName { append(serverName: $0, to: &writer) }
        }
        return writer
    }

    @inline(__always) private mutating func append(serverName: Span<UInt8>, to writer: inout HeadWriter) {
        for index in 0..<min(serverName.count, 255) { writer.append(buffers, byte: serverName[index]) }
    }
}

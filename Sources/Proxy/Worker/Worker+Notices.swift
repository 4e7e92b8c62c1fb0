// Worker+Notices: tells the control thread why a message was refused, or which local resource ran out.
//
// Off the request path: at most one notice a second for each cause (`NoticedCauses`), so allocation is fine here.

import Glibc

extension Worker {
    /// - Parameter line: the bytes that begin with the request line; nil: the exchange's copy of the request, if it
    ///   still has one.
    mutating func notice(_ slot: ExchangeSlot, _ cause: NoticeCause, server: Int = -1, line: BufferRange? = nil) {
        guard noticed.insert(cause) else { return }
        let frontend = Int(exchanges[slot].frontend)
        var backend = exchanges[slot].backend >= 0 ? exchanges[slot].backend : frontends[frontend].backend
        var request = firstLine(line ?? requestKept(slot))
        if case .error = cause {
            if !exchanges[slot].hasBackend { backend = -1 }
            // The record has the path that the client sent, and outlives the request's buffer.
            if exchanges[slot].logEntry.isThere {
                log.read(exchanges[slot].logEntry) { record, text in
                    request = []
                    for at in 0..<min(Int(record.pathEnd), ProxyNotice.requestBytesMax) { request.append(text[at]) }
                }
            }
        }
        notices.post(
            RawNotice(
                cause: cause, request: request, client: exchanges[slot].client, frontend: frontend,
                backend: Int(backend), server: server))
    }

    /// Reports a client's failed TLS handshake, if the operator of the client or of this node can fix the cause.
    mutating func notice(_ slot: ConnectionSlot, _ failure: TLSFailure) {
        switch failure {
        // Port scans and TCP health checks.
        case .closed, .truncated, .broken: return
        default: break
        }
        guard noticed.insert(.clientHandshake(failure)) else { return }
        let frontend = Int(connections[slot].frontend)
        let name = connections[slot].channel.session?.serverName ?? ""
        notices.post(
            RawNotice(
                cause: .clientHandshake(failure), request: Array(name.utf8.prefix(ProxyNotice.requestBytesMax)),
                client: connections[slot].peer, frontend: frontend, backend: Int(frontends[frontend].backend),
                server: -1))
    }

    /// Reports why a client's HTTP/2 connection or stream was ended.
    mutating func notice(_ slot: ConnectionSlot, _ fault: HTTP2Fault) {
        guard noticed.insert(.session(fault)) else { return }
        let frontend = Int(connections[slot].frontend)
        notices.post(
            RawNotice(
                cause: .session(fault), request: [], client: connections[slot].peer, frontend: frontend,
                backend: Int(frontends[frontend].backend), server: -1))
    }

    /// The request as the server got it, without a PROXY header. It has no buffer once the response has begun.
    func requestKept(_ slot: ExchangeSlot) -> BufferRange {
        let request = exchanges[slot].request
        return BufferRange(buffer: request.buffer, start: exchanges[slot].lineStart, end: request.end)
    }

    /// Method and target without the query, path parameters and userinfo, which may hold secrets.
    private func firstLine(_ range: BufferRange) -> [UInt8] {
        guard range.hasBuffer else { return [] }
        return buffers.bytes(range) { bytes in
            var text: [UInt8] = []
            var spaces = 0
            for at in 0..<min(bytes.count, ProxyNotice.requestBytesMax) {
                let byte = bytes[at]
                if byte == Bytes.space { spaces += 1 }
                if byte == Bytes.cr || byte == Bytes.lf || Bytes.endsPath(byte) || spaces == 2 { break }
                text.append(byte)
                let beginsAuthority = text.suffix(3).elementsEqual("://".utf8)
                if beginsAuthority, Bytes.hasUserinfo(bytes, at - 2..<bytes.count) { break }
            }
            return text
        }
    }
}

extension RawNotice {
    /// The request in printable form: `GET /a`.
    var requestText: String {
        PathSecrets.shortened(request).reduce(into: "") { text, byte in
            if byte >= 0x20, byte < 0x7f {
                text.unicodeScalars.append(Unicode.Scalar(byte))
            } else {
                text += byte < 16 ? "\\x0" : "\\x"
                text += String(byte, radix: 16)
            }
        }
    }
}

extension NoticeCause {
    var kind: ProxyNotice.Kind {
        switch self {
        case .request, .session, .patternLimit: .requestRefused
        case .response: .responseRefused
        case .error(let cause): cause.noticeKind ?? .requestFailed
        case .scheme(let mistake): mistake == .redirectLoop ? .redirectLoop : .serverExpectsTLS
        case .shortage: .shortage
        case .handshake: .serverHandshake
        case .clientHandshake: .clientHandshake
        case .timeout(let limit): limit == .server ? .serverTimeout : .clientTimeout
        }
    }

    /// The status has nothing about the servers of a removed backend, so the usual remedy wouldn't help.
    var textForRemovedBackend: String {
        guard case .error(.noServer) = self else { return text }
        return "the backend was renamed or removed while none of its servers was available "
            + "(\(ErrorCause.noServer.name)): new requests use the new configuration"
    }

    var text: String {
        switch self {
        case .request(let refusal), .response(let refusal): refusal.text
        case .error(let cause): "\(cause.explanation) (\(cause.name)): \(cause.remedy)"
        case .session(let fault): fault.text
        case .timeout(let limit): limit.text
        case .scheme(.plainToTLS): "the server expects HTTPS"
        case .scheme(.redirectLoop): "the server redirects this URL to itself"
        case .patternLimit(let rule):
            "a regular expression of rule \(rule) needs too much time or memory: anchor it, and avoid nested repeats"
        case .handshake(let failure): failure.serverDescription
        case .clientHandshake(let failure): failure.description
        case .shortage(EADDRNOTAVAIL):
            "no local port is free for another connection: widen net.ipv4.ip_local_port_range, or keep connections open "
                + "(reuse, timeouts.idleServer)"
        case .shortage(EMFILE): "the process is out of file descriptors: raise LimitNOFILE (ulimit -n)"
        case .shortage(ENFILE): "the machine is out of file descriptors: raise fs.file-max"
        case .shortage(let code): System.explain(code)
        }
    }
}

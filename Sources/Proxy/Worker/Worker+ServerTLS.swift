// Worker+ServerTLS: TLS connections to servers. The handshake counts as part of connecting. If it fails, the server has
// received nothing of the request, so the request is retried on another server.
//
// A PROXY header is sent in cleartext before the handshake, as servers that support both expect.

/// A backend's TLS client context, with the settings that it was built from.
struct BackendTLS {
    let settings: TLSClientSettings
    let client: TLSClient
}

extension Worker {
    /// Applies a backend's TLS settings. Open connections keep their old settings.
    mutating func secure(backend: Int, _ settings: TLSClientSettings?) {
        while tls.securedBackends.count <= backend { tls.securedBackends.append(nil) }
        if tls.securedBackends[backend]?.settings == settings { return }
        retireLinks(of: backend)
        // The settings were validated when the configuration was loaded, so this can only fail for lack of memory. Then
        // no server is reachable.
        tls.securedBackends[backend] = settings.flatMap { settings in
            (try? TLSClient(settings)).map { BackendTLS(settings: settings, client: $0) }
        }
        backends[backend].isSecure = settings != nil
    }

    /// Call it before the backend adopts new rules.
    mutating func retireLinks(of backend: Int, unlessFitFor new: BackendRules) {
        let old = backends[backend].rules
        if (old.speaksHTTP2, old.sendProxy, old.reuse) == (new.speaksHTTP2, new.sendProxy, new.reuse) { return }
        retireLinks(of: backend)
    }

    /// Connections made with former settings must not carry new requests.
    private mutating func retireLinks(of backend: Int) {
        for server in servers.indices where servers[server].backend == backend {
            servers[server].epoch &+= 1
            closeIdleLinks(server)
        }
    }

    /// The version of the PROXY header to prepend to the exchange's bytes. nil for a TLS backend, where `openTLS` sends
    /// the header.
    @inline(__always) func requestHeader(_ slot: ExchangeSlot) -> ProxyVersion? {
        let backend = Int(exchanges[slot].backend)
        return backends[backend].isSecure ? nil : backends[backend].rules.sendProxy
    }

    /// Begins the handshake on a connection that the server has just accepted.
    mutating func openTLS(_ link: LinkSlot) {
        let slot = links[link].exchange
        let server = Int(links[link].server)
        if let version = backends[Int(exchanges[slot].backend)].rules.sendProxy {
            var writer = HeadWriter(buffers, scratch)
            writeHeader(version, of: exchanges[slot].connection, to: &writer)
            let header = BufferRange(buffer: scratch, start: 0, end: Int32(writer.at))
            // The header always fits into the empty send buffer of a new socket.
            guard buffers.send(&links[link].channel, header, count: writer.at) == .moved(writer.at) else {
                return connectFailed(link, .connectFailed)
            }
        }
        let session = tls.securedBackends[Int(exchanges[slot].backend)]?.client.open(
            links[link].channel.descriptor, server: server, address: servers[server].address, names: serverNames[server]
        )
        guard let session else { return connectFailed(link, .outOfResources) }
        links[link].channel.secure(by: session)
        shakeHands(link)
    }

    /// Continues an incomplete handshake.
    mutating func shakeHands(_ link: LinkSlot) {
        switch links[link].channel.shakeHands() {
        case .pending: break
        case .complete:
            // Session tickets follow. A server that uses Nagle's algorithm delays its response until they are
            // acknowledged.
            links[link].channel.acknowledgeAtOnce()
            beginSilenceOrSend(link)
        case .failed(let failure):
            notice(links[link].exchange, .handshake(failure), server: Int(links[link].server))
            connectFailed(link, .serverHandshake)
        }
    }
}

// LoadConnector: completes a load client's TCP connection and, for `https`, its TLS handshake.

import Proxy

struct LoadConnector {
    enum Step {
        case pending, ready
        case failed(LoadOutcome)
    }

    /// nil: clear text.
    private let tls: TLSClient?

    /// - Parameter serverName: the SNI; nil sends none. Certificates aren't verified.
    init(isSecure: Bool, serverName: String?) throws {
        var settings = TLSClientSettings(name: serverName)
        settings.trust = .anyone
        tls = isSecure ? try TLSClient(settings) : nil
    }

    /// Advances a pending connection after a readiness event.
    /// - Parameter client: selects the TLS session to resume. A client's connections share one session, as a browser's
    ///   do, so extra connections during an outage don't count as new clients.
    func advance(_ channel: inout Channel, _ readiness: Readiness, client: Int) -> Step {
        if channel.isClear {
            let code = channel.pendingError
            if code != 0 { return .failed(LoadEngine.outcome(errno: code)) }
            guard readiness.contains(.writable) else { return .pending }
            guard let tls else { return .ready }
            guard let session = tls.open(channel.descriptor, server: client) else { return .failed(.local) }
            channel.secure(by: session)
        }
        switch channel.shakeHands() {
        case .pending: return .pending
        case .complete: return .ready
        case .failed(.broken(let code)): return .failed(LoadEngine.outcome(errno: code))
        case .failed(.closed): return .failed(.closed)
        case .failed: return .failed(.handshake)
        }
    }
}

// TLSClient: TLS to backend servers: the expected names, and session resumption.
//
// Each thread has one instance per backend. It keeps each server's last session, so that the next connection costs
// neither side a signature.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

// WHY: @unchecked: one thread may create the object and another may use it, but never two at a time.
public final class TLSClient: @unchecked Sendable {
    let context: TLSClientTemplate
    private let protocols: [UInt8]
    /// `TLSClientSettings.name`
    private let name: String?
    private let isVerifying: Bool
    private var sessions: [Int: OpaquePointer] = [:]
    /// The server name that each cached session belongs to.
    private var names: [Int: String] = [:]

    public init(_ settings: TLSClientSettings) throws(TLSError) {
        context = try TLSClientTemplate.shared(for: settings)
        protocols = TLSPolicy.list(settings.protocols)
        name = settings.name
        isVerifying = settings.trust != .anyone
        if name?.isEmpty == true { throw TLSPolicy.failed("TLS to a server, because the server name is empty") }
    }

    deinit { for session in sessions.values { SSL_SESSION_free(session) } }

    /// Hands each new session to the client that opened its connection.
    static func cacheSessions(of template: OpaquePointer) {
        SSL_CTX_set_session_cache_mode(template, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL)
        SSL_CTX_sess_set_new_cb(template) { ssl, session in
            guard let state = TLSTransport.state(ofConnection: ssl), let client = state.pointee.client, let session,
                !state.pointee.hasChangedThread
            else {
                return 0
            }
            client.takeUnretainedValue().keep(session, server: state.pointee.choice)
            return 1
        }
    }

    /// Sets a connection's SNI and the name that the server's certificate must have.
    /// - Returns: false if OpenSSL rejects the name.
    private func expect(_ name: String, _ ssl: OpaquePointer?) -> Bool {
        let isAddress = SocketAddress(address: name, port: 0) != nil
        // SNI must not hold an IP address (RFC 6066, 3).
        if !isAddress, SSL_set_tlsext_host_name(ssl, name) != 1 { return false }
        guard isVerifying else { return true }
        let rules = SSL_get0_param(ssl)
        X509_VERIFY_PARAM_set_hostflags(rules, UInt32(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS))
        return isAddress
            ? X509_VERIFY_PARAM_set1_ip_asc(rules, name) == 1
            : X509_VERIFY_PARAM_set1_host(rules, name, name.utf8.count) == 1
    }

    /// Opens a session on a connection to a server; nil if out of memory.
    /// - Parameters:
    ///   - server: the server's key in the session cache.
    ///   - address: the server's address; needed if neither `names` nor the settings have a name.
    ///   - names: the server's own names.
    public func open(
        _ descriptor: Int32, server: Int = 0, address: SocketAddress? = nil, names: ServerNames = ServerNames()
    ) -> TLSSession? {
        guard let session = TLSSession(context.template, descriptor, client: self, choice: server) else { return nil }
        SSL_set_connect_state(session.ssl)
        let name = names.certificate ?? self.name ?? names.host
        // Unlike most of OpenSSL's functions, it returns 0 on success.
        let isOffered = protocols.isEmpty || SSL_set_alpn_protos(session.ssl, protocols, UInt32(protocols.count)) == 0
        guard isOffered, expect(name ?? address?.host ?? "0.0.0.0", session.ssl) else {
            session.free()
            return nil
        }
        if self.names[server] != name {
            // The cached session under this key belongs to another server.
            forget(server: server)
            if self.names.count >= TLSLimits.keptSessionsMax { self.names = [:] }
            self.names[server] = name
        }
        if let former = sessions[server], SSL_SESSION_is_resumable(former) == 1 { SSL_set_session(session.ssl, former) }
        return session
    }

    /// Caches a resumable session and takes ownership of it.
    private func keep(_ session: OpaquePointer, server: Int) {
        if sessions[server] == nil, sessions.count >= TLSLimits.keptSessionsMax, let other = sessions.first {
            forget(server: other.key)
        }
        if let former = sessions.updateValue(session, forKey: server) { SSL_SESSION_free(former) }
    }

    /// Caches the ticket that a server renewed in a resumed TLS 1.2 handshake. OpenSSL makes no callback for it, and
    /// the former session is no longer valid.
    func keepRenewed(_ session: TLSSession) {
        guard session.version == .v12, session.isResumed, let renewed = SSL_get1_session(session.ssl) else { return }
        keep(renewed, server: session.state.pointee.choice)
    }

    /// Drops the cached session, because its key is being reused for another server.
    public func forget(server: Int) {
        if let session = sessions.removeValue(forKey: server) { SSL_SESSION_free(session) }
    }
}

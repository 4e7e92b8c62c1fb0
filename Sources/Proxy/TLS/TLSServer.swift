// TLSServer: TLS termination for clients: selects each client's certificate, or refuses the client.
//
// Each worker has one instance per frontend, so threads don't contend. A new instance replaces it when settings or
// certificates change; open connections keep the one that they began with.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

// WHY: @unchecked: the object is immutable, and OpenSSL locks its own state.
public final class TLSServer: @unchecked Sendable {
    private let template: OpaquePointer
    private let certificates: CertificateChoice
    private let identities: [TLSIdentity]
    private let protocols: [UInt8]
    private let tickets: TLSTicketRing?
    private let challenges: TLSChallenges?
    private let askedNames: TLSAskedNames?
    private let revocations: [Revocations]
    /// The frontend has one certificate, and connections inherit it from `template`. Setting a certificate on a
    /// connection would compare it with its key in every handshake.
    private let inheritsCertificate: Bool

    public init(_ settings: TLSServerSettings) throws(TLSError) {
        try TLSLibrary.require()
        let certificates = settings.certificates + settings.defaultCertificates
        self.certificates = CertificateChoice(settings)
        identities = certificates.compactMap(TLSIdentity.init)
        protocols = TLSPolicy.list(settings.protocols)
        tickets = settings.tickets
        challenges = settings.challenges
        askedNames = settings.askedNames
        revocations = settings.clientCertificates.caBundle?.revocations ?? []
        template = try TLSPolicy.template(
            TLS_server_method(), versionMin: settings.versionMin, ciphers: settings.ciphers)
        let isOnlyOne = identities.allSatisfy { [identities] in $0.isSame(as: identities[0]) }
        inheritsCertificate = isOnlyOne && identities.first?.add(toTemplate: template) == true
        // A certificate that the security level forbids leaves an error.
        ERR_clear_error()
        guard identities.count == certificates.count else {
            throw TLSPolicy.failed("the certificates, because memory ran out")
        }
        detectChallenges()
        chooseCertificates()
        chooseProtocols()
        issueTickets()
        bindTickets(to: askForCertificates(settings.clientCertificates), settings.ciphers)
    }

    deinit { SSL_CTX_free(template) }

    /// Opens a session on a client connection; nil if out of memory.
    public func open(_ descriptor: Int32) -> TLSSession? {
        guard let session = TLSSession(template, descriptor, server: self) else { return nil }
        SSL_set_accept_state(session.ssl)
        return session
    }

    /// Finds the server and session state of a connection in an OpenSSL callback.
    private static func own(_ ssl: OpaquePointer?) -> (
        server: TLSServer, state: UnsafeMutablePointer<TLSSession.State>
    )? {
        guard let state = TLSTransport.state(ofConnection: ssl), let server = state.pointee.server else { return nil }
        return (server.takeUnretainedValue(), state)
    }

    // MARK: ACME challenges

    /// Installs the callback that detects tls-alpn-01 challenges. It runs before the rest of a ClientHello is
    /// processed.
    private func detectChallenges() {
        guard challenges != nil else { return }
        SSL_CTX_set_client_hello_cb(
            template,
            { ssl, _, _ in
                var list: UnsafePointer<UInt8>?
                var length = 0
                let kind = UInt32(TLSEXT_TYPE_application_layer_protocol_negotiation)
                if SSL_client_hello_get0_ext(ssl, kind, &list, &length) == 1,
                    TLSChallenges.isAsked(UnsafeBufferPointer(start: list, count: length))
                {
                    TLSServer.own(ssl)?.state.pointee.isChallenge = true
                }
                return Int32(SSL_CLIENT_HELLO_SUCCESS)
            }, nil)
    }

    /// The challenge certificate for the name that the CA requests; nil if no order is pending for that name.
    private func challenge(_ ssl: OpaquePointer?) -> TLSIdentity? {
        SSL_get_servername(ssl, Int32(TLSEXT_NAMETYPE_host_name))
            .flatMap { challenges?.certificate(for: String(cString: $0)) }.flatMap(TLSIdentity.init)
    }

    // MARK: certificates by name

    private func chooseCertificates() {
        // Called for each client, with or without SNI.
        SSL_CTX_set_tlsext_servername_callback(template) { ssl, alert, _ in
            guard let (server, state) = TLSServer.own(ssl) else { return Int32(SSL_TLSEXT_ERR_ALERT_FATAL) }
            if state.pointee.isChallenge { return Int32(SSL_TLSEXT_ERR_OK) }
            let name = SSL_get_servername(ssl, Int32(TLSEXT_NAMETYPE_host_name)).map { String(cString: $0) }
            // SNI never holds an IP address (RFC 6066, 3), so use the local address.
            let address = name == nil ? System.localAddress(state.pointee.descriptor)?.host : nil
            guard let (choice, isByName) = server.certificates.choose(name: name, address: address) else {
                state.pointee.failure = .unknownName
                alert?.pointee = Int32(SSL_AD_UNRECOGNIZED_NAME)
                return Int32(SSL_TLSEXT_ERR_ALERT_FATAL)
            }
            if let name, isByName { server.askedNames?.record(CertificateNames.plain(name)) }
            state.pointee.choice = choice
            return Int32(isByName ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK)
        }
        // Called after the SNI callback, but not for a resumed session, which needs no certificate.
        SSL_CTX_set_cert_cb(
            template,
            { ssl, _ in
                guard let (server, state) = TLSServer.own(ssl) else { return 0 }
                if server.inheritsCertificate, !state.pointee.isChallenge { return 1 }
                SSL_certs_clear(ssl)
                if state.pointee.isChallenge { return server.challenge(ssl)?.add(toConnection: ssl) == true ? 1 : 0 }
                let chosen = server.certificates.names.choices[state.pointee.choice]
                return chosen.allSatisfy { server.identities[$0].add(toConnection: ssl) } ? 1 : 0
            }, nil)
    }

    // MARK: protocols

    private func chooseProtocols() {
        guard !protocols.isEmpty || challenges != nil else { return }
        SSL_CTX_set_alpn_select_cb(
            template,
            { ssl, chosen, chosenLength, offered, offeredLength, _ in
                guard let (server, state) = TLSServer.own(ssl), let offered else {
                    return Int32(SSL_TLSEXT_ERR_ALERT_FATAL)
                }
                if state.pointee.isChallenge {
                    chosen?.pointee = offered + 1
                    chosenLength?.pointee = offered[0]
                    return Int32(SSL_TLSEXT_ERR_OK)
                }
                if server.protocols.isEmpty { return Int32(SSL_TLSEXT_ERR_NOACK) }
                let names = UnsafeBufferPointer(start: offered, count: Int(offeredLength))
                guard let position = TLSServer.firstCommon(server.protocols, names) else {
                    return Int32(SSL_TLSEXT_ERR_ALERT_FATAL)
                }
                chosen?.pointee = offered + position.lowerBound
                chosenLength?.pointee = UInt8(position.count)
                return Int32(SSL_TLSEXT_ERR_OK)
            }, nil)
    }

    /// Finds our most preferred protocol in the client's list. Both lists have the format of `TLSPolicy.list`.
    private static func firstCommon(_ ours: [UInt8], _ offered: UnsafeBufferPointer<UInt8>) -> Range<Int>? {
        var own = 0
        while own < ours.count {
            let wanted = ours[own...].prefix(1 + Int(ours[own]))
            var other = 0
            while other < offered.count {
                let name = offered[other...].prefix(1 + Int(offered[other]))
                if name.elementsEqual(wanted) { return (other + 1)..<(other + name.count) }
                other += 1 + Int(offered[other])
            }
            own += wanted.count
        }
        return nil
    }

    // MARK: session resumption

    private func issueTickets() {
        SSL_CTX_set_session_cache_mode(template, SSL_SESS_CACHE_OFF)
        guard tickets != nil else {
            SSL_CTX_set_options(template, UInt64(SSL_OP_NO_TICKET))
            SSL_CTX_set_num_tickets(template, 0)
            return
        }
        SSL_CTX_set_num_tickets(template, 1)
        SSL_CTX_set_timeout(template, TLSLimits.ticketSeconds)
        SSL_CTX_set_tlsext_ticket_key_evp_cb(template) { ssl, name, vector, cipher, authenticator, seals in
            guard let tickets = TLSServer.own(ssl)?.server.tickets, let name, let vector else { return 0 }
            return tickets.prepare(
                ssl, name: name, vector: vector, cipher: cipher, authenticator: authenticator, seals: seals == 1)
        }
    }

    // MARK: client certificates

    /// - Returns: a text that identifies the rule.
    private func askForCertificates(_ asked: TLSServerSettings.ClientCertificates) -> String {
        switch asked {
        case .ignored: return "triad"
        case .optional(let caBundle), .required(let caBundle):
            var mode = SSL_VERIFY_PEER
            if case .required = asked { mode |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT }
            // Called for each certificate of a client's chain, so a revoked intermediate CA locks out its clients.
            SSL_CTX_set_verify(template, Int32(mode)) { isValid, chain in
                let ssl = OpaquePointer(X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx()))
                guard isValid == 1, let server = TLSServer.own(ssl)?.server,
                    let certificate = X509_STORE_CTX_get_current_cert(chain)
                else { return 0 }
                guard server.revocations.contains(where: { $0.contains(certificate) }) else { return 1 }
                X509_STORE_CTX_set_error(chain, Int32(X509_V_ERR_CERT_REVOKED))
                return 0
            }
            TLSPolicy.trust(caBundle, template)
            for authority in caBundle.certificates { SSL_CTX_add_client_CA(template, authority.pointer) }
            return "\(mode) " + (caBundle.fingerprints + caBundle.revocationFingerprints).joined(separator: " ")
        }
    }

    /// A resumed session keeps its cipher and its client certificate. A ticket is therefore valid only under the same
    /// rules for both, whose hash is its session ID context.
    private func bindTickets(to certificateRule: String, _ ciphers: TLSCiphers) {
        let rule = certificateRule + (ciphers == TLSCiphers() ? "" : (ciphers.v12 + ciphers.v13).joined())
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 64) { digest in
            var length: UInt32 = 0
            EVP_Digest(rule, rule.utf8.count, digest.baseAddress, &length, EVP_sha256(), nil)
            SSL_CTX_set_session_id_context(template, digest.baseAddress, length)
        }
    }
}

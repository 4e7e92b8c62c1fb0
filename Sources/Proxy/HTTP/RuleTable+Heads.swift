// RuleTable+Heads: writes the results of rules: header changes, paths and redirect targets. Pure except for buffers.

extension RuleTable {
    /// Appends the header changes of the matching rules to a list of `HeaderEdits`.
    /// - Parameter request: prepared for the list. Without a head, it matches only rules that have no condition.
    /// - Returns: the rule at which the regular expressions hit a limit, if any.
    func writeEdits(
        _ list: RuleList, ofResponse: Bool, _ request: RuleRequest, _ fields: FieldTable,
        certificate: ClientCertificate? = nil, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) -> Int? {
        var candidates = candidates(in: list, request, fields, pool)
        while let index = next(&candidates) {
            let part = ofResponse ? rules[index].responseChanges : rules[index].requestChanges
            if part.isEmpty { continue }
            var reached = Reach.all
            if !rules[index].conditions.isEmpty || !rules[index].exceptions.isEmpty {
                guard request.head.hasBuffer else { continue }
                if !ofResponse {
                    reached = reach(of: rules[index], request, fields, pool)
                } else if !fits(rules[index], by: rules[index].readers, request, fields, pool) {
                    reached = .nothing
                }
                if expressions.isExhausted { return index }
                if reached == .nothing { continue }
            }
            for index in part where reached == .all || changes[index].kind == .remove {
                let change = changes[index]
                if writesCertificates, isMissing(certificate, in: change.value) {
                    if change.kind == .set { HeaderEdits.append(.remove, change.name, pool, to: &writer) }
                    continue
                }
                HeaderEdits.append(change.kind, change.name, fit: change.fit, pool, to: &writer) {
                    write(change.value, request, fields, certificate: certificate, pool, into: &$0)
                }
            }
        }
        return nil
    }

    /// Applies the verified identity and the header changes of the matching rules to the request head that begins at
    /// `start`. If the result does not fit, `writer` overflows.
    /// - Returns: the rule at which the regular expressions hit a limit, if any.
    func changeRequest(
        _ writer: inout HeadWriter, from start: Int, by list: RuleList, _ request: RuleRequest, _ fields: FieldTable,
        certificate: ClientCertificate?, _ pool: borrowing BufferPool, target: (start: BufferRange, rest: Int)? = nil
    ) -> Int? {
        guard list.changesRequests || !request.identity.isEmpty || target != nil, !writer.overflowed else { return nil }
        var edits = HeadWriter(pool, pool.acquire())
        defer { pool.release(edits.buffer) }
        edits.append(pool, request.identity)
        let exhausted = writeEdits(
            list, ofResponse: false, request, fields, certificate: certificate, pool, into: &edits)
        if edits.overflowed { writer.overflow() }
        if let target { Rewrite.target(of: &writer, from: start, request, to: target, pool) }
        if edits.at > 0 { HeaderEdits(edits.written()).apply(to: &writer, from: start, pool) }
        return exhausted
    }

    /// Whether the text needs a certificate or a chain that the client didn't send.
    private func isMissing(_ certificate: ClientCertificate?, in text: Range<Int>) -> Bool {
        for index in text {
            guard case .value(let value) = pieces[index], value.isCertificate else { continue }
            if (value == .clientCertificate ? certificate?.encoded : certificate?.encodedChain)?.isEmpty != false {
                return true
            }
        }
        return false
    }

    /// Writes a text template with the request's values filled in.
    func write(
        _ text: Range<Int>, _ request: RuleRequest, _ fields: FieldTable, certificate: ClientCertificate? = nil,
        _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        for index in text {
            switch pieces[index] {
            case .text(let text): writer.append(pool, text)
            case .value(.host): writer.append(pool, request.head, request.host)
            case .value(.path): Self.writePath(request, pool, into: &writer)
            case .value(.query): writer.append(pool, request.head, request.query)
            case .value(.client): writer.append(pool, request.client)
            case .value(.requestId): writer.append(pool, request.id)
            case .value(.clientCertificate): if let certificate { writer.append(pool, certificate.encoded) }
            case .value(.clientCertificateChain): if let certificate { writer.append(pool, certificate.encodedChain) }
            case .capture(let capture): write(capture, request, fields, pool, into: &writer)
            }
        }
    }

    /// Writes the Location of a redirect.
    func writeTarget(
        _ answer: Answer, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        guard let target = answer.target else { return }
        let start = writer.at
        write(target, request, fields, pool, into: &writer)
        if answer.hasCaptures { URLPart.mergeLeadingSlashes(from: start, pool, in: &writer) }
        if answer.keepsPath { Self.writePath(request, pool, into: &writer) }
        if answer.keepsQuery, !request.query.isEmpty {
            writer.append(pool, "?")
            writer.append(pool, request.head, request.query)
        }
    }

    /// Writes the request's path, or `/` for `*` and for an absolute target without a path.
    private static func writePath(
        _ request: RuleRequest, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        let first = request.target.isEmpty ? 0 : pool.bytes(request.head) { $0[request.target.lowerBound] }
        if first == UInt8(ascii: "/") {
            writer.append(pool, request.head, request.target)
        } else {
            writer.append(pool, "/")
        }
    }
}

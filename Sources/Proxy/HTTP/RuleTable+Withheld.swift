// RuleTable+Withheld: the client's hop-by-hop headers, for a backend's rules. Pure except for buffers.
//
// A backend's rules see the head that the server gets, which lacks them. A client could then hide any header from a
// denial by naming it in Connection. So conditions also match the withheld lines, but exceptions don't.

extension RuleTable {
    /// Lists the client's hop-by-hop lines as `HeaderEdits`, except those that the frontend replaces or removes.
    /// - Parameters:
    ///   - list: the frontend's rules.
    ///   - asked: the request as they saw it.
    func writeWithheld(
        _ request: IncomingRequest, behind list: RuleList, _ asked: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        var changes = BufferRange()
        defer { pool.release(&changes) }
        if request.head.nominates, !list.isEmpty {
            var edits = HeadWriter(pool, pool.acquire())
            edits.append(pool, asked.identity)
            expressions.renewBudget()
            let exhausted = writeEdits(list, ofResponse: false, asked, fields, pool, into: &edits)
            changes = edits.written()
            if edits.overflowed || exhausted != nil { return writer.overflow() }
        }
        pool.bytes(request.from) { bytes in
            for index in 0..<fields.count where Self.isWithheld(fields[index], bytes, request, fields) {
                let field = fields[index]
                if HeaderEdits(changes).replaces(bytes, field.nameRange, pool) { continue }
                HeaderEdits.append(.add, request.from.part(field.nameRange), pool, to: &writer) {
                    $0.append(pool, request.from, field.value)
                }
            }
        }
    }

    /// Forged forwarding and identity headers don't count: no rule of a backend may believe them.
    private static func isWithheld(
        _ field: Field, _ bytes: Span<UInt8>, _ request: IncomingRequest, _ fields: FieldTable
    ) -> Bool {
        switch field.name {
        case .connection, .keepAlive, .te: true
        case .upgrade: !request.head.upgrades
        case .expect: request.head.minorVersion == 0
        case .hop:
            Bytes.equal(bytes, field.nameRange, "proxy-connection") || Bytes.equal(bytes, field.nameRange, "proxy")
        case .clientOther where !request.policy.believed.contains(.others): false
        case .realIP where !request.policy.believed.contains(.realIP): false
        case .other, .accept, .cookie, .date, .via, .server, .poweredBy, .maxForwards, .challenge, .credentials,
            .transportSecurity, .trace, .clientOther, .realIP:
            request.head.nominates && fields.isNominated(bytes, field.nameRange)
        default: false
        }
    }
}

// LDAPCheck: the messages of an `ldap` check: an anonymous bind, its response, and the unbind (RFC 4511, 4.2 and 4.3).
// Pure.

enum LDAPCheck {
    /// Message 1: version 3, an empty name, and an empty simple password.
    static let bind = DER.sequence(
        DER.integer(1), DER.element(0x60, [DER.integer(3), DER.octets([]), DER.element(0x80, [])].flatMap { $0 }))
    static let unbind = DER.sequence(DER.integer(2), DER.element(0x42, []))

    /// Success, and the result codes of a working server that wants TLS or credentials (RFC 4511, A.2).
    private static let passing: Set<Int> = [0, 8, 13, 48, 49, 50]
    private static let names = [51: "busy", 52: "unavailable", 53: "unwilling to perform"]
    private static let noLDAP = Conversation.Step.failed("the server doesn't speak the LDAP protocol")

    /// Evaluates the server's first message; `listen` while it is incomplete.
    static func evaluate(_ bytes: ArraySlice<UInt8>) -> Conversation.Step {
        guard let tag = bytes.first else { return .listen }
        guard tag == 0x30 else { return noLDAP }
        var rest = bytes
        guard var message = next(&rest)?.content else { return .listen }
        // A server that is shutting down sends a notice of disconnection (0x78) instead of the bind response (0x61).
        guard next(&message)?.tag == 0x02, var result = next(&message), result.tag == 0x61 || result.tag == 0x78,
            let field = next(&result.content), field.tag == 0x0a, 1...4 ~= field.content.count,
            let code = field.content.number(0, count: field.content.count)
        else { return noLDAP }
        if result.tag == 0x61, passing.contains(code) { return .passed("LDAP responds") }
        // The matched name precedes the diagnostic message.
        _ = next(&result.content)
        let diagnosis = next(&result.content)?.content.printable ?? ""
        return .failed("LDAP: \(names[code] ?? "result code \(code)")\(diagnosis.isEmpty ? "" : ": \(diagnosis)")")
    }

    /// Removes the first element from `bytes`; nil if it is incomplete. Active Directory writes even short lengths in
    /// the long form (X.690, 8.1.3.5).
    private static func next(_ bytes: inout ArraySlice<UInt8>) -> (tag: UInt8, content: ArraySlice<UInt8>)? {
        guard let tag = bytes.first, let first = bytes.number(1, count: 1) else { return nil }
        let lengthBytes = first < 0x80 ? 0 : first & 0x7f
        guard lengthBytes <= 4, let length = first < 0x80 ? first : bytes.number(2, count: lengthBytes) else {
            return nil
        }
        let content = bytes.part(2 +| lengthBytes, count: length)
        guard content.count == length else { return nil }
        bytes = bytes.dropFirst(2 +| lengthBytes +| length)
        return (tag, content)
    }
}

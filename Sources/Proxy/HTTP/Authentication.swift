// Authentication: recognizes schemes that authenticate a connection rather than a request. Pure.
//
// After an NTLM or Negotiate (RFC 4559) handshake, the server attributes every request on the connection to the same
// user, although HTTP requests are independent (RFC 9110, 11.1). So a server connection that carried such credentials
// or such a challenge is reserved for its client.

enum Authentication {
    /// Whether a challenge or credentials use such a scheme, at any position in a list of challenges.
    static func isOfConnection(_ bytes: Span<UInt8>, _ value: Range<Int>) -> Bool {
        var cursor = value.lowerBound
        while let element = Bytes.nextElement(bytes, &cursor, value.upperBound) {
            var end = element.lowerBound
            while end < element.upperBound, bytes[end] != Bytes.space, bytes[end] != Bytes.tab { end += 1 }
            let scheme = element.lowerBound..<end
            if Bytes.equal(bytes, scheme, "ntlm") || Bytes.equal(bytes, scheme, "negotiate")
                || Bytes.equal(bytes, scheme, "nego2") || Bytes.equal(bytes, scheme, "kerberos")
            {
                return true
            }
        }
        return false
    }
}

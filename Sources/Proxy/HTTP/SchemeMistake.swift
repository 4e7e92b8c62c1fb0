// SchemeMistake: recognizes the two responses with which a server says that it wants HTTPS where it got plain HTTP. Pure.
//
// Neither is an error by its status, and sites send 400 and redirects on purpose. So only the content counts as
// evidence. Worker+Schemes decides when there is enough of it.

enum SchemeMistake: UInt8, Sendable {
    /// The server's port speaks TLS, but the backend doesn't.
    case plainToTLS
    /// The application doesn't know that the client already uses HTTPS, and redirects it to the same URL.
    case redirectLoop

    /// How many such responses make a report. A browser follows about twenty redirects.
    var responsesMin: UInt8 { self == .redirectLoop ? 10 : 3 }

    private static let searchedBytesMax = 512

    /// Whether the body of a 400 is a known web server's page for plain HTTP at its TLS port.
    static func asksForTLS(_ body: Span<UInt8>) -> Bool {
        for start in 0..<min(body.count, searchedBytesMax) {
            let isFound =
                // nginx, Apache, Go's net/http, Tomcat and Triad.
                has("plain HTTP request was sent to HTTPS port", body, at: start)
                || has("speaking plain HTTP to an SSL-enabled", body, at: start)
                || has("an HTTP request to an HTTPS server", body, at: start)
                || has("host and port requires TLS", body, at: start)
                || has("This port expects HTTPS", body, at: start)
            if isFound { return true }
        }
        return false
    }

    /// Whether a redirect leads to the request's own URL with `https://`, and repeating the request can't help.
    /// - Parameters:
    ///   - fields: the parsed fields of `response`.
    ///   - request: the head that the server got.
    static func redirectsToItself(_ response: Span<UInt8>, _ fields: FieldTable, request: Span<UInt8>) -> Bool {
        var location = 0..<0
        for index in 0..<fields.count {
            let name = fields[index].nameRange
            // With a new cookie or after a pause, the same URL may get another response.
            if Bytes.equal(response, name, "set-cookie") || Bytes.equal(response, name, "retry-after") { return false }
            if Bytes.equal(response, name, "location") { location = fields[index].value }
        }
        guard Bytes.equal(response, location.prefix(8), "https://"), let host = host(of: request),
            let target = Rewrite.target(ofRequest: request)
        else { return false }
        let url = location.dropFirst(8)
        return url.prefix(host.count).elementsEqual(host) { response[$0] == request[$1] }
            && url.dropFirst(host.count).elementsEqual(target) { response[$0] == request[$1] }
    }

    private static func has(_ text: StaticString, _ bytes: Span<UInt8>, at start: Int) -> Bool {
        let end = start +| text.utf8CodeUnitCount
        return end <= bytes.count && Bytes.equalExactly(bytes, start..<end, text)
    }

    private static func host(of request: Span<UInt8>) -> Range<Int>? {
        var start = 0
        while start < request.count, let end = Bytes.find(Bytes.cr, request, start..<request.count), end > start {
            let line = start..<end
            if Bytes.equal(request, line.prefix(5), "host:") { return Bytes.trimmed(request, line.dropFirst(5)) }
            start = end + 2
        }
        return nil
    }
}

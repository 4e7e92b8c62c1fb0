// SavedPage: parses an error page file: a plain page whose extension gives the content type, or a full HTTP response as
// in haproxy's `errorfile`.

enum SavedPage: Equatable {
    case page(type: String, body: [UInt8])
    /// Neither the extension nor a response head gives the content type.
    case unknown
    /// A response without an empty line after its headers.
    case headAlone

    /// Content types by file extension.
    static let types = [
        "html": "text/html; charset=utf-8", "json": "application/json", "txt": "text/plain; charset=utf-8",
    ]

    init(_ bytes: [UInt8], named name: String) {
        guard bytes.starts(with: Array("HTTP/".utf8)) else {
            let ending = name.split(separator: ".").last.map(String.init) ?? ""
            self = Self.types[ending].map { .page(type: $0, body: bytes) } ?? .unknown
            return
        }
        var type = Self.types["html"] ?? ""
        var rest = bytes[...]
        while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
            let line = String(decoding: rest.prefix(upTo: end).filter { (32..<127).contains($0) }, as: UTF8.self)
            rest = rest.suffix(from: end + 1)
            if line.isEmpty {
                self = .page(type: type, body: Array(rest))
                return
            }
            // Only Content-Type is kept. Triad generates the other headers.
            let name = "content-type:"
            if line.lowercased().hasPrefix(name) { type = String(line.dropFirst(name.count).drop { $0 == " " }) }
        }
        self = .headAlone
    }
}

// ContentEncoding: the content codings that Triad can produce (RFC 9110, 8.4.1), the libraries behind them, and a
// frontend's compression settings.

import CLinux

/// The raw values are the names in HTTP and in the configuration.
public enum ContentEncoding: String, Sendable, CaseIterable, BitwiseCopyable {
    case zstd
    case brotli = "br"
    case gzip

    /// Why this machine cannot produce the encoding, and the remedy; nil if it can. The first call loads the library.
    public var problem: String? {
        let (failure, packages) =
            switch self {
            case .zstd: (Self.zstdFailure, "libzstd1 (Debian, Ubuntu) or libzstd (RPM)")
            case .brotli: (Self.brotliFailure, "libbrotli1 (Debian, Ubuntu) or libbrotli (RPM)")
            case .gzip: (Self.hasISAL ? nil : Self.zlibFailure, "zlib1g (Debian, Ubuntu) or zlib (RPM)")
            }
        return failure.map { "its library can't be loaded (\($0)); install \(packages), and restart the node" }
    }

    var token: StaticString {
        switch self {
        case .zstd: "zstd"
        case .brotli: "br"
        case .gzip: "gzip"
        }
    }

    /// - Precondition: `problem` is nil.
    var library: clinux_library {
        switch self {
        case .zstd: CLINUX_ZSTD
        case .brotli: CLINUX_BROTLI
        case .gzip: Self.hasISAL ? CLINUX_ISAL : CLINUX_ZLIB
        }
    }

    /// The library with the smallest output.
    /// - Precondition: `problem` is nil.
    var thoroughLibrary: clinux_library { self == .gzip && Self.zlibFailure == nil ? CLINUX_ZLIB : library }

    static var quickestFirst: [ContentEncoding] { hasISAL ? [.zstd, .gzip, .brotli] : [.zstd, .brotli, .gzip] }

    private static let zstdFailure = load(CLINUX_ZSTD)
    private static let brotliFailure = load(CLINUX_BROTLI)
    private static let zlibFailure = load(CLINUX_ZLIB)
    /// ISA-L produces gzip several times faster than zlib, but not every system has it.
    private static let hasISAL = load(CLINUX_ISAL) == nil

    private static func load(_ library: clinux_library) -> String? {
        clinux_encoder_load(library).map { String(cString: $0) }
    }
}

/// Which responses a frontend compresses, and how.
public struct CompressionSettings: Sendable, Equatable {
    /// Empty: all.
    public var namedEncodings: [ContentEncoding] = []
    /// In order of preference. An encoding whose library is missing is skipped.
    public var encodings: [ContentEncoding] { namedEncodings.isEmpty ? ContentEncoding.quickestFirst : namedEncodings }
    /// Media types in lower case, without parameters. One `*` in a type matches any text.
    public var types = [
        "text/*", "application/json", "application/*+json", "application/x-ndjson", "application/javascript",
        "application/x-javascript", "application/xml", "application/*+xml", "application/wasm", "image/svg+xml",
        "font/ttf", "font/otf",
    ]
    /// The smallest body that is compressed, if its size is known; at least 1.
    public var bytesMin = 1 << 10

    public init() {}

    /// With these limits, a frontend's types fit into the smallest buffer.
    public static let typesMax = 48
    public static let typeBytesMax = 84
}

/// Compression settings in the form that the request path reads.
struct CompressionRules: BitwiseCopyable {
    /// The available encodings in order of preference, followed by nil.
    private(set) var encodings = InlineArray<3, ContentEncoding?>(repeating: nil)
    /// The media types as a comma-separated list.
    private(set) var types = BufferRange()
    private(set) var bytesMin = 0

    var isOn: Bool { encodings[0] != nil }

    init() {}

    init(_ settings: CompressionSettings, _ texts: inout TextStore, _ pool: borrowing BufferPool) {
        let available = settings.encodings.filter { $0.problem == nil }
        for (index, encoding) in zip(encodings.indices, available) { encodings[index] = encoding }
        types = texts.store(settings.types.joined(separator: ","), pool)
        bytesMin = settings.bytesMin
    }

    /// Whether one of the frontend's types matches the media type `bytes[type]`, ignoring case.
    func lists(_ bytes: Span<UInt8>, _ type: Range<Int>, _ pool: borrowing BufferPool) -> Bool {
        pool.bytes(types) { list in
            func matches(_ part: Range<Int>, at start: Int) -> Bool {
                for at in part where list[at] != Bytes.lowercased(bytes[start + at - part.lowerBound]) { return false }
                return true
            }
            var cursor = 0
            while let pattern = Bytes.nextElement(list, &cursor, list.count) {
                guard let star = Bytes.find(UInt8(ascii: "*"), list, pattern) else {
                    if pattern.count == type.count, matches(pattern, at: type.lowerBound) { return true }
                    continue
                }
                let (prefix, suffix) = (pattern.lowerBound..<star, star + 1..<pattern.upperBound)
                if type.count >= pattern.count, matches(prefix, at: type.lowerBound),
                    matches(suffix, at: type.upperBound - suffix.count)
                {
                    return true
                }
            }
            return false
        }
    }
}

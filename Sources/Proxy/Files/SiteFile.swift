// SiteFile: what the node tells the data plane about a published file, and the settings of a backend that serves files.

/// The settings of a backend that serves a published site instead of asking servers.
public struct FileSettings: Sendable, Equatable {
    /// The path of the file that answers a missing path if the client accepts HTML, such as `/index.html`.
    public var fallback: String?
    /// The paths under which file names have fingerprints, such as `/assets`. Each covers whole segments.
    public var immutable: [String]

    public init(fallback: String? = nil, immutable: [String] = []) {
        self.fallback = fallback
        self.immutable = immutable
    }
}

/// The bytes of a file in one encoding.
public struct SiteContent: Sendable {
    /// nil: the content is damaged, and a request for it gets 503.
    public let file: ContentFile?
    public let offset: Int
    public let length: Int
    /// The first 128 bits of the content's SHA-256, the highest first. The ETag is made of them.
    public let tag: (UInt64, UInt64)

    public init(file: ContentFile?, offset: Int, length: Int, tag: (UInt64, UInt64)) {
        self.file = file
        self.offset = offset
        self.length = length
        self.tag = tag
    }
}

/// A file of a release, with the encodings in which it was compressed when it was published.
public struct SiteFile: Sendable {
    /// The decoded bytes, with a leading slash.
    public let path: [UInt8]
    public let identity: SiteContent
    public let zstd: SiteContent?
    public let brotli: SiteContent?
    public let gzip: SiteContent?

    public init(
        path: [UInt8], identity: SiteContent, zstd: SiteContent? = nil, brotli: SiteContent? = nil,
        gzip: SiteContent? = nil
    ) {
        self.path = path
        self.identity = identity
        self.zstd = zstd
        self.brotli = brotli
        self.gzip = gzip
    }
}

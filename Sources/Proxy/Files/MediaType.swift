// MediaType: the media type of a published file, by the extension of its name. Pure.

public enum MediaType {
    /// Whether compression makes such a file smaller, so that it is compressed when it is published.
    public static func isText(path: [UInt8]) -> Bool { known(path)?.isText ?? false }

    /// The value of Content-Type.
    static func name(path: [UInt8]) -> String { known(path)?.name ?? "application/octet-stream" }

    private static func known(_ path: [UInt8]) -> (name: String, isText: Bool)? {
        let name = path.reversed().prefix { $0 != UInt8(ascii: "/") }.reversed().map(Bytes.lowercased)
        if name.elementsEqual("apple-app-site-association".utf8) { return byExtension["json"] }
        guard let dot = name.lastIndex(of: UInt8(ascii: ".")) else { return nil }
        return byExtension[String(decoding: name[(dot + 1)...], as: UTF8.self)]
    }

    private static let byExtension: [String: (name: String, isText: Bool)] = {
        var types: [String: (name: String, isText: Bool)] = [:]
        for (table, isText) in [(compressible, true), (compact, false)] {
            for (name, extensions) in table {
                let value = name.utf8.starts(with: "text/".utf8) ? name + "; charset=utf-8" : name
                for ending in extensions.split(separator: " ") { types[String(ending)] = (value, isText) }
            }
        }
        return types
    }()

    private static let compressible = [
        "text/html": "html htm", "text/css": "css", "text/javascript": "js mjs cjs", "text/plain": "txt text log asc",
        "text/markdown": "md markdown", "text/csv": "csv", "text/tab-separated-values": "tsv", "text/calendar": "ics",
        "text/vcard": "vcf", "text/vtt": "vtt", "application/json": "json map", "application/ld+json": "jsonld",
        "application/geo+json": "geojson", "application/manifest+json": "webmanifest", "application/xml": "xml xsd",
        "application/xslt+xml": "xsl xslt", "application/xhtml+xml": "xhtml", "application/rss+xml": "rss",
        "application/atom+xml": "atom", "application/yaml": "yaml yml", "application/toml": "toml",
        "application/wasm": "wasm", "application/rtf": "rtf", "application/dash+xml": "mpd",
        "application/vnd.apple.mpegurl": "m3u8", "application/vnd.ms-fontobject": "eot", "image/svg+xml": "svg",
        "image/x-icon": "ico", "image/bmp": "bmp", "font/ttf": "ttf", "font/otf": "otf", "model/gltf+json": "gltf",
    ]

    /// Formats that have a compression of their own.
    private static let compact = [
        "image/png": "png", "image/apng": "apng", "image/jpeg": "jpg jpeg", "image/gif": "gif", "image/webp": "webp",
        "image/avif": "avif", "image/jxl": "jxl", "image/heic": "heic", "image/tiff": "tif tiff", "font/woff": "woff",
        "font/woff2": "woff2", "audio/mpeg": "mp3", "audio/mp4": "m4a", "audio/aac": "aac", "audio/ogg": "ogg oga opus",
        "audio/flac": "flac", "audio/wav": "wav", "video/mp4": "mp4 m4v", "video/iso.segment": "m4s",
        "video/webm": "webm", "video/ogg": "ogv", "video/quicktime": "mov", "video/mpeg": "mpg mpeg",
        "video/mp2t": "ts", "video/x-matroska": "mkv", "video/x-msvideo": "avi", "model/gltf-binary": "glb",
        "application/pdf": "pdf", "application/epub+zip": "epub", "application/zip": "zip",
        "application/gzip": "gz tgz", "application/x-bzip2": "bz2", "application/x-xz": "xz", "application/zstd": "zst",
        "application/x-tar": "tar", "application/x-7z-compressed": "7z", "application/java-archive": "jar",
        "application/vnd.android.package-archive": "apk", "application/msword": "doc",
        "application/vnd.ms-excel": "xls", "application/vnd.ms-powerpoint": "ppt",
        "application/vnd.openxmlformats-officedocument.wordprocessingml.document": "docx",
        "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet": "xlsx",
        "application/vnd.openxmlformats-officedocument.presentationml.presentation": "pptx",
        "application/vnd.oasis.opendocument.text": "odt", "application/vnd.oasis.opendocument.spreadsheet": "ods",
        "application/vnd.oasis.opendocument.presentation": "odp",
    ]
}

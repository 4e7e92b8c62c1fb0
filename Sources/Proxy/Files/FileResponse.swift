// FileResponse: the content that answers a request for a published file, and the head that describes it. Pure except for
// buffers. RFC 9110, 12.5.5 (Vary), 14.4 (Content-Range), 15.4.5 (304); RFC 8246 (immutable).

struct FileResponse {
    let found: FoundFile
    let encoding: ContentEncoding?
    let content: StoredContent
    let portion: FilePortion
    /// A guard covers the file, so shared caches must not keep it.
    var isPrivate = false

    /// - Parameter head: the request's head, which `fields` describes.
    @inline(__always) init(
        _ found: FoundFile, in index: SiteIndex, _ head: Span<UInt8>, _ fields: borrowing FieldTable, isGet: Bool
    ) {
        // Conditions and ranges refer to the missing file, not to the page that reports it.
        let isError = found.role == .notFoundPage
        var request = FileRequest()
        request.read(head, fields, isGet: isGet && !isError)
        self.found = found
        encoding = request.encoding(among: found.entry.encodings)
        content = index.content(of: found.entry, in: encoding)
        portion = isError ? .whole : request.portion(ofLength: content.length, tag: content.tag, head, fields)
    }

    var status: Int {
        switch portion {
        case .whole: found.role == .notFoundPage ? 404 : 200
        case .part: 206
        case .notModified: 304
        case .preconditionFailed: 412
        case .unsatisfiable: 416
        }
    }

    /// The body of the response to GET, as offsets in the content.
    var body: Range<Int> {
        switch portion {
        case .whole: 0..<content.length
        case .part(let range): range
        case .notModified, .preconditionFailed, .unsatisfiable: 0..<0
        }
    }

    /// Writes the head, up to where `Date` and `Connection` follow.
    /// - Parameter hasFallback: the site has one, so the response for a missing file depends on Accept.
    @inline(__always) func writeHead(
        in index: SiteIndex, hasFallback: Bool, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        switch portion {
        case .whole where found.role == .notFoundPage: writer.append(pool, "HTTP/1.1 404 Not Found\r\n")
        case .whole: writer.append(pool, "HTTP/1.1 200 OK\r\nAccept-Ranges: bytes\r\n")
        case .part(let range):
            writer.append(pool, "HTTP/1.1 206 Partial Content\r\nContent-Range: bytes ")
            writer.append(pool, number: range.lowerBound)
            writer.append(pool, "-")
            writer.append(pool, number: range.upperBound - 1)
            writer.append(pool, "/")
            writer.append(pool, number: content.length)
            writer.append(pool, "\r\n")
        case .notModified: writer.append(pool, "HTTP/1.1 304 Not Modified\r\n")
        case .preconditionFailed:
            return writer.append(
                pool, "HTTP/1.1 412 Precondition Failed\r\nContent-Length: 0\r\nCache-Control: no-store\r\n")
        case .unsatisfiable:
            writer.append(pool, "HTTP/1.1 416 Range Not Satisfiable\r\nContent-Range: bytes */")
            writer.append(pool, number: content.length)
            return writer.append(pool, "\r\nContent-Length: 0\r\nCache-Control: no-store\r\n")
        }
        if portion != .notModified {
            index.writeType(of: found.entry, pool, into: &writer)
            if let encoding {
                writer.append(pool, "Content-Encoding: ")
                writer.append(pool, encoding.token)
                writer.append(pool, "\r\n")
            }
            writer.append(pool, "Content-Length: ")
            writer.append(pool, number: body.count)
            writer.append(pool, "\r\n")
        }
        writeCaching(variesByAccept: hasFallback && found.role != .requested, pool, into: &writer)
    }

    @inline(__always) private func writeCaching(
        variesByAccept: Bool, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        if found.role != .notFoundPage {
            writer.append(pool, "ETag: \"")
            content.tag.write(pool, into: &writer)
            writer.append(pool, "\"\r\n")
        }
        if !found.isImmutable {
            writer.append(pool, "Cache-Control: no-cache\r\n")
        } else if isPrivate {
            writer.append(pool, "Cache-Control: private, max-age=31536000, immutable\r\n")
        } else {
            writer.append(pool, "Cache-Control: max-age=31536000, immutable\r\n")
        }
        if found.entry.isCompressed {
            writer.append(pool, variesByAccept ? "Vary: Accept, Accept-Encoding\r\n" : "Vary: Accept-Encoding\r\n")
        } else if variesByAccept {
            writer.append(pool, "Vary: Accept\r\n")
        }
    }
}

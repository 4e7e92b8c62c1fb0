// CompressionOffer: what a request says about compressing its response. Pure.
// RFC 9110, 12.5.3 (Accept-Encoding) and 13.1.2 (If-None-Match); RFC 9111, 5.2.1.6 (no-transform).

struct CompressionOffer: BitwiseCopyable {
    /// The hash of the first entity tag in If-None-Match, if that tag is weak; otherwise 0.
    private(set) var weakTag: UInt64 = 0
    /// The encoding for the response; nil if it must not be compressed.
    private(set) var encoding: ContentEncoding?
    /// The second choice, for when there is no memory for a Brotli encoder, which is by far the largest.
    private(set) var fallback: ContentEncoding?

    /// Reads a request. WHY not an initializer: that would consume `fields`, and so count a reference.
    mutating func read(_ bytes: Span<UInt8>, _ head: RequestHead, _ fields: FieldTable, _ rules: CompressionRules) {
        // HTTP/1.0 has no chunks, so the client could not tell a truncated body from a complete one.
        guard head.minorVersion == 1, head.method != .head else { return }
        var accepted = AcceptEncoding()
        for index in 0..<fields.count where fields[index].name == .other {
            let (name, value) = (fields[index].nameRange, fields[index].value)
            if Bytes.equal(bytes, name, "accept-encoding") {
                accepted.add(bytes, value)
            } else if Bytes.equal(bytes, name, "range") {
                return
            } else if Bytes.equal(bytes, name, "cache-control") {
                if Bytes.hasElement(bytes, value, "no-transform") { return }
            } else if head.method == .get, Bytes.equal(bytes, name, "if-none-match") {
                var cursor = value.lowerBound
                guard let tag = Bytes.nextElement(bytes, &cursor, value.upperBound), tag.count > 2,
                    Bytes.equalExactly(bytes, tag.prefix(2), "W/")
                else { continue }
                weakTag = Self.hash(bytes, tag.dropFirst(2))
            }
        }
        encoding = accepted.choice(among: rules.encodings)
        if encoding == .brotli { fallback = accepted.choice(among: rules.encodings, except: .brotli) }
    }

    /// Whether the client has cached the version with this strong entity tag, under the weak form of the tag.
    func hasWeakened(_ bytes: Span<UInt8>, _ tag: Range<Int>) -> Bool { weakTag == Self.hash(bytes, tag) }

    private static func hash(_ bytes: Span<UInt8>, _ tag: Range<Int>) -> UInt64 {
        var hash = StableHash()
        for at in tag { hash.combine(bytes[at]) }
        return hash.value
    }
}

/// The weights of a request's Accept-Encoding lines, in thousandths; nil for a coding that isn't listed.
struct AcceptEncoding {
    private var zstd, brotli, gzip, identity, others: Int?

    /// Reads one line. If a coding is listed twice, the later weight counts.
    mutating func add(_ bytes: Span<UInt8>, _ list: Range<Int>) {
        var cursor = list.lowerBound
        while let element = Bytes.nextElement(bytes, &cursor, list.upperBound) {
            let nameEnd = Bytes.find(UInt8(ascii: ";"), bytes, element) ?? element.upperBound
            let name = Bytes.trimmed(bytes, element.lowerBound..<nameEnd)
            let weight = Accept.quality(bytes, nameEnd..<element.upperBound)
            if Bytes.equal(bytes, name, "zstd") { zstd = weight }
            if Bytes.equal(bytes, name, "br") { brotli = weight }
            if Bytes.equal(bytes, name, "gzip") || Bytes.equal(bytes, name, "x-gzip") { gzip = weight }
            if Bytes.equal(bytes, name, "identity") { identity = weight }
            if Bytes.equalExactly(bytes, name, "*") { others = weight }
        }
    }

    /// The encoding with the highest weight, or the first of equals. nil if the client accepts none of them, or gives
    /// uncompressed content a higher weight.
    func choice(among encodings: InlineArray<3, ContentEncoding?>, except: ContentEncoding? = nil) -> ContentEncoding? {
        var best: ContentEncoding?
        var bestWeight = 0
        for index in encodings.indices {
            guard let encoding = encodings[index], encoding != except, weight(of: encoding) > bestWeight else {
                continue
            }
            (best, bestWeight) = (encoding, weight(of: encoding))
        }
        return bestWeight >= identity ?? others ?? 0 ? best : nil
    }

    private func weight(of encoding: ContentEncoding) -> Int {
        switch encoding {
        case .zstd: zstd ?? others ?? 0
        case .brotli: brotli ?? others ?? 0
        case .gzip: gzip ?? others ?? 0
        }
    }
}

// ReleaseDraft: the release that a folder becomes: its index, and where the bytes of each piece are.
//
// Content stays on disk, in the folder or in the spool, so memory grows only with the number of files and pieces.

import NodeConfiguration
import NodeSites
import NodeSupport
import Proxy

struct ReleaseDraft {
    /// A text in one encoding.
    private struct Form: Hashable {
        let text: Content
        let encoding: ContentEncoding
    }

    private let files: [(source: SourceFile, content: Content)]
    private var places: [Piece: (file: Int, offset: Int)] = [:]
    private let spool = Spool()
    /// Every form that the release needs, with a file that has its text.
    private var needed: [Form: SourceFile] = [:]
    /// The compressed content of each form that is settled; nil if it isn't smaller than the text.
    private var forms: [Form: Content?] = [:]
    private var indexPieces: [Piece: ArraySlice<UInt8>] = [:]

    /// Hashes the files, and refuses secrets.
    init(_ folder: SiteFolder, secrets: SecretSearch, encodings: [ContentEncoding]) throws(PublishFailure) {
        let progress = PublishProgress()
        let total = folder.bytes
        let contents = try ParallelMap.run(folder.files) { (file) throws(PublishFailure) -> Content in
            var pieces: [Piece] = []
            for offset in file.offsets {
                let bytes = try file.bytes(ofPieceAt: offset)
                if file.size <= SecretSearch.bytesMax, let secret = secrets.find(in: bytes) {
                    throw PublishFailure(
                        file: file.name, "is \(secret), which anybody could download; remove it from the folder")
                }
                pieces.append(try Piece(hashing: bytes))
                progress.add(bytes.count, of: total, "reading")
            }
            return Content(pieces)
        }
        files = zip(folder.files, contents).map { ($0, $1) }
        for (number, (source, content)) in files.enumerated() {
            for (piece, offset) in zip(content.pieces, source.offsets) { places[piece] = (number, offset) }
            guard content.size > 0, MediaType.isText(path: source.path) else { continue }
            for encoding in encodings { needed[Form(text: content, encoding: encoding)] = source }
        }
    }

    /// Whether some text would have to be compressed.
    var lacksForms: Bool { forms.count < needed.count }

    /// Takes the compressed forms that a kept release has for the same texts.
    mutating func reuse(_ index: ReleaseIndex) {
        let texts = index.files.filter { MediaType.isText(path: $0.path) }
        // If no file has an encoding, the machine that published the release may have lacked the library.
        for encoding in ContentEncoding.allCases where texts.contains(where: { $0[encoding] != nil }) {
            for file in texts {
                let form = Form(text: file.identity, encoding: encoding)
                if needed[form] != nil, forms[form] == nil { forms.updateValue(file[encoding], forKey: form) }
            }
        }
    }

    /// Makes `finish` compress every text.
    mutating func discardForms() { forms = [:] }

    /// Compresses the texts that lack a form, and builds the index.
    mutating func finish(note: String) throws(PublishFailure) -> Release {
        try compressTheRest()
        let index = ReleaseIndex(
            files.map { source, content in
                let isText = MediaType.isText(path: source.path)
                func form(_ encoding: ContentEncoding) -> Content? {
                    isText ? forms[Form(text: content, encoding: encoding), default: nil] : nil
                }
                return ReleaseIndex.File(
                    path: source.path, identity: content, zstd: form(.zstd), brotli: form(.brotli), gzip: form(.gzip))
            })
        let bytes = index.bytes
        guard bytes.count <= ReleaseIndex.Limit.indexBytes else {
            let limit = Quantity.text(bytes: ReleaseIndex.Limit.indexBytes)
            throw PublishFailure(
                "the list of files takes more than \(limit); shorten their paths, or divide the site among backends")
        }
        var pieces: [Piece] = []
        for offset in stride(from: 0, to: bytes.count, by: Piece.bytesMax) {
            let part = bytes[offset...].prefix(Piece.bytesMax)
            let piece = try Piece(hashing: Array(part))
            pieces.append(piece)
            indexPieces[piece] = part
        }
        return Release(index: Content(pieces), files: files.count, bytes: index.size, note: note)
    }

    /// The verified bytes of a piece; nil if they aren't here, as with a reused form.
    func bytes(of piece: Piece) throws(PublishFailure) -> [UInt8]? {
        if let part = indexPieces[piece] { return Array(part) }
        if let place = places[piece] { return try files[place.file].source.bytes(of: piece, at: place.offset) }
        return try spool.bytes(of: piece)
    }

    private mutating func compressTheRest() throws(PublishFailure) {
        // The largest come first, so that the threads finish together.
        let jobs = needed.filter { forms[$0.key] == nil }.sorted { $0.value.size > $1.value.size }
        let total = jobs.reduce(0) { $0 + $1.value.size }
        let progress = PublishProgress()
        let results = try ParallelMap.run(jobs) { [spool] (job) throws(PublishFailure) -> Content? in
            try Self.compress(job.key, from: job.value, into: spool) { progress.add($0, of: total, "compressing") }
        }
        for (job, result) in zip(jobs, results) { forms.updateValue(result, forKey: job.key) }
    }

    /// - Returns: nil if the form isn't smaller than the text.
    private static func compress(
        _ form: Form, from file: SourceFile, into spool: Spool, didRead: (Int) -> Void
    ) throws(PublishFailure) -> Content? {
        let encoder = FileEncoder(form.encoding)
        var pieces: [Piece] = []
        var pending: [UInt8] = []
        var size = 0
        for (piece, offset) in zip(form.text.pieces, file.offsets) {
            let isLast = offset + piece.size == file.size
            guard let output = encoder?.encode(try file.bytes(of: piece, at: offset), isLast: isLast) else {
                throw PublishFailure(
                    file: file.name, "can't be compressed: the library for \(form.encoding.rawValue) failed")
            }
            didRead(piece.size)
            size += output.count
            guard size < file.size else { return nil }
            pending += output
            while pending.count >= (isLast ? 1 : Piece.bytesMax) {
                pieces.append(try spool.add(Array(pending.prefix(Piece.bytesMax))))
                pending.removeFirst(min(pending.count, Piece.bytesMax))
            }
        }
        return Content(pieces)
    }
}

extension ReleaseIndex.File {
    fileprivate subscript(encoding: ContentEncoding) -> Content? {
        switch encoding {
        case .zstd: zstd
        case .brotli: brotli
        case .gzip: gzip
        }
    }
}

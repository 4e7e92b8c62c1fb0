// PEMBlock: finds the certificates, keys and revocation lists in a file, as PEM blocks (RFC 7468) or as DER. Pure.
//
// Files pass through mail, editors and `cat`, so a block may be indented, follow another one without a line break, or
// be in UTF-16. A block that follows other text on its line is ignored, because operators comment out CAs that way.
// A revocation list that is skipped would admit its clients, so all content that may be one is returned too.

struct PEMBlock {
    /// Such as `CERTIFICATE`; nil for DER, which doesn't tell what it holds.
    var label: String?
    /// The content in DER.
    var bytes: [UInt8] = []
    /// Why the content can't be decoded.
    var damage: String?
    /// The block has the headers of a key with a passphrase.
    var isEncrypted = false
    /// The BEGIN marker has its line to itself. Any other block may be part of a comment.
    var isStandard = false
    /// Describes content that is neither a PEM block nor DER. Only revocation lists are taken from it.
    var strayForm: String?
    /// The content is a line of a web server's response, which stands where a download should have put a revocation list.
    var isErrorPage = false

    private typealias Rest = ArraySlice<UInt8>

    private static let dash = UInt8(ascii: "-")
    private static let space = UInt8(ascii: " ")
    private static let begin = Array("-----BEGIN ".utf8)
    /// The tag with which every DER object in such a file starts.
    private static let sequenceTag: UInt8 = 0x30

    static func all(in file: [UInt8]) -> [PEMBlock] {
        let isShortDER = file.first == sequenceTag && file.number(1, count: 1) == file.count - 2
        if isShortDER { return [PEMBlock(bytes: file)] }
        let isUTF16 = [[0xff, 0xfe], [0xfe, 0xff]].contains(Array(file.prefix(2))) || file.prefix(2).contains(0)
        var rest = Rest(isUTF16 ? file.filter { $0 != 0 } : file)
        var blocks: [PEMBlock] = []
        var isCommentedOut = false
        while !rest.isEmpty {
            let gap = rest.prefix(while: isBlank)
            rest = rest.dropFirst(gap.count)
            let followsComment = isCommentedOut
            isCommentedOut = false
            if let size = sizeOfDER(Array(rest.prefix(5))) {
                blocks.append(PEMBlock(bytes: Array(rest.prefix(size))))
                rest = rest.dropFirst(size)
            } else if rest.starts(with: begin) {
                blocks.append(read(&rest, startsLine: gap.last.map(isLineBreak) ?? true))
            } else if let text = readUTF16(&rest) {
                blocks.append(contentsOf: strays(in: text, form: "UTF-16 text after another encoding"))
            } else if let bytes = readBase64(&rest) {
                let form = "Base64 text without a BEGIN line"
                let found = strays(in: bytes, form: form)
                if !followsComment { blocks.append(contentsOf: found.isEmpty ? [PEMBlock(strayForm: form)] : found) }
            } else {
                let line = rest.prefix { !isLineBreak($0) }
                rest = rest.dropFirst(line.count)
                isCommentedOut = line.contains(begin)
                if let block = suspiciousContent(line, isIndented: gap.last == space) { blocks.append(block) }
            }
        }
        return blocks
    }

    private static func strays(in bytes: [UInt8], form: String) -> [PEMBlock] {
        all(in: bytes).map { PEMBlock(bytes: $0.bytes, strayForm: $0.strayForm ?? form, isErrorPage: $0.isErrorPage) }
    }

    /// Reads the ASCII characters in UTF-16 at the start of `rest`, which begins at a character's nonzero byte.
    private static func readUTF16(_ rest: inout Rest) -> [UInt8]? {
        var text: [UInt8] = []
        var after = rest
        while let byte = after.first, byte != 0, after.dropFirst().first ?? 0 == 0 {
            text.append(byte)
            after = after.dropFirst(2)
        }
        if text.count < 2 { return nil }
        rest = after
        return text
    }

    /// Reads the lines of Base64 at the start of `rest`, if they encode DER or PEM.
    private static func readBase64(_ rest: inout Rest) -> [UInt8]? {
        let head = rest.prefix(40)
        guard head.starts(with: "MI".utf8) || head.starts(with: "LS0tLS1C".utf8), decode(head)?.count == 30 else {
            return nil
        }
        var digits: [UInt8] = []
        while !digits.suffix(4).contains(UInt8(ascii: "=")) {
            let line = rest.drop(while: isBlank).prefix { !isLineBreak($0) }
            guard !line.isEmpty, decode(line) != nil else { break }
            digits.append(contentsOf: line.filter { !isBlank($0) })
            rest = rest.suffix(from: line.endIndex)
        }
        // The first line continues with other text.
        if digits.isEmpty { rest = rest.drop { !isLineBreak($0) } }
        return decode(Rest(digits))
    }

    /// What a line outside of all blocks is, unless it looks like a comment.
    private static func suspiciousContent(_ line: Rest, isIndented: Bool) -> PEMBlock? {
        if line.contains("BEGIN ".utf8), line.contains("CRL".utf8) || line.contains("REVOCATION".utf8) {
            return PEMBlock(strayForm: "a revocation list whose BEGIN line is altered or follows other text")
        }
        if line.first == UInt8(ascii: "<") || line.first == UInt8(ascii: "{") {
            // OpenSSL's `-text` prints indented lines such as `<EMPTY>`.
            let isErrorPage = !isIndented || line.contains("</".utf8)
            return PEMBlock(strayForm: "HTML, XML or JSON, as from a failed download", isErrorPage: isErrorPage)
        }
        return line.contains { (1...8).contains($0) } ? PEMBlock(strayForm: "binary data") : nil
    }

    /// The size of the DER object of at least 128 bytes that starts with `head`. No UTF-8 text starts like one.
    private static func sizeOfDER(_ head: [UInt8]) -> Int? {
        guard head.first == sequenceTag, let form = head.number(1, count: 1), (0x80...0x83).contains(form) else {
            return nil
        }
        let digits = form - 0x80
        // An indefinite length (BER) leaves the rest of the file to the object.
        return digits == 0 ? .max : head.number(2, count: digits).map { $0 +| digits +| 2 }
    }

    /// Reads the block at the start of `rest`. If the block has no end, only its first line is consumed.
    private static func read(_ rest: inout Rest, startsLine: Bool) -> PEMBlock {
        let label = rest.dropFirst(begin.count).prefix { $0 != dash && !isLineBreak($0) }
        rest = rest.suffix(from: label.endIndex)
        let dashes = rest.prefix { $0 == dash }.count
        rest = rest.dropFirst(dashes)
        let name = String(decoding: label, as: UTF8.self)
        var block = PEMBlock(label: name)
        let endsLine = rest.first { isLineBreak($0) || !isBlank($0) }.map(isLineBreak) ?? true
        block.isStandard = startsLine && dashes == 5 && endsLine

        var content = rest.drop(while: isBlank)
        for header in ["Proc-Type:", "DEK-Info:"] where content.starts(with: header.utf8) {
            block.isEncrypted = true
            content = content.drop { !isLineBreak($0) }.drop(while: isBlank)
        }
        let digits = content.prefix { $0 != dash }
        let end = Array("-----END \(name)-----".utf8)
        guard content.dropFirst(digits.count).starts(with: end) else {
            block.damage = "its END line is missing"
            return block
        }
        rest = content.dropFirst(digits.count).dropFirst(end.count)
        if let bytes = decode(digits) { block.bytes = bytes } else { block.damage = "it isn't valid Base64" }
        return block
    }

    /// Decodes Base64 with any spacing and padding.
    private static func decode(_ digits: Rest) -> [UInt8]? {
        var bytes: [UInt8] = []
        var bits: UInt64 = 0
        var bitCount = 0
        for digit in digits {
            guard let value = Base64.value(of: digit, isURL: false) else {
                if isBlank(digit) || digit == UInt8(ascii: "=") { continue }
                return nil
            }
            bits = bits << 6 | value
            bitCount += 6
            if bitCount >= 8 {
                bitCount -= 8
                bytes.append(UInt8(truncatingIfNeeded: bits >> bitCount))
            }
        }
        return bytes
    }

    private static func isLineBreak(_ byte: UInt8) -> Bool { byte == 0x0a || byte == 0x0d }

    /// White space, control characters, and the bytes of byte-order marks and of the no-break space.
    private static func isBlank(_ byte: UInt8) -> Bool {
        switch byte {
        case ...0x20, 0xef, 0xbb, 0xbf, 0xfe, 0xff, 0xc2, 0xa0: true
        default: false
        }
    }
}

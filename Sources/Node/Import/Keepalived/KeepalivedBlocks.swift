// KeepalivedBlocks: parses keepalived's configuration into statements with nested blocks. A statement is one line, `#`
// and `!` start a comment, and quotes protect spaces. An opening brace may be on the statement's line or the next.

struct KeepalivedStatement: Sendable, Equatable {
    /// 1-based.
    var number: Int
    /// Never empty.
    var words: [String]
    /// Empty for a statement without a block.
    var block: [KeepalivedStatement] = []
    var hasBlock = false

    var text: String { words.joined(separator: " ") }
    var keyword: String { words[0] }
    var argument: String? { words.count > 1 ? words[1] : nil }

    /// The first statement of its block with this keyword.
    func first(_ keyword: String) -> KeepalivedStatement? { block.first { $0.keyword == keyword } }
}

struct KeepalivedBlocks {
    static let depthMax = 16

    private let file: String
    /// A word or a brace, with its line. Words of one statement are on one line.
    private var tokens: [(line: Int, text: String, isBrace: Bool)] = []
    private var next = 0

    static func parse(_ text: String, file: String) throws(ImportError) -> [KeepalivedStatement] {
        var blocks = KeepalivedBlocks(file: file)
        try blocks.scan(text)
        for token in blocks.tokens { try ImportError.check(token.text, file: file, line: token.line) }
        let statements = try blocks.statements(depth: 0, opened: 0)
        if statements.isEmpty {
            throw ImportError(file: file, line: 1, text: "no statement found; is this a keepalived configuration?")
        }
        return statements
    }

    private init(file: String) { self.file = file }

    private mutating func scan(_ text: String) throws(ImportError) {
        for (index, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            var word: String?
            var quote: Character?
            var rest = line[...]
            while let character = rest.popFirst() {
                if let open = quote {
                    if character == "\\", rest.first == open {
                        word?.append(rest.removeFirst())
                    } else if character == open {
                        quote = nil
                    } else {
                        word?.append(character)
                    }
                    continue
                }
                switch character {
                case "\"", "'":
                    quote = character
                    word = word ?? ""
                case "#", "!":
                    rest = ""
                case "{", "}", " ", "\t", "\u{a0}":
                    if let word { tokens.append((index + 1, word, false)) }
                    word = nil
                    if character == "{" || character == "}" { tokens.append((index + 1, String(character), true)) }
                default:
                    word = word ?? ""
                    word?.append(character)
                }
            }
            if let quote { throw ImportError(file: file, line: index + 1, text: "unclosed \(quote)") }
            if let word { tokens.append((index + 1, word, false)) }
        }
    }

    private mutating func statements(depth: Int, opened: Int) throws(ImportError) -> [KeepalivedStatement] {
        if depth > Self.depthMax {
            throw ImportError(
                file: file, line: opened, text: "blocks are nested more than \(Self.depthMax) levels deep")
        }
        var statements: [KeepalivedStatement] = []
        while next < tokens.count {
            let token = tokens[next]
            next += 1
            if token.isBrace, token.text == "}" {
                if depth > 0 { return statements }
                throw ImportError(file: file, line: token.line, text: "unexpected } without a matching {")
            } else if token.isBrace {
                guard !statements.isEmpty, !statements[statements.count - 1].hasBlock else {
                    throw ImportError(
                        file: file, line: token.line, text: "unexpected { without a statement before it")
                }
                statements[statements.count - 1].block = try self.statements(depth: depth + 1, opened: token.line)
                statements[statements.count - 1].hasBlock = true
            } else if let last = statements.last, !last.hasBlock, last.number == token.line {
                statements[statements.count - 1].words.append(token.text)
            } else {
                statements.append(KeepalivedStatement(number: token.line, words: [token.text]))
            }
        }
        if depth > 0 { throw ImportError(file: file, line: opened, text: "unclosed {") }
        return statements
    }
}

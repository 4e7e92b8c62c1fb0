// HAProxyLines: splits haproxy's configuration into sections, lines and words (sections 2.2 to 2.4 of its manual).
// Handles quoting, environment variables and conditional blocks.

import Proxy

/// A section header, such as `frontend web`, and the section's lines.
struct HAProxySection: Sendable, Equatable {
    var head: ImportLine
    var lines: [ImportLine] = []

    var kind: String { head.keyword }
    /// Empty for `global` and most `defaults`.
    var name: String { head.words.dropFirst().first.flatMap { $0 == "from" ? nil : $0 } ?? "" }
}

struct HAProxyLines {
    enum Limit {
        static let bytes = 1 << 20
        static let size = "\(bytes >> 20) MiB"
        static let wordsPerLine = 256
        /// For the values of all uses of variables together.
        static let expandedBytes = 4 << 20
    }

    /// The value of an environment variable; nil where it isn't set.
    typealias Environment = (String) -> String?

    /// The keywords that begin a section.
    static let sectionKeywords: Set<String> = [
        "global", "defaults", "frontend", "backend", "listen", "peers", "resolvers", "userlist", "mailers", "program",
        "http-errors", "cache", "ring", "log-forward", "log-profile", "fcgi-app", "crt-store", "crt-list", "traces",
        "acme",
    ]

    private(set) var sections: [HAProxySection] = []
    private(set) var notes: ImportNotes
    private let environment: Environment
    /// Overrides from `setenv`, `presetenv` and `unsetenv`; a nil value means unset.
    private var variables: [String: String?] = [:]
    private var expandedBytes = 0
    private var branches = HAProxyBranches()
    /// The comments since the last directive.
    private var comments: [(text: String, isIndented: Bool)] = []

    /// Comments with these words may be disabled directives that have a secret, so they aren't copied.
    private static let secretive = ["stats auth", "password", "authorization", "tcp-check send", "setenv"]

    init(_ text: String, file: String, environment: @escaping Environment = { _ in nil }) throws(ImportError) {
        notes = ImportNotes(file: file)
        self.environment = environment
        var number = 0
        for line in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline) {
            number += 1
            let words = try split(line, file: file, number: number)
            if words.isEmpty { continue }
            try read(ImportLine(number: number, words: words), file: file)
        }
        endSection()
        if sections.isEmpty {
            throw ImportError(file: file, line: 1, text: "no section found; is this an haproxy configuration?")
        }
    }

    /// Returns the line's words, and records its comment and its missing variables.
    private mutating func split(_ line: Substring, file: String, number: Int) throws(ImportError) -> [String] {
        var splitter = HAProxySplitter(line, expandedBytes: expandedBytes) { [variables, environment] in
            variables[$0] ?? environment($0)
        }
        let words = try splitter.words(file: file, number: number)
        expandedBytes = splitter.expandedBytes
        guard branches.isRead else { return words }
        if let comment = splitter.comment, comment.contains(where: { $0.isLetter || $0.isNumber }),
            !Self.secretive.contains(where: comment.lowercased().contains)
        {
            comments.append((comment, words.isEmpty && line.first != "#"))
        }
        for name in splitter.missing where !words.isEmpty {
            let remedy =
                "this variable isn't set and expands to nothing; run the import with haproxy's environment (/etc/default/haproxy)"
            notes.add(number, "$\(name)", .notConverted(remedy))
        }
        return words
    }

    private func isSet(_ name: String) -> Bool { (variables[name] ?? environment(name)) != nil }

    /// Indented comments after a section's last directive still belong to that section.
    private mutating func endSection() {
        let own = comments.prefix(while: \.isIndented).map(\.text)
        if !sections.isEmpty { sections[sections.count - 1].head.comments.append(contentsOf: own) }
        comments.removeFirst(own.count)
    }

    private mutating func read(_ line: ImportLine, file: String) throws(ImportError) {
        var line = line
        let keyword = line.keyword
        if keyword.hasPrefix(".") {
            return notes.add(line, branches.read(line, isSet: isSet))
        }
        guard branches.isRead else { return }
        let beginsSection = Self.sectionKeywords.contains(keyword)
        if beginsSection { endSection() }
        (line.comments, comments) = (comments.map(\.text), [])
        if beginsSection {
            sections.append(HAProxySection(head: line))
        } else if sections.isEmpty, keyword == "global_defs" || keyword.hasPrefix("vrrp_") {
            throw ImportError(
                file: file, line: line.number,
                text: "this is a keepalived configuration; pass the haproxy file first, as in "
                    + "`triad import /etc/haproxy/haproxy.cfg /etc/keepalived/keepalived.conf`")
        } else if sections.isEmpty {
            throw ImportError(
                file: file, line: line.number,
                text: "\"\(keyword.printable)\" is outside any section; an haproxy configuration begins with "
                    + "global, defaults, frontend, backend or listen")
        } else {
            if sections[sections.count - 1].kind == "global" { setVariables(line) }
            sections[sections.count - 1].lines.append(line)
        }
    }

    private mutating func setVariables(_ line: ImportLine) {
        let arguments = line.words.dropFirst()
        switch (line.keyword, arguments.count) {
        case ("setenv", 2): variables[arguments[1]] = .some(arguments[2])
        case ("presetenv", 2): if !isSet(arguments[1]) { variables[arguments[1]] = .some(arguments[2]) }
        case ("unsetenv", _): for name in arguments { variables[name] = .some(nil) }
        default: break
        }
    }
}

/// Splits one line into words at spaces and tabs. `#` starts a comment, and a backslash starts an escape (`\ `, `\#`,
/// `\n`, `\x41`). Double quotes protect spaces and `#`; single quotes also protect backslashes and `$`.
struct HAProxySplitter {
    /// Variables that the line uses but that aren't set.
    private(set) var missing: [String] = []
    /// The text after `#`.
    private(set) var comment: String?
    /// The size of the values that have replaced variables, also in the earlier lines.
    private(set) var expandedBytes: Int
    private let value: (String) -> String?
    private var rest: Substring
    private var words: [String] = []
    /// The current word, which may be empty; nil between words.
    private var word: String?

    /// Directives whose addresses expand variables even without quotes.
    private static let addressed: Set<String> = ["bind", "server", "log", "peer", "nameserver", "source"]

    init(_ line: Substring, expandedBytes: Int = 0, value: @escaping (String) -> String? = { _ in nil }) {
        rest = line
        self.expandedBytes = expandedBytes
        self.value = value
    }

    mutating func words(file: String, number: Int) throws(ImportError) -> [String] {
        var quote: Character?
        while let character = rest.popFirst() {
            switch character {
            case "'" where quote == "'", "\"" where quote == "\"": quote = nil
            case _ where quote == "'": append(String(character))
            case "\\": append(escaped())
            case "\"" where quote == nil, "'" where quote == nil:
                quote = character
                word = word ?? ""
            case "#" where quote == nil: (comment, rest) = (String(rest.drop { $0 == "#" }.trimmed), "")
            // Text copied from web pages may contain non-breaking spaces.
            case " " where quote == nil, "\t" where quote == nil, "\u{a0}" where quote == nil: endWord()
            case "$" where quote != nil || Self.addressed.contains(words.first ?? ""):
                try variable(file: file, number: number)
            default: append(String(character))
            }
        }
        if let quote { throw ImportError(file: file, line: number, text: "unclosed \(quote)") }
        endWord()
        for word in words { try ImportError.check(word, file: file, line: number) }
        if words.count > HAProxyLines.Limit.wordsPerLine {
            throw ImportError(
                file: file, line: number,
                text: "the line has \(words.count) words; the limit is \(HAProxyLines.Limit.wordsPerLine)")
        }
        return words
    }

    private mutating func append(_ text: String) {
        word = word ?? ""
        word?.append(text)
    }

    private mutating func endWord() {
        if let word { words.append(word) }
        word = nil
    }

    /// Decodes the escape sequence at the start of `rest`, whose backslash is already consumed.
    private mutating func escaped() -> String {
        guard let next = rest.popFirst() else { return "\\" }
        switch next {
        case "n": return "\n"
        case "r": return "\r"
        case "t": return "\t"
        case "x":
            let digits = rest.prefix(2)
            guard digits.count == 2, let code = UInt8(digits, radix: 16) else { return "x" }
            rest = rest.dropFirst(2)
            return String(Unicode.Scalar(code))
        case "\\", "\"", "'", " ", "#", "$": return String(next)
        // Other sequences are kept unchanged, as regular expressions need them.
        default: return "\\" + String(next)
        }
    }

    /// Expands `NAME`, `{NAME}`, `{NAME-default}` or `{NAME[*]}` after a `$`.
    private mutating func variable(file: String, number: Int) throws(ImportError) {
        let start = rest
        let hasBraces = rest.first == "{"
        if hasBraces { rest.removeFirst() }
        let name = rest.prefix { $0.isASCII && ($0.isLetter || $0.isNumber) || $0 == "_" || $0 == "." }
        guard let first = name.first, !first.isNumber else {
            // Not a variable: probably the end anchor of a regular expression.
            rest = start
            return append("$")
        }
        rest = rest.dropFirst(name.count)
        var (isList, instead) = (false, String?.none)
        if hasBraces {
            isList = rest.hasPrefix("[*]")
            if isList { rest = rest.dropFirst(3) }
            if rest.first == "-" { instead = String(rest.dropFirst().prefix { $0 != "}" }) }
            rest = rest.drop { $0 != "}" }.dropFirst()
        }
        let found = value(String(name)) ?? instead
        expandedBytes = expandedBytes +| (found?.utf8.count ?? 0)
        guard expandedBytes <= HAProxyLines.Limit.expandedBytes else {
            let limit = "\(HAProxyLines.Limit.expandedBytes >> 20) MiB"
            throw ImportError(
                file: file, line: number,
                text: "with $\(name), the file's variables expand to more than \(limit), the limit of an import; "
                    + "shorten their values, and look for setenv lines that repeat a variable")
        }
        // haproxy defines these itself, for `log-format`.
        if found == nil, !(name.hasPrefix("HAPROXY_") && name.hasSuffix("_LOG_FMT")) { missing.append(String(name)) }
        guard isList else { return append(found ?? "") }
        for part in (found ?? "").split(separator: " ") {
            append(String(part))
            endWord()
        }
    }
}

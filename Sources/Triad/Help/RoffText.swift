// RoffText: formats Triad's own manual pages as plain text, for a terminal on a machine that may lack `man`. Pure.
//
// It knows only the macros and escapes that `ManualCommand` and `ConfigurationManual` write.

struct RoffText {
    private static let bodyIndent = 4
    private static let entryIndent = 8

    private let columns: Int
    private var lines: [String] = []
    /// The text that hasn't been wrapped yet.
    private var paragraph: [String] = []
    private var indent = bodyIndent
    private var isVerbatim = false
    /// The next text is the term of a list entry.
    private var awaitsTerm = false

    static func format(_ page: String, columns: Int) -> String {
        var text = RoffText(columns: columns)
        for line in page.split(separator: "\n") { text.read(String(line)) }
        text.endParagraph()
        return text.lines.drop(while: \.isEmpty).joined(separator: "\n") + "\n"
    }

    private init(columns: Int) { self.columns = columns }

    private mutating func read(_ line: String) {
        guard line.hasPrefix(".") else { return add(Self.plain(line)) }
        let macro = line.prefix { $0 != " " }
        let argument = Self.plain(line.dropFirst(macro.count + 1).filter { $0 != "\"" })
        switch macro {
        case ".B", ".I": add(argument)
        case ".BR", ".RI": add(argument.filter { $0 != " " })
        case ".SH", ".SS":
            beginParagraph()
            wrap(argument, indent: macro == ".SH" ? 0 : 2)
        case ".PP", ".TP":
            beginParagraph()
            awaitsTerm = macro == ".TP"
        case ".nf", ".fi":
            endParagraph()
            isVerbatim = macro == ".nf"
        default: endParagraph()
        }
    }

    private mutating func add(_ text: String) {
        if isVerbatim {
            lines.append(String(repeating: " ", count: indent) + text)
        } else if awaitsTerm {
            wrap(text, indent: Self.bodyIndent)
            indent = Self.entryIndent
            awaitsTerm = false
        } else {
            paragraph.append(text)
        }
    }

    private mutating func beginParagraph() {
        endParagraph()
        lines.append("")
        indent = Self.bodyIndent
    }

    private mutating func endParagraph() {
        if !paragraph.isEmpty { wrap(paragraph.joined(separator: " "), indent: indent) }
        paragraph = []
    }

    private mutating func wrap(_ text: String, indent: Int) {
        lines += HelpCommand.wrapped(text, columns - indent).map { String(repeating: " ", count: indent) + $0 }
    }

    private static func plain(_ text: String) -> String {
        // The backslash comes last, so that it starts no escape.
        let escapes = [
            (#"\fB"#, ""), (#"\fI"#, ""), (#"\fR"#, ""), (#"\&"#, ""), (#"\-"#, "-"), (#"\(dq"#, "\""), (#"\e"#, #"\"#),
        ]
        return escapes.reduce(text) { $0.replacing($1.0, with: $1.1) }
    }
}

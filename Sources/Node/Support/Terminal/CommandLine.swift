// CommandLine: command definitions and the argument parser. The parser never prints or exits: it throws a
// `UsageError`, which the caller turns into a message and exit code 2.
//
// Each command is a `static let command: Subcommand` in its own file, listed in Commands.swift. Help, completions and
// the manual page are generated from these definitions.

/// One command of `triad`: how it is used and what runs it.
package struct Subcommand: Sendable {
    /// The kind of value that an argument takes, for completion. The parser also enforces `words`.
    package enum Values: Sendable, Equatable {
        case any, file, server, node, command
        case words([String])
        /// These words are completed, and the command itself judges others.
        case suggested([String])
    }

    /// A positional argument.
    package struct Positional: Sendable {
        /// As shown in the usage: `BACKEND/SERVER`.
        let name: String
        var required: Bool
        package var values: Values
        /// Takes all remaining words, joined by spaces. Only the last positional may be a list.
        var isList: Bool

        package init(name: String, required: Bool = true, values: Values = .any, isList: Bool = false) {
            self.name = name
            self.required = required
            self.values = values
            self.isList = isList
        }
    }

    package struct Option: Sendable {
        /// Without dashes: `config`.
        package let name: String
        /// The placeholder for the option's value in the usage, such as `FILE`; nil for a flag.
        package var value: String?
        package let summary: String
        /// The environment variable that is used when the option isn't given.
        package var variable: String?
        var required = false
        package var values = Values.any
        /// The option may be repeated. Its values are joined by line feeds.
        var isRepeatable = false

        package static func flag(_ name: String, _ summary: String) -> Option { Option(name: name, summary: summary) }

        package static func value(
            _ name: String, _ value: String, _ summary: String, _ values: Values = .any, variable: String? = nil,
            required: Bool = false
        ) -> Option {
            Option(
                name: name, value: value, summary: summary, variable: variable, required: required, values: values)
        }

        package static func repeatable(_ name: String, _ value: String, _ summary: String, required: Bool = false)
            -> Option
        {
            Option(name: name, value: value, summary: summary, required: required, isRepeatable: true)
        }

        /// `--config FILE`
        package var form: String { value.map { "--\(name) \($0)" } ?? "--\(name)" }
    }

    package let name: String
    /// One line that starts with a verb in lower case.
    package let summary: String
    package var positionals: [Positional]
    package var options: [Option]
    /// More lines for `triad help COMMAND`.
    package var details: [String]
    /// An internal command, which help doesn't list.
    package var hidden: Bool
    /// Runs the command and returns the exit code: 0 for success, or 1 after printing the error to stderr.
    package let run: @Sendable (Arguments) throws(UsageError) -> Int32

    package init(
        name: String, summary: String, positionals: [Positional] = [], options: [Option] = [], details: [String] = [],
        hidden: Bool = false, run: @escaping @Sendable (Arguments) throws(UsageError) -> Int32
    ) {
        self.name = name
        self.summary = summary
        self.positionals = positionals
        self.options = options
        (self.details, self.hidden, self.run) = (details, hidden, run)
    }

    /// `triad run --config FILE --node ID`
    package var usage: String {
        let words =
            options.filter(\.required).map(\.form)
            + positionals.map { positional in
                let name = positional.isList ? "\(positional.name)…" : positional.name
                return positional.required ? name : "[\(name)]"
            }
        let rest = options.filter { !$0.required }.map { "[\($0.form)]" }
        return (["triad", name] + words + rest).joined(separator: " ")
    }

    /// Sorts `words` into options and positionals.
    package func parse(
        _ words: [String], variable: (String) -> String? = { Environment.variable($0) }
    ) throws(UsageError) -> Arguments {
        var values: [String: String] = [:]
        var flags: Set<String> = []
        var places: [String] = []
        var rest = words[...]
        var optionsEnded = false
        while let word = rest.popFirst() {
            if optionsEnded || !Self.looksLikeOption(word) {
                places.append(word)
            } else if word == "--" {
                optionsEnded = true
            } else {
                try parse(option: word, &rest, &values, &flags)
            }
        }
        if let last = positionals.last, last.isList, places.count > positionals.count {
            let first = positionals.count - 1
            places = places[..<first] + [places[first...].joined(separator: " ")]
        }
        if places.count > positionals.count {
            throw UsageError("unexpected argument \"\(places[positionals.count])\"")
        }
        for (positional, word) in zip(positionals, places) {
            try Self.check(word, positional.name, positional.values)
            values[positional.name] = word
        }
        for positional in positionals.dropFirst(places.count) where positional.required {
            throw UsageError("\(positional.name) is missing")
        }
        for option in options where option.value != nil && values[option.name] == nil {
            if let name = option.variable, let text = variable(name), !text.isEmpty {
                values[option.name] = text
            } else if option.required {
                throw UsageError("\(option.form) is missing" + (option.variable.map { " (or set \($0))" } ?? ""))
            }
        }
        return Arguments(values: values, flags: flags)
    }

    private func parse(
        option word: String, _ rest: inout ArraySlice<String>, _ values: inout [String: String],
        _ flags: inout Set<String>
    ) throws(UsageError) {
        let parts = word.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let given = String(parts[0])
        guard given.hasPrefix("--"), let option = options.first(where: { "--\($0.name)" == given }) else {
            let near = Nearest.match(given, in: options.map { "--\($0.name)" })
            throw UsageError("unknown option \(given)" + (near.map { "; did you mean \($0)?" } ?? ""))
        }
        let earlier = values[option.name]
        if earlier != nil && !option.isRepeatable || flags.contains(option.name) {
            throw UsageError("\(given) is given twice")
        }
        guard let value = option.value else {
            if parts.count > 1 { throw UsageError("\(given) takes no value") }
            flags.insert(option.name)
            return
        }
        if parts.count > 1 {
            if parts[1].isEmpty { throw UsageError("\(given) needs a value: \(option.form)") }
            values[option.name] = String(parts[1])
        } else if let next = rest.first, !Self.looksLikeOption(next) {
            values[option.name] = next
            rest.removeFirst()
        } else {
            throw UsageError("\(given) needs a value: \(given) \(value)")
        }
        guard let word = values[option.name] else { return }
        try Self.check(word, given, option.values)
        if let earlier { values[option.name] = "\(earlier)\n\(word)" }
    }

    private static func check(_ word: String, _ name: String, _ values: Values) throws(UsageError) {
        guard case .words(let known) = values, !known.contains(word) else { return }
        throw UsageError("\(name) \"\(word)\": " + Nearest.suggestion(word, in: known))
    }

    /// `-` alone and negative numbers are values.
    package static func looksLikeOption(_ word: String) -> Bool {
        word.hasPrefix("-") && word != "-" && !(word.dropFirst().first?.isNumber ?? false)
    }
}

/// A usage error, in one line. The exit code is 2.
package struct UsageError: Error, Equatable, Sendable {
    package let text: String

    package init(_ text: String) { self.text = text }
}

/// The arguments of one command, by the names its `Subcommand` gives them.
package struct Arguments: Equatable, Sendable {
    private let values: [String: String]
    private let flags: Set<String>

    init(values: [String: String], flags: Set<String> = []) {
        self.values = values
        self.flags = flags
    }

    /// The value of an option (`config`) or of a positional (`FILE`); nil when it wasn't given.
    package subscript(_ name: String) -> String? { values[name] }

    /// The value of a required option or positional, which parsing made sure is there.
    package func required(_ name: String) -> String {
        guard let value = values[name] else { preconditionFailure("\(name) is not required by its command") }
        return value
    }

    /// Whether a flag was given.
    package func has(_ flag: String) -> Bool { flags.contains(flag) }

    /// A whole number within `range`; nil when it wasn't given.
    package func integer(_ name: String, in range: ClosedRange<Int>) throws(UsageError) -> Int? {
        guard let text = values[name] else { return nil }
        if let number = Int(text), range.contains(number) { return number }
        let limits = "a whole number from \(range.lowerBound) to \(range.upperBound)"
        throw UsageError("\(name) must be \(limits), not \"\(text)\"")
    }

    /// A duration within `range`; nil when it wasn't given.
    package func duration(_ name: String, in range: ClosedRange<Duration>) throws(UsageError) -> Duration? {
        guard let text = values[name] else { return nil }
        if let span = Quantity.duration(text), range.contains(span) { return span }
        let limits = "from \(Quantity.text(range.lowerBound)) to \(Quantity.text(range.upperBound))"
        throw UsageError("--\(name) must be a duration with one unit, \(limits), such as 30s or 5m, not \"\(text)\"")
    }

    /// A duration in milliseconds, for the options that also take them as a number without a unit.
    package func milliseconds(_ name: String, in range: ClosedRange<Int>) throws(UsageError) -> Int? {
        if let text = values[name], let number = Int(text), range.contains(number) { return number }
        let span = try duration(name, in: .milliseconds(range.lowerBound) ... .milliseconds(range.upperBound))
        return span.map { Int(($0 / .milliseconds(1)).rounded()) }
    }

    /// A number within `range`; nil when it wasn't given.
    package func number(_ name: String, in range: ClosedRange<Double>) throws(UsageError) -> Double? {
        guard let text = values[name] else { return nil }
        if let number = Double(text), range.contains(number) { return number }
        let limits = "a number from \(range.lowerBound.formatted) to \(range.upperBound.formatted)"
        throw UsageError("\(name) must be \(limits), not \"\(text)\"")
    }
}

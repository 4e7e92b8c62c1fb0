// Fields: parses single configuration values and reports their errors.
//
// For an invalid value, each function adds the error to the report and returns nil. The caller continues with a
// default, so that one run finds all errors.

import Gossip
import NodeSupport
import Proxy

/// The errors and warnings found so far.
struct ConfigurationReport {
    /// A file can have an error on every line, and the first hundred are enough to act on.
    static let shownMax = 100
    private static let end = JSON5.Position(line: .max, column: .max)

    let file: String
    /// The total number of errors. `problems` holds the first `shownMax`.
    private(set) var count = 0
    /// In file order; errors without a position come last.
    private(set) var problems: [ConfigurationError] = []
    private var firstWarnings: [ConfigurationError] = []
    private var unlimitedWarnings: [ConfigurationError] = []
    var guardFindings: [GuardFinding] = []
    var isBypassSearchComplete = true

    init(file: String) { self.file = file }

    /// In file order.
    var warnings: [ConfigurationError] {
        [firstWarnings, unlimitedWarnings].joined().sorted { $0.position ?? Self.end < $1.position ?? Self.end }
    }

    /// - Parameter text: evaluated only if the error will be shown.
    mutating func add(
        _ position: JSON5.Position?, _ path: @autoclosure () -> String, _ text: @autoclosure () -> String,
        unreadableFile: String? = nil
    ) {
        count += 1
        let file = file
        insert(into: \.problems, position) {
            var error = ConfigurationError(file: file, position: position, path: path(), text: text())
            error.unreadableFile = unreadableFile
            return error
        }
    }

    mutating func add(_ setting: Setting, _ text: @autoclosure () -> String, unreadableFile: String? = nil) {
        add(setting.value.position, setting.path, text(), unreadableFile: unreadableFile)
    }

    /// - Parameter remedy: the advice if the error has none of its own.
    mutating func add(_ setting: Setting, unreadable path: String, _ error: DiskError, remedy: String) {
        let text = "\(WireText.unreadable) \(path): \(error.reason); \(error.readingRemedy ?? remedy)"
        add(setting, text, unreadableFile: path)
    }

    /// Reports a value that is valid but probably a mistake.
    mutating func warn(_ setting: Setting, _ text: @autoclosure () -> String) {
        warn(setting.value.position, setting.path, text())
    }

    mutating func warn(_ position: JSON5.Position, _ path: String, _ text: @autoclosure () -> String) {
        let file = file
        insert(into: \.firstWarnings, position) {
            ConfigurationError(file: file, position: position, path: path, text: text())
        }
    }

    /// For a warning that must be shown however many there are, and that must crowd out no other.
    mutating func warnWithoutLimit(_ setting: Setting, _ text: String) {
        unlimitedWarnings.append(
            ConfigurationError(file: file, position: setting.value.position, path: setting.path, text: text))
    }

    private mutating func insert(
        into list: WritableKeyPath<Self, [ConfigurationError]>, _ position: JSON5.Position?,
        _ problem: () -> ConfigurationError
    ) {
        func precedes(_ other: ConfigurationError) -> Bool { (other.position ?? Self.end) <= (position ?? Self.end) }
        let index = (self[keyPath: list].lastIndex(where: precedes) ?? -1) + 1
        if index == Self.shownMax { return }
        let problem = problem()
        self[keyPath: list].insert(problem, at: index)
        if self[keyPath: list].count > Self.shownMax { self[keyPath: list].removeLast() }
    }
}

/// A value and its path, such as `backends[0].name`.
struct Setting {
    /// A path in parts. Few paths are ever shown, and a large file has hundreds of thousands.
    fileprivate indirect enum Place {
        case path(String)
        case member(Place, String)
        case element(Place, Int)

        var text: String {
            switch self {
            case .path(let path): path
            case .member(let object, let key): Fields.join(object.text, key)
            case .element(let list, let index): "\(list.text)[\(index)]"
            }
        }
    }

    let value: JSON5
    fileprivate let place: Place

    init(value: JSON5, path: String) { self.init(value, at: .path(path)) }

    fileprivate init(_ value: JSON5, at place: Place) {
        self.value = value
        self.place = place
    }

    var path: String { place.text }

    private func wrong(_ expected: String, _ report: inout ConfigurationReport) {
        report.add(
            self,
            "\(WireText.expected) \(expected), found \(shown)" + (Self.variableAdvice(shown).map { "; \($0)" } ?? ""))
    }

    /// nil unless the text has the placeholder of a shell or of a template.
    static func variableAdvice(_ text: String) -> String? {
        guard text.contains("$") || text.contains("{{") else { return nil }
        return "Triad doesn't expand variables: write the value, or generate the file, as with envsubst '$NAME'"
    }

    /// The value as a message shows it.
    var shown: String {
        switch value.content {
        case .string(let text): text.count > 40 ? "\"\(text.prefix(40).printable)…\"" : "\"\(text.printable)\""
        case .integer(let number): String(number)
        case .number(let number): String(number)
        case .boolean(let flag): String(flag)
        case .null, .array, .object: value.kind
        }
    }

    func string(_ expected: String, _ report: inout ConfigurationReport) -> String? {
        guard case .string(let text) = value.content else {
            wrong(expected, &report)
            return nil
        }
        if text.isEmpty {
            report.add(self, "is empty; expected \(expected)")
            return nil
        }
        if text.utf8.contains(where: { $0 < 32 || $0 == 127 }) {
            report.add(self, "contains a control character")
            return nil
        }
        return text
    }

    /// Letters, digits, `-`, `_` and `.`.
    func name(_ what: String, _ report: inout ConfigurationReport) -> String? {
        guard let text = string("\(what), such as \"web-1\"", &report) else { return nil }
        if Limits.isName(text) { return text }
        report.add(
            self,
            "\(shown) isn't a valid name for \(what): use 1 to \(Limits.nameBytesMax) letters, digits, \"-\", \"_\" or \".\""
        )
        return nil
    }

    func integer(_ range: ClosedRange<Int>, _ what: String, _ report: inout ConfigurationReport) -> Int? {
        let expected = "\(what): a whole number from \(range.lowerBound) to \(range.upperBound)"
        let number: Int
        switch value.content {
        case .integer(let whole): number = whole
        case .number(let real):
            guard let whole = Int(exactly: real) else {
                wrong(expected, &report)
                return nil
            }
            number = whole
        case .string(let text) where Int(text) != nil:
            report.add(self, "expected \(expected), without quotes, found \(shown)")
            return nil
        default:
            wrong(expected, &report)
            return nil
        }
        if range.contains(number) { return number }
        wrong(expected, &report)
        return nil
    }

    func flag(_ report: inout ConfigurationReport) -> Bool? {
        if case .boolean(let flag) = value.content { return flag }
        wrong("true or false", &report)
        return nil
    }

    func port(_ report: inout ConfigurationReport) -> UInt16? {
        integer(1...65535, "a port", &report).map { UInt16(clamping: $0) }
    }

    func duration(_ range: ClosedRange<Duration>, _ report: inout ConfigurationReport) -> Duration? {
        var meant: String? { Quantity.meantDuration(value.content, in: range) }
        var example: String {
            Quantity.text(range.contains(.milliseconds(250)) ? .milliseconds(250) : range.lowerBound)
        }
        guard case .string(let text) = value.content else {
            report.add(
                self,
                "expected a duration, found \(shown); a duration is a string with a unit"
                    + (meant.map { ": \($0)" } ?? ", such as \"\(example)\""))
            return nil
        }
        guard let span = Quantity.spelledDuration(text) else {
            report.add(
                self,
                "\(shown) is not a duration; write "
                    + (meant ?? "a number and one of the units \(Quantity.durationUnits), such as \"\(example)\""))
            return nil
        }
        if range.contains(span) { return span }
        report.add(
            self,
            "\(shown) is out of range; use \"\(Quantity.text(range.lowerBound))\" to "
                + "\"\(Quantity.text(range.upperBound))\"")
        return nil
    }

    func bytes(_ range: ClosedRange<Int>, _ report: inout ConfigurationReport) -> Int? {
        let meant = Quantity.meantBytes(value.content, in: range)
        guard case .string(let text) = value.content else {
            report.add(
                self,
                "expected a size, found \(shown); a size is a string with a unit"
                    + (meant.map { ": \($0)" } ?? ", such as \"16KiB\""))
            return nil
        }
        guard let size = Quantity.spelledBytes(text) else {
            report.add(
                self,
                "\(shown) is not a size; write "
                    + (meant ?? "a number and one of the units \(Quantity.sizeUnits), such as \"16KiB\""))
            return nil
        }
        if range.contains(size) { return size }
        report.add(
            self,
            "\(shown) is out of range; use \"\(Quantity.text(bytes: range.lowerBound))\" to "
                + "\"\(Quantity.text(bytes: range.upperBound))\"")
        return nil
    }

    /// Parses a percentage such as `20%`.
    /// - Parameter word: a keyword that is also accepted, for the error message.
    func percent(_ range: ClosedRange<Int>, or word: String? = nil, _ report: inout ConfigurationReport) -> Int? {
        if case .string(let text) = value.content, text.hasSuffix("%"), let number = Int(text.dropLast().trimmed),
            range.contains(number)
        {
            return number
        }
        if let meant = Quantity.meantPercent(value.content, in: range) {
            report.add(self, "\(shown) isn't a percentage; write \(meant)")
            return nil
        }
        report.add(
            self,
            "\(shown) isn't a percentage; write a whole percentage from \"\(range.lowerBound)%\" to "
                + "\"\(range.upperBound)%\"" + (word.map { ", or \"\($0)\"" } ?? ""))
        return nil
    }

    /// One of the words of an enum.
    func choice<Choice: RawRepresentable<String> & CaseIterable>(
        _: Choice.Type, instead: [String: String] = [:], _ what: String, _ report: inout ConfigurationReport
    ) -> Choice? {
        word(of: Choice.allCases.map(\.rawValue), instead: instead, what, &report).flatMap { Choice(rawValue: $0) }
    }

    /// - Parameters:
    ///   - later: words that this version doesn't support yet.
    ///   - instead: advice for particular wrong words, where the closest valid word would mislead.
    func word(
        of known: [String], later: [String] = [], instead: [String: String] = [:], _ what: String,
        _ report: inout ConfigurationReport
    ) -> String? {
        var list: String { known.map { "\"\($0)\"" }.joined(separator: " or ") }
        guard case .string(let text) = value.content else {
            wrong("\(what): \(list)", &report)
            return nil
        }
        if known.contains(text) { return text }
        if let advice = instead[text.lowercased()] {
            report.add(self, "there is no \(what) \(shown): \(advice)")
        } else if later.contains(text) {
            report.add(self, "\(what) \(shown) isn't supported by this version; use \(list)")
        } else if let near = Nearest.match(text, in: known) {
            report.add(self, "\(WireText.unknown) \(what) \(shown); did you mean \"\(near)\"? Expected \(list)")
        } else {
            report.add(self, "\(WireText.unknown) \(what) \(shown); expected \(list)")
        }
        return nil
    }

    /// The object's member with this key; nil if it is missing or the value isn't an object.
    func member(_ key: String) -> Setting? {
        guard case .object(let members) = value.content else { return nil }
        return members.index(of: key).map { Setting(members[$0].value, at: .member(place, key)) }
    }

    /// A string as a list of one. Any other value stays as it is.
    var asList: Setting {
        guard case .string = value.content else { return self }
        var list = value
        list.content = .array([value])
        return Setting(list, at: place)
    }

    /// A list's elements, each with its own path.
    func elements(_ what: String, _ report: inout ConfigurationReport) -> [Setting]? {
        guard case .array(let values) = value.content else {
            wrong(what, &report)
            return nil
        }
        return values.enumerated().map { Setting($1, at: .element(place, $0)) }
    }
}

/// The members of one object, whose unknown keys have been reported.
struct Fields {
    let setting: Setting
    private var members: [JSON5.Member]

    /// nil (and a problem) when the value isn't an object.
    init?(_ setting: Setting, known: [String], _ report: inout ConfigurationReport) {
        guard case .object(let members) = setting.value.content else {
            let keys = known.prefix(2).map { "\($0): …" }.joined(separator: ", ")
            report.add(setting, "expected an object such as { \(keys) }, found \(setting.value.kind)")
            return nil
        }
        self.setting = setting
        self.members = members
        for member in members where !known.contains(member.key) {
            func advice() -> String {
                if member.key.isEmpty, known.contains(ConfigurationSchema.key) {
                    return
                        "envsubst empties \"\(ConfigurationSchema.key)\" unless you list the variables: envsubst '$NAME'"
                }
                return ForeignKeys.advice(for: member.key, in: known) ?? Nearest.suggestion(member.key, in: known)
            }
            report.add(
                member.keyPosition, Self.join(setting.path, member.key.isEmpty ? "\"\"" : member.key.printable),
                "\(WireText.unknownKey); \(advice())")
        }
    }

    func optional(_ key: String) -> Setting? {
        members.index(of: key).map { Setting(members[$0].value, at: .member(setting.place, key)) }
    }

    mutating func replace(_ key: String, with value: JSON5) {
        if let index = members.index(of: key) { members[index].value = value }
    }

    /// - Parameter example: what to add.
    func reportMissing(_ key: String, _ example: String, _ report: inout ConfigurationReport) {
        report.add(setting.value.position, Self.join(setting.path, key), "is missing; add \(example)")
    }

    fileprivate static func join(_ path: String, _ key: String) -> String { path.isEmpty ? key : "\(path).\(key)" }
}

extension [JSON5.Member] {
    /// By index, because `firstIndex(where:)` would copy each member.
    fileprivate func index(of key: String) -> Int? { indices.first { self[$0].key == key } }
}

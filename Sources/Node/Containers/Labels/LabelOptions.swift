// LabelOptions: the labels of one router, service or middleware. Reading an option removes it, so an option that no code
// understands remains, and becomes an error.

import NodeConfiguration
import NodeSupport

/// Why a container isn't served. Anybody may read the text, so it never quotes a password or a header's value.
struct LabelError: Error, Equatable {
    let text: String

    init(_ text: String) { self.text = String(text.cut(toBytes: 600)).printable }
}

struct LabelOptions: Sendable, Equatable {
    private struct Option: Equatable {
        /// As written.
        let key: String
        let value: String
    }

    /// Such as `traefik.http.routers.shop`.
    let prefix: String
    /// By key in lower case, which is how Traefik compares them.
    private var options: [String: Option] = [:]

    init(prefix: String, _ values: [String: String] = [:]) {
        self.prefix = prefix
        for (key, value) in values.sorted(by: <) { options[key.lowercased()] = Option(key: key, value: value) }
    }

    /// By their keys as written.
    var values: [String: String] { Dictionary(options.values.map { ($0.key, $0.value) }) { first, _ in first } }

    /// The first parts of the keys: for a middleware, its type.
    var kinds: Set<String> { Set(options.keys.map { String($0.prefix { $0 != "." }) }) }

    mutating func add(_ key: String, _ value: String) throws(LabelError) {
        if let other = options.updateValue(Option(key: key, value: value), forKey: key.lowercased()),
            other.value != value
        {
            throw error(key, "differs from the label that is spelled \(other.key); remove one")
        }
    }

    func error(_ key: String, _ text: String) -> LabelError { LabelError("\(prefix).\(key): \(text)") }

    /// Names the label in an error, such as one of the configuration's reader.
    func checked<Value>(_ key: String, _ read: () throws -> Value) throws(LabelError) -> Value {
        do { return try read() } catch let problem as ConfigurationError {
            throw self.error(key, "\(problem.path.split(separator: ".").last ?? ""): \(problem.text)")
        } catch let problem as LabelError {
            throw self.error(key, problem.text)
        } catch { throw self.error(key, "\(error)") }
    }

    func has(_ key: String) -> Bool { options.keys.contains { $0 == key || $0.hasPrefix("\(key).") } }

    /// nil if the label is missing or empty.
    mutating func text(_ key: String) -> String? {
        options.removeValue(forKey: key).flatMap { $0.value.trimmed.isEmpty ? nil : String($0.value.trimmed) }
    }

    mutating func flag(_ key: String) throws(LabelError) -> Bool? {
        guard let text = text(key) else { return nil }
        guard let flag = Self.flag(text) else { throw error(key, "must be true or false") }
        return flag
    }

    static func flag(_ text: String) -> Bool? {
        ["true": true, "t": true, "1": true, "false": false, "f": false, "0": false][text.lowercased()]
    }

    mutating func number(_ key: String, in range: ClosedRange<Int>) throws(LabelError) -> Int? {
        guard let text = text(key) else { return nil }
        if let number = Int(text), range.contains(number) { return number }
        throw error(key, "must be a whole number from \(range.lowerBound) to \(range.upperBound)")
    }

    /// A number without a unit means seconds, and parts add up, as in `1m30s`.
    mutating func duration(_ key: String) throws(LabelError) -> Duration? {
        guard let text = text(key) else { return nil }
        var (rest, sum) = (Int(text) == nil ? text[...] : "\(text)s"[...], Duration.zero)
        while !rest.isEmpty {
            let next = rest.drop { !$0.isLetter }.drop(while: \.isLetter)
            guard let part = Quantity.duration(String(rest.prefix(upTo: next.startIndex))), part <= .seconds(86_400)
            else { throw error(key, "must be a duration of up to a day, such as 10s") }
            (rest, sum) = (next, [sum, part].reduce(.zero, +))
        }
        return sum
    }

    mutating func list(_ key: String) -> [String] {
        (text(key) ?? "").split(separator: ",").map { String($0.trimmed) }.filter { !$0.isEmpty }
    }

    mutating func required(_ key: String) throws(LabelError) -> [String] {
        let entries = list(key)
        if entries.isEmpty { throw error(key, "is missing or empty") }
        return entries
    }

    /// The options whose keys begin with `start`, with the rest of each key as written.
    mutating func all(after start: String) -> [(name: String, value: String)] {
        options.keys.filter { $0.hasPrefix(start) }.sorted().compactMap { options.removeValue(forKey: $0) }
            .map { (String($0.key.dropFirst(start.count)), String($0.value.trimmed)) }
    }

    mutating func ignore(_ keys: [String]) { for key in keys { options[key] = nil } }

    /// - Throws: if an option hasn't been read.
    func finish() throws(LabelError) {
        if let key = options.values.map(\.key).min() { throw error(key, Self.unsupported) }
    }

    static let unsupported = "Triad doesn't support this label; check its spelling, or remove it"
}

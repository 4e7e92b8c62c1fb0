// Key: the single definition of a configuration key. Parsing, the manual, the schema, the digests that nodes compare,
// the reload summary, the plan and the list of settings that need a restart are all derived from it.
//
// A `KeyTable` holds the keys of one JSON5 object and sits beside the type that the object is parsed into. The table's
// initial value holds the defaults. Constraints between keys are code beside the table.
//
// WHY `specialize.generic.never`: the compiler would otherwise copy these functions and their closures for each of
// hundreds of keys, which takes a third of the module's code and compile time, and makes nothing faster.

/// A key of the JSON5 object that is parsed into an `Owner`.
struct Key<Owner: Sendable>: Sendable {
    let name: String
    let syntax: Syntax
    let meaning: String
    let impact: Impact
    /// The key turns a feature on, and has no default.
    private(set) var isOffByDefault = false
    /// The kind of file that its value names; nil if it names none.
    let files: NamedFile.Kind?
    /// The example to suggest when the key is missing; nil for an optional key.
    private(set) var example: String?
    /// The value in configuration syntax; nil if there is no default to show, or `meaning` describes it.
    private(set) var written: @Sendable (Owner) -> String?
    /// nil: the code beside the table reads it.
    private(set) var read: (@Sendable (Setting, inout Owner, inout ConfigurationReader) -> Void)?
    let isSame: @Sendable (Owner, Owner) -> Bool
    let digested: @Sendable (Owner) -> DigestValue
    /// All nodes should have the same value, so it is part of the digest.
    private(set) var isAgreed = true
    /// Digests omit the value, like the default.
    private(set) var isOmitted: @Sendable (Owner) -> Bool = { _ in false }
    /// The admin token alone doesn't allow a change of this top-level key (`PrivilegedChange`).
    private(set) var isPrivileged = false
    /// Why the key isn't allowed, given the object's other values; nil if it is allowed.
    private(set) var refusal: @Sendable (Owner) -> String? = { _ in nil }
    /// Copies the values that need a restart from the running object (first) to the reloaded one (second).
    private(set) var keep: @Sendable (Owner, inout Owner) -> Void = { _, _ in }
    /// The paths of the changed values that need a restart.
    private(set) var waiting: @Sendable (_ running: Owner, _ fresh: Owner) -> [String] = { _, _ in [] }
    private let copy: @Sendable (Owner, inout Owner) -> Void
}

extension Key {
    /// - Parameter example: makes the key required, and is suggested when it is missing.
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init<Value>(
        _ name: String, _ path: any WritableKeyPath<Owner, Value> & Sendable, _ form: Form<Value>, _ meaning: String,
        onChange impact: Impact, required example: String? = nil
    ) {
        self.impact = impact
        self.name = name
        self.meaning = meaning
        self.example = example
        syntax = form.syntax
        files = form.files
        written = { form.written($0[keyPath: path]) }
        if let read = form.read {
            self.read = { setting, owner, reader in
                if let value = read(setting, &reader) { owner[keyPath: path] = value }
            }
        } else {
            read = nil
        }
        let property = StoredProperty(path)
        isSame = { property.value(in: $0) == property.value(in: $1) }
        digested = { form.digested(property.value(in: $0)) }
        copy = { $1[keyPath: path] = $0[keyPath: path] }
    }

    /// A key without a default.
    /// - Parameter digested: the encoding of older versions, where they don't mark nil with a flag.
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init<Value>(
        _ name: String, optional path: any WritableKeyPath<Owner, Value?> & Sendable, _ form: Form<Value>,
        _ meaning: String, onChange impact: Impact, digested: (@Sendable (Value?) -> DigestValue)? = nil
    ) {
        var optional = Form<Value?>(
            form.syntax, files: form.files, digested: digested ?? { .optional($0.map { form.digested($0).word }) })
        if let read = form.read { optional.read = { setting, reader in read(setting, &reader).map { .some($0) } } }
        self.init(name, path, optional, meaning, onChange: impact)
        isOffByDefault = true
    }

    /// An object with keys of its own.
    /// - Parameter read: a parser with additional checks; nil uses the table alone.
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init<Value: Equatable & Sendable>(
        _ name: String, object path: any WritableKeyPath<Owner, Value> & Sendable, _ table: KeyTable<Value>,
        _ meaning: String, onChange impact: Impact,
        read: (@Sendable (Setting, inout ConfigurationReader) -> Value?)? = nil
    ) {
        let form = Form<Value>(
            .object(table), digested: { table.digested($0) }, read: read ?? { $1.object($0, table)?.value })
        self.init(name, path, form, meaning, onChange: impact)
        keep = { table.keep($0[keyPath: path], in: &$1[keyPath: path]) }
        waiting = { table.waiting($0[keyPath: path], $1[keyPath: path]).map { "\(name).\($0)" } }
    }

    /// An object with keys of its own, whose value is nil when the key is absent.
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init<Value: Equatable & Sendable>(
        _ name: String, optionalObject path: any WritableKeyPath<Owner, Value?> & Sendable, _ table: KeyTable<Value>,
        _ meaning: String, onChange impact: Impact,
        read: (@Sendable (Setting, inout ConfigurationReader) -> Value?)? = nil,
        digested: (@Sendable (Value?) -> DigestValue)? = nil
    ) {
        let form = Form<Value>(
            .object(table), digested: { table.digested($0) }, read: read ?? { $1.object($0, table)?.value })
        self.init(
            name, optional: path, form, meaning, onChange: impact,
            digested: digested ?? { $0.map { table.digested($0) } ?? .bytes([]) })
    }

    /// A key that the code beside the table parses into something other than the `Owner`.
    /// - Parameter standard: the default, in configuration syntax.
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init(
        _ name: String, elsewhere syntax: Syntax, files: NamedFile.Kind? = nil, standard: String? = nil,
        _ meaning: String,
        onChange impact: Impact
    ) {
        self.name = name
        self.syntax = syntax
        self.meaning = meaning
        example = nil
        (self.files, self.impact) = (files, impact)
        written = { _ in standard }
        read = nil
        isSame = { _, _ in true }
        digested = { _ in .bytes([]) }
        copy = { _, _ in }
        isAgreed = false
    }

    /// Marks a secret or a per-machine value, which may differ between nodes.
    var ownToNode: Key { changed { $0.isAgreed = false } }

    /// - Parameter example: suggested when the key is missing.
    func required(_ example: String) -> Key { changed { $0.example = example } }

    var privileged: Key { changed { $0.isPrivileged = true } }

    /// Sets a flag if the file has the key, even with the default value.
    func marking(_ mark: @escaping @Sendable (inout Owner) -> Void) -> Key {
        changed { [read] key in
            key.read = { setting, owner, reader in
                read?(setting, &owner, &reader)
                mark(&owner)
            }
        }
    }

    /// Keeps the digests of all files when the default changes.
    func firstDefault(_ matches: @escaping @Sendable (Owner) -> Bool) -> Key { changed { $0.isOmitted = matches } }

    /// Saves digests the comparison with the default, which is slow for a computed property.
    func isDefault(if holds: @escaping @Sendable (Owner) -> Bool) -> Key { changed { $0.isOmitted = holds } }

    /// Hides the default in the manual, because `meaning` describes it.
    var defaultInMeaning: Key { changed { $0.written = { _ in nil } } }

    /// Marks a key whose change takes effect only after a restart.
    var afterRestart: Key {
        afterRestart(telling: { [name, isSame] in isSame($0, $1) ? [] : [name] })
    }

    /// - Parameter waiting: returns the paths of the changed values that need a restart.
    func afterRestart(telling waiting: @escaping @Sendable (_ running: Owner, _ fresh: Owner) -> [String]) -> Key {
        changed {
            $0.keep = $0.copy
            $0.waiting = waiting
        }
    }

    /// - Parameter refusal: returns why the key isn't allowed, given the keys parsed before it; nil if it is allowed.
    func unless(_ refusal: @escaping @Sendable (Owner) -> String?) -> Key { changed { $0.refusal = refusal } }

    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    private func changed(_ change: (inout Key) -> Void) -> Key {
        var key = self
        change(&key)
        return key
    }
}

/// The keys of one object of the file.
struct KeyTable<Owner: Sendable>: Sendable {
    /// The object's path, such as `backends[].check`; empty for the top level.
    let path: String
    let about: String
    /// The defaults: the value of an empty object.
    let initial: Owner
    /// In the order of the manual, which is also the order of parsing.
    let keys: [Key<Owner>]
    let names: [String]
    let examples: [String?]
    let digestOrder: [DigestEntry<Owner>]

    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init(_ path: String, _ about: String, _ initial: Owner, @KeyList<Owner> _ keys: () -> [Key<Owner>]) {
        self.path = path
        self.about = about
        self.initial = initial
        self.keys = keys()
        names = self.keys.map(\.name)
        examples = self.keys.map(\.example)
        digestOrder = DigestEntry.order(of: self.keys, path: path)
    }

    /// The names of the keys whose values differ.
    func differences(_ before: Owner, _ after: Owner) -> [String] {
        keys.filter { !$0.isSame(before, after) }.map(\.name)
    }

    /// Copies the values that need a restart from `running` to `fresh`.
    func keep(_ running: Owner, in fresh: inout Owner) {
        for key in keys { key.keep(running, &fresh) }
    }

    /// The paths, within the object, of the changes in `fresh` that need a restart.
    func waiting(_ running: Owner, _ fresh: Owner) -> [String] { keys.flatMap { $0.waiting(running, fresh) } }
}

/// Lets the compiler type-check each key separately, which is fast. An array literal of keys takes seconds.
@resultBuilder enum KeyList<Owner: Sendable> {
    static func buildExpression(_ key: Key<Owner>) -> [Key<Owner>] { [key] }
    static func buildExpression(_ keys: [Key<Owner>]) -> [Key<Owner>] { keys }
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    static func buildBlock(_ keys: [Key<Owner>]...) -> [Key<Owner>] { keys.flatMap { $0 } }
    static func buildArray(_ keys: [[Key<Owner>]]) -> [Key<Owner>] { keys.flatMap { $0 } }
}

extension ConfigurationReader {
    /// Parses an object. Missing and invalid values keep their defaults.
    /// - Parameter initial: the defaults; nil uses those of the table.
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    mutating func object<Owner>(
        _ setting: Setting, _ table: KeyTable<Owner>, from initial: Owner? = nil
    ) -> (value: Owner, fields: Fields)? {
        guard var fields = Fields(setting, known: table.names, &report) else { return nil }
        var value = initial ?? table.initial
        // By index, because a key is expensive to copy and most are absent.
        for (index, name) in table.names.enumerated() {
            guard var setting = fields.optional(name) else {
                if let example = table.examples[index] { fields.reportMissing(name, example, &report) }
                continue
            }
            let key = table.keys[index]
            if key.syntax.isListOfStrings {
                setting = setting.asList
                fields.replace(name, with: setting.value)
            }
            let firstFile = namedFiles.count
            if let kind = key.files { recordFiles(setting.value, kind, key: setting.path) }
            if let refusal = key.refusal(value) {
                report.add(setting, refusal)
            } else {
                key.read?(setting, &value, &self)
            }
            if key.files != nil { recordEntries(from: firstFile) }
        }
        return (value, fields)
    }
}

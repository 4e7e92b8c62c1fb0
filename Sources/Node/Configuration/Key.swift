// Key: the one definition of a configuration key. What the reader takes and refuses, the manual page triad.json5(5), the
// digests by which nodes compare their files, what a reload tells, and what waits for a restart all follow from it.
//
// The keys of one object of the file stand in a `KeyTable`, beside the type that the object becomes. Its initial value has
// the defaults. What must hold between several keys is code beside the table.

/// A key of the objects that become an `Owner`.
struct Key<Owner: Sendable>: Sendable {
    let name: String
    /// What its value looks like: `DURATION`, `"http" | "tcp"`.
    let form: String
    let meaning: String
    /// The kind of file that its value names; nil if it names none.
    let files: NamedFile.Kind?
    /// What to add where the key is missing; nil: it may be.
    let example: String?
    /// Its value as the file would have it; nil: nothing is done without the key, or `meaning` says what.
    private(set) var written: @Sendable (Owner) -> String?
    /// nil: the code beside the table reads it.
    let read: (@Sendable (Setting, inout Owner, inout ConfigurationReader) -> Void)?
    let isSame: @Sendable (Owner, Owner) -> Bool
    let digested: @Sendable (Owner) -> DigestValue
    /// Nodes should have the same.
    private(set) var isAgreed = true
    /// The admin token alone doesn't allow a change of this top-level key (`PrivilegedChange`).
    private(set) var isPrivileged = false
    /// Why an object that says this much else can't have the key; nil: it can.
    private(set) var refusal: @Sendable (Owner) -> String? = { _ in nil }
    /// Gives the second object what a process has for life, from the first, by which it runs.
    private(set) var keep: @Sendable (Owner, inout Owner) -> Void = { _, _ in }
    /// What of a fresh file waits for a restart, as paths.
    private(set) var waiting: @Sendable (_ running: Owner, _ fresh: Owner) -> [String] = { _, _ in [] }
    private let copy: @Sendable (Owner, inout Owner) -> Void
}

extension Key {
    /// - Parameter example: for a required key: what to add where it is missing.
    init<Value>(
        _ name: String, _ path: any WritableKeyPath<Owner, Value> & Sendable, _ form: Form<Value>, _ meaning: String,
        required example: String? = nil
    ) {
        (self.name, self.form, self.meaning, self.example) = (name, form.text, meaning, example)
        files = form.files
        written = { form.written($0[keyPath: path]) }
        if let read = form.read {
            self.read = { setting, owner, reader in
                if let value = read(setting, &reader) { owner[keyPath: path] = value }
            }
        } else {
            read = nil
        }
        isSame = { $0[keyPath: path] == $1[keyPath: path] }
        digested = { form.digested($0[keyPath: path]) }
        copy = { $1[keyPath: path] = $0[keyPath: path] }
    }

    /// A key without a default.
    /// - Parameter digested: as versions before this one have it, if they don't tell nil by a flag.
    init<Value>(
        _ name: String, optional path: any WritableKeyPath<Owner, Value?> & Sendable, _ form: Form<Value>,
        _ meaning: String, digested: (@Sendable (Value?) -> DigestValue)? = nil
    ) {
        var optional = Form<Value?>(
            form.text, files: form.files, digested: digested ?? { .optional($0.map { form.digested($0).word }) })
        if let read = form.read { optional.read = { setting, reader in read(setting, &reader).map { .some($0) } } }
        self.init(name, path, optional, meaning)
    }

    /// An object with keys of its own.
    /// - Parameter read: nil: what the table says is all.
    init<Value: Equatable & Sendable>(
        _ name: String, object path: any WritableKeyPath<Owner, Value> & Sendable, _ table: KeyTable<Value>,
        _ meaning: String, read: (@Sendable (Setting, inout ConfigurationReader) -> Value?)? = nil
    ) {
        let form = Form<Value>(
            "{ … }", digested: { table.digested($0) }, read: read ?? { $1.object($0, table)?.value })
        self.init(name, path, form, meaning)
        keep = { table.keep($0[keyPath: path], in: &$1[keyPath: path]) }
        waiting = { table.waiting($0[keyPath: path], $1[keyPath: path]).map { "\(name).\($0)" } }
    }

    /// The same, and without the key there is nothing of it.
    init<Value: Equatable & Sendable>(
        _ name: String, optionalObject path: any WritableKeyPath<Owner, Value?> & Sendable, _ table: KeyTable<Value>,
        _ meaning: String, read: (@Sendable (Setting, inout ConfigurationReader) -> Value?)? = nil,
        digested: (@Sendable (Value?) -> DigestValue)? = nil
    ) {
        let form = Form<Value>(
            "{ … }", digested: { table.digested($0) }, read: read ?? { $1.object($0, table)?.value })
        self.init(
            name, optional: path, form, meaning,
            digested: digested ?? { $0.map { table.digested($0) } ?? .bytes([]) })
    }

    /// A key that the code beside the table reads into something else than an `Owner`.
    /// - Parameter standard: its default, as the file would have it.
    init(
        _ name: String, elsewhere form: String, files: NamedFile.Kind? = nil, standard: String? = nil, _ meaning: String
    ) {
        (self.name, self.form, self.meaning, example) = (name, form, meaning, nil)
        self.files = files
        written = { _ in standard }
        read = nil
        isSame = { _, _ in true }
        digested = { _ in .bytes([]) }
        copy = { _, _ in }
        isAgreed = false
    }

    /// A secret, or what belongs to one machine: other nodes may have something else.
    var ownToNode: Key { changed { $0.isAgreed = false } }

    var privileged: Key { changed { $0.isPrivileged = true } }

    /// `meaning` says what holds without the key.
    var defaultInMeaning: Key { changed { $0.written = { _ in nil } } }

    /// A running process can't change it.
    var afterRestart: Key {
        afterRestart(telling: { [name, isSame] in isSame($0, $1) ? [] : [name] })
    }

    /// - Parameter waiting: says what of a fresh file waits for a restart, as paths.
    func afterRestart(telling waiting: @escaping @Sendable (_ running: Owner, _ fresh: Owner) -> [String]) -> Key {
        changed {
            $0.keep = $0.copy
            $0.waiting = waiting
        }
    }

    /// - Parameter refusal: why the key can't stand in an object whose keys before it say this; nil: it can.
    func unless(_ refusal: @escaping @Sendable (Owner) -> String?) -> Key { changed { $0.refusal = refusal } }

    private func changed(_ change: (inout Key) -> Void) -> Key {
        var key = self
        change(&key)
        return key
    }
}

/// The keys of one object of the file.
struct KeyTable<Owner: Sendable>: Sendable {
    /// Where it stands: `backends[].check`; empty for the file itself.
    let path: String
    let about: String
    /// What an empty object becomes.
    let initial: Owner
    /// In the manual's order, in which they are read, too.
    let keys: [Key<Owner>]
    let names: [String]
    let digestOrder: [DigestEntry<Owner>]

    init(_ path: String, _ about: String, _ initial: Owner, @KeyList<Owner> _ keys: () -> [Key<Owner>]) {
        (self.path, self.about, self.initial, self.keys) = (path, about, initial, keys())
        names = self.keys.map(\.name)
        digestOrder = DigestEntry.order(of: self.keys, path: path)
    }

    /// The names of those that differ.
    func differences(_ before: Owner, _ after: Owner) -> [String] {
        keys.filter { !$0.isSame(before, after) }.map(\.name)
    }

    /// Gives `fresh` what the process that runs by `running` has for life.
    func keep(_ running: Owner, in fresh: inout Owner) {
        for key in keys { key.keep(running, &fresh) }
    }

    /// What of `fresh` waits for a restart, as paths in the object.
    func waiting(_ running: Owner, _ fresh: Owner) -> [String] { keys.flatMap { $0.waiting(running, fresh) } }
}

/// Each key of a table is an expression of its own, which the compiler checks in no time; as a list they take it seconds.
@resultBuilder enum KeyList<Owner: Sendable> {
    static func buildExpression(_ key: Key<Owner>) -> [Key<Owner>] { [key] }
    static func buildExpression(_ keys: [Key<Owner>]) -> [Key<Owner>] { keys }
    static func buildBlock(_ keys: [Key<Owner>]...) -> [Key<Owner>] { keys.flatMap { $0 } }
    static func buildArray(_ keys: [[Key<Owner>]]) -> [Key<Owner>] { keys.flatMap { $0 } }
}

extension ConfigurationReader {
    /// What an object of the file says. What it doesn't say, or says wrong, is as in `initial`.
    /// - Parameter initial: nil: the table's.
    mutating func object<Owner>(
        _ setting: Setting, _ table: KeyTable<Owner>, from initial: Owner? = nil
    ) -> (value: Owner, fields: Fields)? {
        guard let fields = Fields(setting, known: table.names, &report) else { return nil }
        var value = initial ?? table.initial
        for key in table.keys {
            guard let setting = fields.optional(key.name) else {
                if let example = key.example { fields.reportMissing(key.name, example, &report) }
                continue
            }
            if let kind = key.files { recordFiles(setting.value, kind, key: setting.path) }
            if let refusal = key.refusal(value) {
                report.add(setting, refusal)
            } else {
                key.read?(setting, &value, &self)
            }
        }
        return (value, fields)
    }
}

// KeyValue: the value of a key as the file spells it, in a form that can be compared: without positions, comments and the
// order of keys, and with the content of the files that it names. Pure.

import NodeSupport
package import Proxy

enum KeyValue: Sendable, Hashable {
    /// A file's name and hashes of its entries and of its content, which are valid only in this process.
    struct File: Sendable, Hashable {
        let name: String
        let entries: Set<Int>
        var content = 0
        /// The content of an address list.
        var networks: AddressSet?
        /// Hashes of the users with their passwords.
        var logins: Set<Int> = []
        /// The fingerprints of the CAs in a `clientCA` file.
        var clientCAs: [String]?

        static func == (left: File, right: File) -> Bool {
            (left.name, left.entries, left.content) == (right.name, right.entries, right.content)
        }

        func hash(into hasher: inout Hasher) { hasher.combine(name) }

        /// false if the content of either is unknown.
        func hasSameContent(as other: File) -> Bool {
            if let networks, let others = other.networks { return networks.hasSameNetworks(as: others) }
            return content != 0 && content == other.content
        }
    }

    case absent
    case flag(Bool)
    case number(Double)
    case text(String)
    case file(File)
    case list([KeyValue])
    case object([String: KeyValue])

    /// - Parameter files: by line, the files that the text names, each with its column.
    init(_ json: JSON5?, files: [Int: [(column: Int, file: File)]] = [:]) {
        guard let json else {
            self = .absent
            return
        }
        self =
            switch json.content {
            case .null: .absent
            case .boolean(let flag): .flag(flag)
            case .integer(let number): .number(Double(number))
            case .number(let number): .number(number)
            case .string(let text):
                files[json.position.line]?.first { $0.column == json.position.column }.map { .file($0.file) }
                    ?? .text(text)
            case .array(let values): .list(values.map { KeyValue($0, files: files) })
            case .object(let members):
                .object(Dictionary(members.map { ($0.key, KeyValue($0.value, files: files)) }) { first, _ in first })
            }
    }

    subscript(key: String) -> KeyValue { members?[key] ?? .absent }

    var members: [String: KeyValue]? { if case .object(let members) = self { members } else { nil } }
    var text: String? { if case .text(let text) = self { text } else { nil } }
    var number: Double? { if case .number(let number) = self { number } else { nil } }
    var isList: Bool { if case .list = self { true } else { false } }
    var isSet: Bool { self != .absent && self != .flag(false) && self != .list([]) }

    /// The elements of a list. A single value stands for a list of one.
    var values: [KeyValue] { if case .list(let values) = self { values } else { isSet ? [self] : [] } }

    /// Like `values`, with each file replaced by its entries.
    var elements: Set<Int> {
        values.reduce(into: []) { elements, value in
            if case .file(let file) = value {
                elements.formUnion(file.entries)
            } else {
                elements.insert(value.hashValue)
            }
        }
    }

    func isOtherFileWithNewLogins(than other: KeyValue) -> Bool {
        guard case .file(let own) = self, case .file(let former) = other else { return false }
        return own.name != former.name && !own.logins.isSubset(of: former.logins)
    }

    /// The files that it names, at any depth.
    var files: [File] {
        switch self {
        case .file(let file): [file]
        case .list(let values): values.flatMap(\.files)
        case .object(let members): members.values.flatMap(\.files)
        default: []
        }
    }

    /// The value with other files, and with other names where a key `backend` refers to one. Both are by former name.
    func renaming(files: [String: File], backends: [String: String]) -> KeyValue {
        switch self {
        case .file(let file): return .file(files[file.name] ?? file)
        case .list(let values): return .list(values.map { $0.renaming(files: files, backends: backends) })
        case .object(let members):
            var members = members.mapValues { $0.renaming(files: files, backends: backends) }
            if let name = self["backend"].text.flatMap({ backends[$0] }) { members["backend"] = .text(name) }
            return .object(members)
        default: return self
        }
    }

    /// Whether this has all values of `other`. A network or an address list is also covered by wider ones.
    func covers(_ other: KeyValue) -> Bool {
        let (own, lists) = (Set(values), values.compactMap(\.addressList))
        let networks = values.compactMap(\.network)
        return other.values.allSatisfy { value in
            if own.contains(value) { return true }
            if let list = value.addressList { return lists.contains { $0.covers(list) } }
            guard let inner = value.network else { return false }
            return networks.contains { $0.prefix <= inner.prefix && $0.contains(inner.address) }
        }
    }

    private var addressList: AddressSet? { if case .file(let file) = self { file.networks } else { nil } }

    private var network: Network? {
        guard let parts = text?.split(separator: "/", omittingEmptySubsequences: false), parts.count <= 2,
            let address = SocketAddress(address: String(parts[0]), port: 0),
            let prefix = parts.count == 2 ? Int(parts[1]) : address.isIPv6 ? 128 : 32
        else { return nil }
        return Network(address, prefix: prefix)
    }

    /// In configuration syntax; nil for an object, whose values may be secrets.
    var shown: String? {
        switch self {
        case .absent, .object: return nil
        case .flag(let flag): return "\(flag)"
        case .number(let number): return Int(exactly: number).map(String.init) ?? "\(number)"
        case .text(let text): return "\"\(text)\""
        case .file(let file): return "\"\(file.name)\""
        case .list(let values):
            let shown = values.compactMap(\.shown)
            return shown.count == values.count ? "[\(shown.joined(separator: ", "))]" : nil
        }
    }
}

extension AddressSet {
    package func hasSameNetworks(as other: AddressSet) -> Bool {
        count == other.count && [false, true].allSatisfy { networks(isIPv6: $0, notIn: other).isEmpty }
    }

    /// Whether each network of `other` is within one of this set.
    fileprivate func covers(_ other: AddressSet) -> Bool {
        [false, true].allSatisfy { isIPv6 in
            let (gained, lengths) = (Set(networks(isIPv6: isIPv6, notIn: other)), prefixes(isIPv6: isIPv6))
            return other.networks(isIPv6: isIPv6, notIn: self).allSatisfy { lost in
                lengths.contains { $0 < lost.prefix && gained.contains(Network(lost.address, prefix: $0)) }
            }
        }
    }
}

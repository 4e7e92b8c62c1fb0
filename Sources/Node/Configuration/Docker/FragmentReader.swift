// FragmentReader: reads a backend or a rule that was generated from labels, with all the checks that a file gets. The
// generator chooses the keys, so that a label can't name a file.

package import NodeSupport
package import Proxy

/// It remembers its results, because most sites have the same settings.
package final class FragmentReader {
    package typealias Fragment = (inout JSONWriter) -> Void

    package let requestBodyBytesMax: UInt64
    private let bufferBytes: Int
    private var backends: [[UInt8]: Configuration.Backend] = [:]
    private var rules: [[UInt8]: Configuration.RequestRule] = [:]

    package init(for file: Configuration) {
        bufferBytes = file.limits.bufferBytes
        requestBodyBytesMax = file.limits.requestBodyBytesMax
    }

    /// - Parameter keys: writes the keys other than `name` and `servers`.
    package func backend(_ keys: Fragment) throws(ConfigurationError) -> Configuration.Backend {
        try read(&backends) { writer in
            writer.field("name", "labels")
            writer.array("servers") { _ in }
            keys(&writer)
        } by: { list, reader in
            reader.backends(list, hasKey: true).first?.backend
        }
    }

    package func rule(_ keys: Fragment) throws(ConfigurationError) -> Configuration.RequestRule {
        try read(&rules, keys) { list, reader in
            // `Configuration.discover` finds the login service's index later.
            if let login = JSONValue(list.value).elements.first?["forwardAuth"]["backend"].text {
                reader.backendIndices[login] = 0
            }
            var rule = reader.requestRules(list, [], ofBackend: true).first
            rule?.forwardAuth?.isFromLabels = true
            return rule
        }
    }

    /// A rule that asks for the password of one of these users.
    package func rule(users: UserList, realm: String) throws(ConfigurationError) -> Configuration.RequestRule {
        var rule = try rule {
            $0.field("realm", realm)
            $0.field("answer", 403)
        }
        (rule.users, rule.answer) = (users, nil)
        return rule
    }

    private func read<Value>(
        _ known: inout [[UInt8]: Value], _ keys: Fragment, by parse: (Setting, inout ConfigurationReader) -> Value?
    ) throws(ConfigurationError) -> Value {
        var writer = JSONWriter()
        writer.array { $0.object(nil, keys) }
        if let value = known[writer.bytes] { return value }
        var reader = ConfigurationReader(file: "labels") { _ in nil }
        reader.bufferBytes = bufferBytes
        let value = JSON5.parse(writer.bytes).value.flatMap { parse(Setting(value: $0, path: ""), &reader) }
        guard let value, reader.report.count == 0 else {
            throw reader.report.problems.first ?? ConfigurationError(file: "labels", path: "", text: "is invalid")
        }
        known[writer.bytes] = value
        return value
    }
}

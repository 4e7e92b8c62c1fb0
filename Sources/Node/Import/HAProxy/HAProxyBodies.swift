// HAProxyBodies: the lines of a section that concern request bodies. They become keys of a backend, not rules.

struct HAProxyBodies: Sendable {
    /// `http-request wait-for-body` without a condition.
    private(set) var isAwaited = false
    /// The largest body that the section's deny rules let through.
    private(set) var bytesMax: Int?

    static let bufferOption = "http-buffer-request"
    static let buffered = "backends[].bufferBody, with the size of one buffer"

    private static let sizes = ["req.body_size", "req.hdr_val(content-length)", "hdr_val(content-length)"]

    /// Converts and removes the rules that the keys replace.
    /// - Parameter hasOneBackend: all requests of the section go to its own servers.
    mutating func take(from rules: inout [HAProxyProxy.Rule], hasOneBackend: Bool, _ notes: inout ImportNotes) {
        let hasExceptions = rules.contains(where: \.accepts)
        rules.removeAll { rule in
            var words = rule.words
            guard rule.kind == .request, !hasExceptions else { return false }
            let condition = Array(words.removeCondition())
            if words.next == "wait-for-body", condition.isEmpty {
                isAwaited = true
                notes.add(rule.line, .differs("\(Self.buffered); timeouts.client limits the wait"))
                return true
            }
            guard hasOneBackend, words.accept("deny"), let limit = Self.limit(in: condition),
                words.isEmpty || words.rest.count == 2 && ["deny_status", "status"].contains(words.next)
            else { return false }
            bytesMax = min(bytesMax ?? limit, limit)
            notes.add(
                rule.line, .differs("backends[].limits.requestBody; larger bodies get 413, also without a length"))
            return true
        }
    }

    /// The limit in `if { req.body_size gt 1048576 }`.
    private static func limit(in condition: [String]) -> Int? {
        guard condition.count == 6, condition.starts(with: ["if", "{"]), condition[5] == "}",
            sizes.contains(condition[2].lowercased()), ["gt", "ge"].contains(condition[3]),
            let number = Int(condition[4]), (2...1 << 50).contains(number)
        else { return nil }
        return condition[3] == "gt" ? number : number - 1
    }
}

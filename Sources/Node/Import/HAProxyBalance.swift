// HAProxyBalance: `balance` and what belongs to it: how a server is chosen.

import NodeConfiguration

struct HAProxyBalance: Sendable, Equatable {
    var name = "roundrobin"
    /// What `balance: "hash"` looks at.
    var hashOn: String?
    /// Of the mean load, in percent; nil: a key stays with its server whatever comes.
    var bound: Int?

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        switch words.keyword {
        case "hash-balance-factor":
            guard let factor = words.takeNumber(0...Int.max) else { return .unknown }
            bound = factor > 100 ? min(factor, 10_000) : nil
            return .converted("backends[].hashBound")
        case "hash-type":
            guard words.take("consistent") || words.take("map-based") else { return .unknown }
            _ = words.take("sdbm") || words.take("djb2") || words.take("wt6") || words.take("crc32")
            _ = words.take("avalanche")
            return .needless("a hash is always consistent, and a key's server another one than before")
        default: return balance(&words)
        }
    }

    /// What stands behind the algorithm means something else here, and is named.
    private mutating func balance(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        let algorithm = words.take() ?? ""
        let found = Self.balance(algorithm, words.next)
        (name, hashOn) = found ?? ("roundrobin", nil)
        guard let found else {
            return .lost("\"roundrobin\" is taken; \"hash\" can look at the source, the URI, a header or a cookie")
        }
        if algorithm == "hash" { _ = words.take() }
        if algorithm == "uri" { _ = words.take("path-only") }
        let key = found.1.map { ", hashOn: \"\($0)\"" } ?? ""
        return .converted("backends[].balance: \"\(found.0)\"\(key)")
    }

    /// nil: there is nothing like it here.
    private static func balance(_ algorithm: String, _ next: String?) -> (String, String?)? {
        // `balance hash req.cook(sid)` says in another way what the others say.
        let text = algorithm == "hash" ? next ?? "" : algorithm
        let parts = text.split(separator: "(", maxSplits: 1)
        let argument = parts.count == 2 && parts[1].hasSuffix(")") ? parts[1].dropLast() : nil
        switch (parts.first ?? "", argument) {
        case ("roundrobin", nil), ("static-rr", nil): return ("roundrobin", nil)
        case ("leastconn", nil), ("first", nil): return (text, nil)
        case ("random", _): return ("random", nil)
        case ("source", nil), ("src", nil): return ("hash", "source")
        case ("uri", nil), ("path", nil): return ("hash", "uri")
        case ("hdr", let name?), ("req.hdr", let name?): return token(name).map { ("hash", "header:\($0)") }
        case ("req.cook", let name?), ("cook", let name?): return token(name).map { ("hash", "cookie:\($0)") }
        default: return nil
        }
    }
}

// HAProxyBalance: converts `balance`, `hash-type` and `hash-balance-factor`, which select the load-balancing algorithm.

import NodeConfiguration

struct HAProxyBalance: Sendable, Equatable {
    var name = "roundrobin"
    /// The key that `balance: "hash"` hashes.
    var hashOn: String?
    /// A server's maximum load, in percent of the mean; nil: a key stays on its server regardless of load.
    var bound: Int?

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        switch words.keyword {
        case "hash-balance-factor":
            guard let factor = words.readNumber(0...Int.max) else { return .unknown }
            bound = factor > 100 ? min(factor, 10_000) : nil
            return .converted("backends[].hashBound")
        case "hash-type":
            guard words.accept("consistent") || words.accept("map-based") else { return .unknown }
            _ = words.accept("sdbm") || words.accept("djb2") || words.accept("wt6") || words.accept("crc32")
            _ = words.accept("avalanche")
            return .differs("hashing is always consistent; keys map to different servers than in haproxy")
        default: return balance(&words)
        }
    }

    /// Reads `balance`. Parameters of the algorithm are left in `words`, so they are reported as not converted.
    private mutating func balance(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        let algorithm = words.read() ?? "roundrobin"
        let found = Self.balance(algorithm, words.next)
        (name, hashOn) = found ?? ("roundrobin", nil)
        guard let found else {
            return .lost(
                "unsupported algorithm, using \"roundrobin\"; \"hash\" supports the source address, the URI, a header, a cookie or a query parameter"
            )
        }
        if algorithm == "hash" || algorithm == "url_param" { _ = words.read() }
        if algorithm == "uri" { _ = words.accept("path-only") }
        let key = found.1.map { ", hashOn: \"\($0)\"" } ?? ""
        return .converted("backends[].balance: \"\(found.0)\"\(key)")
    }

    /// Returns Triad's algorithm and hash key; nil if there is no equivalent.
    static func balance(_ algorithm: String, _ next: String?) -> (String, String?)? {
        // `balance hash req.cook(sid)` is the generic spelling of the other hash algorithms.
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
        case ("url_param", let name?), ("urlp", let name?): return token(name).map { ("hash", "query:\($0)") }
        case ("url_param", nil) where algorithm != "hash":
            return token((next ?? "")[...]).map { ("hash", "query:\($0)") }
        default: return nil
        }
    }
}

// HAProxyCompression: converts haproxy's `compression` lines to `compress`.

import Proxy
import NodeConfiguration

/// The `compression` lines of one section.
struct HAProxyCompression: Sendable, Equatable {
    /// `compression algo` lists gzip, the only one of haproxy's algorithms that Triad has.
    private(set) var isOn = false
    /// Empty: all types.
    private(set) var types: [String] = []

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        if words.keyword == "filter", words.accept("compression") { return .needless("compression needs no filter") }
        guard words.keyword == "compression" else { return .unknown }
        if words.accept("algo") || words.accept("algo-res") {
            let algorithms = words.readRest()
            guard algorithms.contains("gzip") else {
                return .lost("Triad has only zstd, br and gzip; add compress: true to the frontend to use them")
            }
            isOn = true
            let others = algorithms.filter { $0 != "gzip" && $0 != "identity" }
            if others.contains(where: { !$0.hasSuffix("deflate") }) { return .unknown }
            if !others.isEmpty {
                return .differs("compress has no deflate; clients get gzip or no compression")
            }
            return .converted("compress; remove its encodings key to offer zstd and br as well")
        }
        if words.accept("offload") {
            return .differs("servers still get Accept-Encoding, and their compressed responses pass unchanged")
        }
        guard words.accept("type") || words.accept("type-res") else { return .unknown }
        for word in words.readRest() {
            // haproxy compares prefixes, but most lines list whole types.
            let prefix = word.lowercased()
            let type = !prefix.contains("/") ? prefix + "/*" : prefix.hasSuffix("/") ? prefix + "*" : prefix
            if CompressionSettings.isType(type), types.count < CompressionSettings.typesMax {
                types.append(type)
            } else {
                words.leave(word)
            }
        }
        return .converted("compress.types")
    }

    /// The value of `compress`; nil if it is off. haproxy has no minimum size.
    var text: String? {
        let list = (types.isEmpty ? ["*"] : types).map { "\"\($0)\"" }.joined(separator: ", ")
        return isOn ? "{ encodings: [\"gzip\"], types: [\(list)], minSize: \"1B\" }" : nil
    }

    /// The value of a backend's `compress`; nil if its own lines add nothing to those of the frontend.
    func text(behind frontend: HAProxyCompression) -> String? {
        if self == HAProxyCompression() { return nil }
        return HAProxyCompression(isOn: isOn || frontend.isOn, types: types.isEmpty ? frontend.types : types).text
    }
}

// HAProxyMap: reads map files that select a backend (`use_backend %[req.hdr(host),lower,map(hosts.map,main)]`), and
// turns each entry into a condition.

import Proxy

/// Returns the contents of a file that the configuration refers to; nil if it can't be read.
typealias HAProxyFile = (String) -> String?

struct HAProxyMap {
    /// A condition and a backend. In the order in which haproxy prefers them.
    private(set) var entries: [(words: [String], backend: String)] = []
    /// The default backend, for keys that aren't in the map.
    private(set) var standard: String?

    /// Fails if `name` isn't a supported map lookup, or the file can't be read.
    init?(_ name: String, open: HAProxyFile) {
        guard name.hasPrefix("%["), name.hasSuffix(")]"), let converter = name.firstRange(of: ",map"),
            let bracket = name[converter.upperBound...].firstIndex(of: "(")
        else { return nil }
        let criterion = String(name[..<converter.lowerBound].dropFirst(2))
        let method = String(name[converter.upperBound..<bracket].drop { $0 == "_" })
        let arguments = name[bracket...].dropFirst().dropLast(2).split(separator: ",").map(String.init)
        guard (1...2).contains(arguments.count), ["", "str", "beg", "end", "dom", "sub"].contains(method),
            let text = open(arguments[0])
        else { return nil }
        standard = arguments.dropFirst().first
        let lines = Self.lines(text).map {
            $0.split(maxSplits: 1, whereSeparator: \.isWhitespace).map { String($0.trimmed) }
        }
        let isTree = ["", "str", "beg"].contains(method)
        let sorted = isTree ? lines.sorted { $0[0].utf8.count > $1[0].utf8.count } : lines
        entries = sorted.filter { $0.count == 2 }.map { line in
            ([criterion, "-m", method.isEmpty ? "str" : method, "--", line[0]], line[1])
        }
    }

    /// The file's lines, without comments and blank lines.
    static func lines(_ text: String) -> [String] {
        text.split(whereSeparator: \.isNewline).map { String($0.trimmed) }.filter { !$0.isEmpty && !$0.hasPrefix("#") }
    }

    /// The patterns of a pattern file (`-f`), with their trailing spaces, which haproxy keeps.
    static func texts(_ list: String) -> [String] {
        let lines = list.split(whereSeparator: \.isNewline).map { $0.drop(while: \.isWhitespace) }
        return lines.filter { !$0.isEmpty && !$0.hasPrefix("#") }.map(String.init)
    }
}

// StatusNames: the host names under which browsers may read the status port without a password.
//
// With DNS rebinding, an outside site points its own name at a node and reads the status through a browser inside the
// network. The browser sends that name in Host. So Host must be an IP address, a name that can't exist on the Internet,
// or a known name.

import NodeSupport
import Proxy

struct StatusNames: Sendable, Equatable {
    /// Suffixes for localhost, the local link (RFC 6762) and private networks such as Kubernetes services.
    private static let privateNames = [
        "*.localhost", "*.local", "*.internal", "*.svc", "*.consul", "*.lan", "*.home.arpa",
    ]

    /// In lower case; `*.example.com` matches all subdomains.
    var known: [String] = []
    /// True with TLS, where the browser has already verified the name against the certificate.
    var isAnyKnown = false

    /// - Parameter host: a request's Host field; nil: it had none, and so it came from no browser.
    func has(_ host: String?) -> Bool {
        guard !isAnyKnown, let host, SocketAddress(host) == nil, !host.hasPrefix("[") else { return true }
        var name = host.lowercased().prefix { $0 != ":" }
        if name.last == "." { name.removeLast() }
        if !name.contains(".") || SocketAddress(address: String(name), port: 0) != nil { return true }
        // No top-level domain contains an underscore, but Docker network names do.
        if name.split(separator: ".").last?.contains("_") == true { return true }
        return (known + Self.privateNames).contains {
            $0.hasPrefix("*.") ? name.hasSuffix($0.dropFirst()) : name == $0
        }
    }
}

/// This machine's host names according to its local files. No DNS query is made.
struct MachineNames: Sendable, Equatable {
    /// Without a domain, or with one.
    var host = ""
    /// The other names on the host's lines in /etc/hosts.
    var aliases: [String] = []
    /// The DNS search domains.
    var domains: [String] = []

    static let own = MachineNames(
        host: text("/proc/sys/kernel/hostname"), hosts: text("/etc/hosts"), resolver: text("/etc/resolv.conf"))

    init(host: String, hosts: String, resolver: String) {
        func words(_ text: String) -> [[String]] {
            text.lowercased().split(whereSeparator: \.isNewline).map { line in
                line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace).map(String.init)
            }
        }
        let name = words(host).first?.first ?? ""
        self.host = name
        aliases = words(hosts).map { $0.dropFirst() }.filter { $0.contains(name) }.flatMap(\.self)
        domains = words(resolver).filter { ["search", "domain"].contains($0.first) }.flatMap { $0.dropFirst() }
        if let dot = name.firstIndex(of: ".") { domains.append(String(name[name.index(after: dot)...])) }
    }

    private static func text(_ path: String) -> String {
        (try? Disk().read(path, limit: 1 << 20)).map { String(decoding: $0, as: UTF8.self) } ?? ""
    }

    /// The machine's names and `others`, each also qualified with the search domains.
    func all(with others: [String]) -> [String] {
        let short = [host.prefix { $0 != "." }] + others.map { $0.lowercased()[...] }
        return [host] + aliases + short.flatMap { name in domains.map { "\(name).\($0)" } + [String(name)] }
    }
}

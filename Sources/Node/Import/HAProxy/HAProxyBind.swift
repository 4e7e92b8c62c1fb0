// HAProxyBind: parses one `bind` line: its addresses and the options that affect the listener.

import Proxy

struct HAProxyBind: Sendable {
    /// nil: every address.
    var address: String?
    var port: UInt16
    var acceptsProxy = false
    var maxConnections: Int?
    /// The line accepts only IPv6 clients.
    var isIPv6Only = false
    /// The line accepts only IPv4 clients.
    var isIPv4Only = false
    static let everyIPv4 = "0.0.0.0"
    /// nil: clear text.
    var tls: HAProxyBindTLS?
    /// From `proto`; nil: the protocol is detected from the client's first bytes.
    var isHTTP2: Bool?
    /// Why the frontend must deny all clients: it would otherwise admit clients that haproxy denies.
    var denialReason: String?
    var line: ImportLine

    private static let others = ImportTable(
        notNeeded: [
            ("this has no effect on traffic", ["name *", "id *"]),
            ("Triad uses the kernel's defaults", ["backlog *", "tfo", "defer-accept", "tcp-ut *"]),
            ("this applies only to Unix sockets", ["user *", "group *", "mode *", "uid *", "gid *"]),
            ("Triad leaves thread scheduling to the kernel", ["nice *", "process *", "thread *", "shards *"]),
            ("a frontend without an address listens on IPv4 and IPv6", ["v4v6"]),
        ],
        notConverted: [
            ("only the PROXY protocol is supported; see acceptProxy", ["accept-netscaler-cip *"]),
            ("transparent proxying isn't supported; a frontend listens only on local addresses", ["transparent"]),
            ("admin access is controlled by the token in status.tokenFile", ["level *"]),
            ("command output has no severity levels", ["severity-output *"]),
            ("Triad doesn't pass listening sockets to other processes", ["expose-fd *"]),
            ("the kernel chooses the segment size; set it with `ip route … advmss`", ["mss *"]),
            ("HTTP/3 isn't supported", ["quic-force-retry"]),
        ])
    private static let places =
        "a frontend can't be restricted to an interface or namespace; all clients are denied until you resolve the DECIDE comment"

    /// Parses the comma-separated `addresses` and the options in `words`, and notes whatever can't be converted.
    static func read(_ addresses: String, _ words: inout ImportWords, _ notes: inout ImportNotes) -> [HAProxyBind] {
        var model = HAProxyBind(port: 0, line: words.line)
        var (tls, isTLS) = (HAProxyBindTLS(), false)
        let number = words.line.number
        while let option = words.read() {
            switch option {
            case "ssl": isTLS = true
            case "accept-proxy": model.acceptsProxy = true
            case "maxconn" where words.next.flatMap({ Int($0) }).map((1...1_000_000).contains) == true:
                model.maxConnections = words.readNumber(1...1_000_000)
            case "v6only": model.isIPv6Only = true
            case "proto" where words.accept("h2"):
                model.isHTTP2 = true
                notes.add(number, "bind … proto h2", .differs("clients can also use HTTP/1.1"))
            case "proto" where words.accept("h1"):
                model.isHTTP2 = false
                tls.protocols = ["http/1.1"]
            case "interface", "namespace":
                model.denialReason = "haproxy listened only on \(words.read() ?? "")"
                notes.add(number, "bind … \(option)", .notConverted(places))
            default:
                if tls.read(option, &words, &notes) { continue }
                let known = others.outcome(ofOption: option, &words)?.1
                notes.add(number, "bind … \(option)", known ?? .notConverted("frontends have no equivalent option"))
            }
        }
        if isTLS { model.tls = tls }
        if isTLS, tls.certificates.isEmpty, tls.lists.isEmpty {
            notes.add(number, words.shown, .notConverted(HAProxyKnown.tls))
            return []
        }
        return addresses.split(separator: ",").flatMap(withoutRange).compactMap { text in
            let place = HAProxyAddress(text)
            let host = place?.host == "localhost" ? "127.0.0.1" : place?.host
            guard let port = place?.port, let host, host.isEmpty || SocketAddress(address: host, port: port) != nil
            else {
                let remedy =
                    "a frontend needs a TCP port (or a range of at most \(rangeMax)) and, optionally, an IP address; add the frontends manually"
                notes.add(number, "bind \(text)", .notConverted(remedy))
                return nil
            }
            var bind = model
            (bind.address, bind.port) = (host.isEmpty ? nil : SocketAddress(address: host, port: port)?.host, port)
            bind.isIPv6Only = model.isIPv6Only && host.isEmpty
            bind.isIPv4Only = place?.isIPv6 == false
            return bind
        }
    }

    /// Each port of a range becomes a frontend, and the number of frontends is limited.
    private static let rangeMax = 32

    /// Expands `:8000-8002` to one address for each port. Returns any other address unchanged.
    private static func withoutRange(_ address: Substring) -> [String] {
        guard let colon = address.lastIndex(of: ":") else { return [String(address)] }
        let ends = address[colon...].dropFirst().split(separator: "-", omittingEmptySubsequences: false)
        guard ends.count == 2, let first = UInt16(ends[0]), let last = UInt16(ends[1]), first <= last,
            last - first < rangeMax
        else { return [String(address)] }
        return (first...last).map { "\(address[...colon])\($0)" }
    }
}

/// haproxy's addresses: `10.0.0.1:80`, `*:80`, `:80`, `[::1]:80`, `:::80`, `ipv4@10.0.0.1:80`, `web:80`.
struct HAProxyAddress: Sendable, Equatable {
    /// An IP address or a host name; empty for the wildcard address.
    var host: String
    var port: UInt16?
    /// Also true for the wildcard `::`.
    var isIPv6 = false

    /// Fails for anything but a TCP address: Unix sockets, file descriptors, port ranges.
    init?(_ text: String) {
        var text = text[...]
        for family in ["ipv4@", "ipv6@", "tcp@", "tcp4@", "tcp6@"] where text.hasPrefix(family) {
            text = text.dropFirst(family.count)
            isIPv6 = family.contains("6")
        }
        if text.contains("@") || text.contains("/") { return nil }
        var hostPart = text
        if let colon = text.lastIndex(of: ":"), !text.hasSuffix("]") {
            let portPart = text[colon...].dropFirst()
            hostPart = text.prefix(upTo: colon)
            if portPart.isEmpty {
                port = nil
            } else if portPart.first?.isNumber == true, let number = UInt16(String(portPart)), number > 0 {
                port = number
            } else {
                return nil
            }
        }
        if hostPart.hasPrefix("["), hostPart.hasSuffix("]") { hostPart = hostPart.dropFirst().dropLast() }
        isIPv6 = isIPv6 || hostPart.contains(":")
        host = ["*", "::", HAProxyBind.everyIPv4].contains(String(hostPart)) ? "" : String(hostPart)
    }
}

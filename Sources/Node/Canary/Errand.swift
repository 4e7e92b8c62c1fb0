// Errand: requests that a node makes itself, as its clients make them, before any client meets what is tried. Pure; `ErrandRunner` makes them.
//
// They are what clients asked for most in the last hour (GET, without queries), and the paths of checks. The node that tries asks its own
// frontends at the VIP, once by what there was and once by what is tried. What got worse is asked again: a site may fail now and then.

import Gossip
import NodeBase
import NodeConfiguration
import Proxy

struct Errand: Sendable, Hashable {
    /// The frontend's name, for people.
    var frontend: String
    /// A VIP, with the frontend's port.
    var address: SocketAddress
    var isSecure: Bool
    /// As in the field Host.
    var host: String
    var path: String
    /// How usual it is; 0: nobody asked for it lately.
    var count: Int

    fileprivate var text: String { "\(isSecure ? "https" : "http")://\(host)\(path)" }
}

/// What became of one, the best first.
enum Reception: Sendable, Equatable {
    /// A status below 400.
    case served
    case refused(status: Int)
    case failed(status: Int)
    /// Redirections lead back to where they began.
    case circle
    /// The certificate is for other hosts.
    case stranger
    case silence
    /// There was no time for it.
    case unasked

    fileprivate var grade: Int {
        switch self {
        case .served: 0
        case .refused: 1
        case .failed, .circle, .stranger, .silence: 2
        case .unasked: 3
        }
    }

    func isWorse(than other: Reception) -> Bool { grade > other.grade }

    fileprivate var text: String {
        switch self {
        case .served: "is answered"
        case .refused(let status), .failed(let status): "gets status \(status)"
        case .circle: "is redirected in a circle"
        case .stranger: "meets a certificate for other hosts"
        case .silence: "gets no answer"
        case .unasked: "wasn't asked for"
        }
    }
}

enum Errands {
    enum Limit {
        static let count = 32
        static let usual = 24
        static let callMs = 2_000
        /// For all of them.
        static let allMs = 6_000
        static let tries = 3
        static let redirections = 10
    }

    /// What clients ask for is worse when it concerns one request in twenty.
    static let oneIn = 20

    /// - Returns: what is worse than before; nil: nothing that matters to a frontend's clients.
    static func complaint(_ errands: [Errand], _ before: [Reception], _ after: [Reception]) -> Complaint? {
        let asked = zip(errands, zip(before, after)).map { (errand: $0, before: $1.0, after: $1.1) }
            .filter { $0.before != .unasked && $0.after != .unasked }
        let worse = asked.filter { $0.after.isWorse(than: $0.before) }
        for (errand, before, after) in worse {
            func count(_ these: [(errand: Errand, before: Reception, after: Reception)]) -> Int {
                these.reduce(0) { $1.errand.frontend == errand.frontend ? $0 +| max(1, $1.errand.count) : $0 }
            }
            guard count(worse) *| oneIn >= count(asked) else { continue }
            let rest = worse.count > 1 ? "; \(worse.count - 1) more of the usual requests are worse, too" : ""
            return Complaint(
                description: "frontend \(errand.frontend): \(errand.text) \(after.text), and \(before.text) without "
                    + "the change\(rest)")
        }
        return nil
    }

    /// Most of what clients ask for fails.
    static func areFailing(_ errands: [Errand], _ receptions: [Reception]) -> Bool {
        let asked = zip(errands, receptions).filter { $1 != .unasked }
        let failing = asked.filter { $1.grade == 2 }.reduce(0) { $0 +| max(1, $1.0.count) }
        return failing > 0 && failing *| 2 >= asked.reduce(0) { $0 +| max(1, $1.0.count) }
    }
}

extension Configuration {
    /// What clients ask this node for at the VIPs, the most usual first.
    func errands(_ usual: [(request: UsualRequest, count: Int)]) -> [Errand] {
        var errands = usual.prefix(Errands.Limit.usual).compactMap { request, count in
            frontends.first { $0.name == request.frontend }
                .flatMap { errand($0, request.host, request.path, count: count) }
        }
        let sites = servedCertificates.flatMap(\.names).filter { !$0.hasPrefix("*") }
        for frontend in frontends
        where !frontend.backendName.isEmpty && backends.indices.contains(frontend.settings.backend) {
            let check: HTTPCheck? =
                if case .http(let check) = backends[frontend.settings.backend].probe.kind { check } else { nil }
            // As clients call the site, if any did lately.
            let host = errands.first { $0.frontend == frontend.name }?.host ?? sites.first ?? check?.host ?? ""
            if let errand = errand(frontend, host, check?.path ?? "/", count: 0) { errands.append(errand) }
        }
        return Array(errands.prefix(Errands.Limit.count))
    }

    /// nil: this node can't ask for it as clients do.
    private func errand(_ frontend: Frontend, _ host: String, _ path: String, count: Int) -> Errand? {
        let hosts = vips.map(\.host)
        let isEverywhere = frontend.address.map { $0 == "0.0.0.0" || $0 == "::" } ?? true
        guard let vip = isEverywhere ? hosts.first : hosts.first(where: { $0 == frontend.address }),
            let address = SocketAddress(address: vip, port: frontend.port), frontend.mode == .http,
            frontend.settings.acceptProxy.isEmpty, path.hasPrefix("/"),
            "\(host)\(path)".utf8.allSatisfy({ $0 > 32 && $0 < 127 })
        else { return nil }
        if case .required = frontend.settings.tls?.clientCertificates { return nil }
        return Errand(
            frontend: frontend.name, address: address, isSecure: frontend.tlsOptions != nil,
            host: host.isEmpty ? address.isIPv6 ? "[\(vip)]" : vip : host, path: path, count: count)
    }
}

// MARK: - Between nodes

extension Errand {
    func write(to writer: inout ByteWriter) {
        for text in [frontend, address.description, host, path] { writer.string(text) }
        writer.flag(isSecure)
        writer.varint(count)
    }

    init?(from reader: inout ByteReader) {
        frontend = reader.string(limit: Limits.nameBytesMax)
        let address = SocketAddress(reader.string(limit: Limits.addressBytesMax))
        host = reader.string(limit: 1_024)
        path = reader.string(limit: 4_096)
        isSecure = reader.flag()
        count = reader.count(limit: 1 << 40)
        let isPlain = "\(host)\(path)".utf8.allSatisfy { $0 > 32 && $0 < 127 }
        guard let address, !reader.failed, isPlain, path.hasPrefix("/") else { return nil }
        self.address = address
    }
}

extension Reception {
    func write(to writer: inout ByteWriter) {
        let (kind, status) =
            switch self {
            case .served: (0, 0)
            case .refused(let status): (1, status)
            case .failed(let status): (2, status)
            case .circle: (3, 0)
            case .stranger: (4, 0)
            case .silence: (5, 0)
            case .unasked: (6, 0)
            }
        writer.varint(kind)
        writer.varint(status)
    }

    init(from reader: inout ByteReader) {
        let (kind, status) = (reader.count(limit: 6), reader.count(limit: 599))
        self =
            switch kind {
            case 0: .served
            case 1: .refused(status: status)
            case 2: .failed(status: status)
            case 3: .circle
            case 4: .stranger
            case 5: .silence
            default: .unasked
            }
    }
}

// ErrandRunner: makes a node's own requests at its own frontends, one after the other. Any thread but the control thread.
//
// Nothing leaves this machine: the node has the VIPs on its interface when it asks, and redirections are followed only back to them.

import Gossip
import NodeBase
import NodeConfiguration
import NodeFence
import Proxy

struct ErrandRunner {
    private static let isForOthers = "it is for other hosts"

    private struct Place {
        var isSecure: Bool
        var port: UInt16
        /// With its port if it isn't the usual one.
        var host: String
        var path: String

        var text: String { "\(isSecure) \(port) \(host) \(path)" }
    }

    /// Names of certificates by their fingerprints.
    private let names: [String: Set<String>]
    private let frontends: Set<String>
    private let ports: Set<UInt16>
    private let vips: Set<String>
    /// Clients come through proxies, which may have ports and TLS of their own.
    private let isBehindProxies: Bool

    /// - Parameter configuration: by which this node runs now.
    init(_ configuration: Configuration) {
        names = Dictionary(configuration.servedCertificates.map { ($0.fingerprint, Set($0.names)) }) { $0.union($1) }
        frontends = Set(configuration.frontends.map(\.name))
        ports = Set(configuration.frontends.map(\.port))
        vips = Set(configuration.vips.map(\.host))
        isBehindProxies = configuration.frontends.contains { !$0.settings.trustedProxies.isEmpty }
    }

    /// - Parameter before: what became of the same requests earlier: one that is worse now is made again.
    func run(_ errands: [Errand], after before: [Reception] = []) -> [Reception] {
        let deadline = HTTPCall.deadline(afterMs: Errands.Limit.allMs)
        var routes = try? LinkCheck()
        var receptions: [Reception] = []
        for (index, errand) in errands.enumerated() {
            let former = before.indices.contains(index) ? before[index] : .unasked
            var reception = Reception.unasked
            // Nobody misses a frontend that nobody used.
            let isMissed = errand.count > 0 || frontends.contains(errand.frontend)
            for _ in 0..<Errands.Limit.tries where reception == .unasked || reception.isWorse(than: former) {
                // Else it would ask another node.
                let isHere = vips.contains(errand.address.host) && routes?.route(to: errand.address)?.isLocal ?? false
                if !isMissed || !isHere || System.bootNanoseconds() >= deadline { break }
                reception = self.reception(of: errand)
            }
            receptions.append(reception)
        }
        return receptions
    }

    private func reception(of errand: Errand) -> Reception {
        var place = Place(
            isSecure: errand.isSecure, port: errand.address.port, host: errand.host, path: errand.path)
        var seen: Set<String> = []
        while seen.count <= Errands.Limit.redirections {
            guard seen.insert(place.text).inserted else { return .circle }
            let answer: HTTPAnswer
            do throws(HTTPProblem) { answer = try ask(place, at: errand.address.host) } catch {
                return error.description == Self.isForOthers ? .stranger : .silence
            }
            switch answer.status {
            case 300..<400:
                guard let next = answer.field("location").flatMap({ follow($0, from: place) }) else { return .served }
                place = next
            case ..<400: return .served
            case ..<500: return .refused(status: answer.status)
            default: return .failed(status: answer.status)
            }
        }
        return .circle
    }

    private func ask(_ place: Place, at vip: String) throws(HTTPProblem) -> HTTPAnswer {
        guard let address = SocketAddress(address: vip, port: place.port) else {
            throw HTTPProblem(description: "no address")
        }
        let host = Self.bare(place.host)
        var tls: TLSClient?
        if place.isSecure {
            var settings = TLSClientSettings(name: host)
            // Whoever clients trust isn't known here; the names are.
            settings.trust = .anyone
            do { tls = try TLSClient(settings) } catch { throw HTTPProblem(description: error.description) }
        }
        let head =
            "GET \(place.path) HTTP/1.1\r\nHost: \(place.host)\r\nUser-Agent: triad (trial)\r\nAccept: */*\r\n"
            + "Connection: close\r\n\r\n"
        return try HTTPCall(timeoutMs: Errands.Limit.callMs, readsBody: false).send(
            head, nil, to: address, over: tls, deadline: HTTPCall.deadline(afterMs: Errands.Limit.callMs)
        ) { [names] peer in
            guard let own = peer.flatMap({ names[$0.fingerprint] }) else { return nil }
            return KeptCertificates.has(host.lowercased(), own) ? nil : Self.isForOthers
        }
    }

    /// - Returns: nil when it leads away from the VIPs, as far as that can be told.
    private func follow(_ location: String, from place: Place) -> Place? {
        var next = place
        var rest = location[...]
        if let scheme = ["https://", "http://"].first(where: { location.lowercased().hasPrefix($0) }) {
            next.isSecure = scheme == "https://"
            rest = rest.dropFirst(scheme.count)
        } else if location.hasPrefix("//") {
            rest = rest.dropFirst(2)
        } else {
            guard location.hasPrefix("/") else { return nil }
            next.path = String(rest.prefix { $0 != "#" })
            return next
        }
        next.host = String(rest.prefix { !"/?#".contains($0) })
        let path = rest.dropFirst(next.host.count).prefix { $0 != "#" }
        next.path = path.hasPrefix("/") ? String(path) : "/\(path)"
        let port = next.host.dropFirst(Self.bare(next.host).count).drop { "]:".contains($0) }
        next.port = UInt16(port) ?? (next.isSecure ? 443 : 80)
        guard Self.bare(next.host).lowercased() == Self.bare(place.host).lowercased(),
            "\(next.host)\(next.path)".utf8.allSatisfy({ $0 > 32 && $0 < 127 }),
            ports.contains(next.port) || !isBehindProxies
        else { return nil }
        return next
    }

    /// Without the port, and the brackets of an IPv6 address.
    private static func bare(_ host: String) -> String {
        if host.hasPrefix("[") { return String(host.dropFirst().prefix { $0 != "]" }) }
        return String(host.prefix { $0 != ":" })
    }
}

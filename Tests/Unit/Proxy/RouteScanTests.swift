// RouteScanTests: the route table finds the same route as a scan in the file's order, for random routes and requests.

import Testing

@testable import Proxy

@Suite struct RouteScanTests {
    private struct Random: RandomNumberGenerator {
        var state: UInt64

        mutating func next() -> UInt64 {
            state &+= 1
            return StableHash.mix(state)
        }

        /// The words are few, so that hosts and paths often repeat and contain each other.
        mutating func text(of words: [String], _ separator: String, count: ClosedRange<Int>) -> String {
            (0..<Int.random(in: count, using: &self)).compactMap { _ in words.randomElement(using: &self) }
                .joined(separator: separator)
        }

        mutating func route() -> RouteRule {
            let name = text(of: ["a", "b", "ab", "c"], ".", count: 1...3)
            let host: String? = next() % 12 == 0 ? nil : next() % 3 == 0 ? "*.\(name)" : name
            let path = "/" + text(of: ["x", "y", "xy"], "/", count: 1...2) + (next() % 4 == 0 ? "/" : "")
            return RouteRule(host: host, path: host != nil && next() % 3 == 0 ? nil : path, backend: 0)
        }
    }

    /// The specification.
    private func matches(_ route: RouteRule, host: String, path: String) -> Bool {
        let hasHost = route.host.map { $0.hasPrefix("*") ? host.dropFirst().hasSuffix($0.dropFirst()) : $0 == host }
        let hasPath = route.path.map { path == $0 || path.hasPrefix($0.hasSuffix("/") ? $0 : $0 + "/") }
        return hasHost != false && hasPath != false
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func theFirstMatchIsThatOfAScan(seed: UInt64) throws {
        var random = Random(state: seed << 32)
        var table = RouteTable()
        let frontends = [1, 0, 5, 30, 150].map { count in
            let (routes, first) = ((0..<count).map { _ in random.route() }, table.count)
            table.append(routes, backends: Array(routes.indices))
            return (routes, first..<table.count)
        }
        var fields = FieldTable(max: 10)
        var found = 0
        for _ in 0..<200 {
            let name = random.text(of: ["a", "b", "ab", "c", "A", ""], ".", count: 0...4)
            let path = "/" + random.text(of: ["x", "y", "xy", ""], "/", count: 0...3)
            let bytes = Array("GET \(path) HTTP/1.1\r\nHost: \(name)\r\n\r\n".utf8)
            let head = try RequestHead.parse(bytes.span, into: &fields, bodyMax: .max)
            let host = String(name.lowercased().dropLast(name.hasSuffix(".") ? 1 : 0))
            let serverName = Array(host.utf8)
            for (routes, range) in frontends {
                let wanted = routes.firstIndex { matches($0, host: host, path: path) }.map { Int32($0) }
                let got = table.backend(bytes.span, head, of: range)
                #expect(got == wanted, "\(name)\(path)")
                let byName = table.backend(forHost: serverName.span, of: range)
                let wantedByName = routes.firstIndex { matches($0, host: host, path: "/") }.map { Int32($0) }
                #expect(byName == wantedByName, "\(host)")
                if wanted != nil { found += 1 }
            }
        }
        #expect((100..<800).contains(found), "both outcomes must be common")
    }

    @Test func eachOfTheMostRoutesIsFound() {
        let routes = (0..<ProxyLimits.routesMax).map { RouteRule(host: "site\($0).example.com", backend: 0) }
        var table = RouteTable()
        table.append(routes, backends: Array(routes.indices))
        let wrong = (0...routes.count).filter { number in
            let name = Array("site\(number).example.com".utf8)
            return table.backend(forHost: name.span, of: 0..<table.count) != Int32(number)
        }
        #expect(wrong == [routes.count])
    }
}

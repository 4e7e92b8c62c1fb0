// LimitsTests: cluster/docs/limits.md states the limits of the code, and a file beyond one gets that one error.

import Gossip
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeFence
@testable import NodeImport
@testable import NodeRollout
@testable import NodeSites
@testable import NodeStatus
@testable import NodeSupport
@testable import Proxy

@Suite struct LimitsTests {
    private typealias Bound = ConfigurationReader.Bound

    private static let counts: [String: Int] = [
        "nodes": Limits.membersMax, "VIPs": Bound.vips, "routes of a VIP": Bound.vipRoutes,
        "frontends": Bound.frontends, "backends": Bound.backends, "servers": Limits.serversMax,
        "routes of a frontend": Bound.routes, "rules of a frontend or backend": RequestRule.countMax,
        "rules of all backends": RequestRule.backendsCountMax, "networks in a list": Bound.networks,
        "address lists (`fromFile`, `notFromFile`)": ConfigurationReader.addressFilesMax,
        "ordered certificates": Limits.certificatesMax,
        "names in an ordered certificate": ConfigurationReader.certificateNamesMax,
        "workers": Bound.workers, "leadership checks": Configuration.LeadershipCheck.countMax,
        "characters in the name of a node, frontend, backend or server": Limits.nameBytesMax,
        "values in the file": JSON5.Limit.values,
        "servers from one `discover` name": Configuration.locatedMax, "autoscaled backends": Limits.scalingsMax,
        "servers of an autoscaled backend": Limits.scaledServersMax, "revisions in the history": RevisionLog.countMax,
        "files of a [release](sites.md)": ReleaseIndex.Limit.files,
        "files sent with `--with-files`": CarriedFiles.countMax,
        "streams of an HTTP/2 connection": HTTP2Limits.streamsMax,
        "flows that [the kernel forwards](kernel.md) and the nodes copy": Limits.flowsMax,
    ]
    private static let sizes: [String: Int] = [
        "size of the file": JSON5.Limit.bytes, "VIPs and their routes, as JSON": Limits.documentBytesMax,
        "text in the rules of a frontend or backend": RequestRule.textsBytesMax,
        "one text in a rule, except header values and regular expressions": RequestRule.textBytesMax,
        "a path in a route or rule": Configuration.Route.pathBytesMax,
        "a file that `triad import` reads, including maps and lists": HAProxyLines.Limit.bytes,
        "the text that variables expand to in an imported file": HAProxyLines.Limit.expandedBytes,
        "a regular expression": RegularExpression.bytesMax,
        "size of the files sent with `--with-files`": History.bytesMax,
        "size of a release": ReleaseIndex.Limit.bytes,
        "one shared certificate, with chain and key": Limits.documentBytesMax,
        "all shared certificates": TableCapacity.large.documentBytes,
    ]

    @Test func theManualStatesEachLimit() throws {
        var stated: [String: String] = [:]
        for line in try Project.text("cluster/docs/limits.md").split(separator: "\n") where line.hasPrefix("| ") {
            let cells = line.split(separator: "|").map { String(String($0).trimmed) }
            if cells[1].first?.isNumber == true { stated[cells[0]] = cells[1].filter { !", ".contains($0) } }
        }
        let actual = Self.counts.mapValues { "\($0)" }.merging(Self.sizes.mapValues { Quantity.text(bytes: $0) }) { $1 }
        for name in Set(stated.keys).union(actual.keys) { #expect(stated[name] == actual[name], "\(name)") }
    }

    @Test func allPartsHaveRoomForWhatAFileMayHave() {
        #expect(FenceLimits.vipsMax == Bound.vips && FenceLimits.routesMax == Bound.vipRoutes)
        #expect(ProxyLimits.serversMax >= 2 * Limits.serversMax && ProxyLimits.backendsMax >= 2 * Bound.backends)
        #expect(ProxyLimits.backendsMax <= Int16.max, "the traffic sample stores a slot in 16 bits")
    }

    /// The elements are invalid, so any error about them would show that they were read.
    @Test(arguments: [
        ("backends", "backends", 4_096), ("servers", "backends", 16_384), ("routes", "frontends[0].routes", 16_384),
        ("rules", "frontends[0].rules", 4_096), ("frontends", "frontends", 256),
    ]) func oneTooManyIsTheOnlyError(key: String, path: String, most: Int) {
        let elements = String(repeating: "0, ", count: most)
        let example =
            path.hasSuffix("].\(key)")
            ? Example.least.with(frontend: "\(key): [\(elements) 0]")
            : Example.least.with("\(key): [", "\(key): [\(elements)")
        let mistakes = example.read().mistakes
        #expect(mistakes.count == 1 && mistakes[0].hasPrefix("\(path): \(most + 1) \(key); at most \(most): "))
    }

    @Test func aVIPListMustFitTheLog() {
        let routes = (1...Bound.vipRoutes).map { "{ to: \"10.1.\($0).0/24\", via: \"10.0.0.1\" }" }.joined(
            separator: ", ")
        let vips = (1...Bound.vips).map {
            "{ address: \"10.0.0.\(100 + $0)/24\", interface: \"eth0\", routes: [\(routes)] }"
        }
        let mistakes = Example.least.with(top: "vip: [\(vips.joined(separator: ", "))]").read().mistakes
        #expect(mistakes.contains { $0.hasPrefix("vip: the VIPs and their routes take more than 32KiB") })
    }

    /// The reader finds covering routes by an index. Each pair must get the answer of the direct comparison.
    @Test func unreachableRoutesAreFound() {
        let hosts: [String?] = [nil, "a.b.c", "b.c", "*.b.c", "*.c", "*.a.b.c"]
        let routes = hosts.flatMap { host in
            [nil, "/", "/x", "/x/", "/x/y", "/xy"].map { Configuration.Route(host: host, path: $0, backend: 0) }
        }.dropFirst()
        func text(_ route: Configuration.Route) -> String {
            let keys = [route.host.map { "host: \"\($0)\"" }, route.path.map { "path: \"\($0)\"" }, "backend: \"api\""]
            return "{ \(keys.compactMap(\.self).joined(separator: ", ")) }"
        }
        for first in routes {
            for second in routes {
                let mistakes = Example.least.with(frontend: "routes: [\(text(first)), \(text(second))]").read().mistakes
                #expect(mistakes.isEmpty != first.covers(second), "\(text(first)), \(text(second))")
            }
        }
    }
}

// swift-tools-version: 6.2
import Foundation
import PackageDescription

// TRIAD_BUILD=quick makes the release build of compose.yaml, which optimizes only the request path and the core.
let isQuickBuild = Context.environment["TRIAD_BUILD"] == "quick"

let strict: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    // Backtraces need only line numbers. It is a flag of the frontend, because SwiftPM passes its own -g last.
    .unsafeFlags(["-Xfrontend", isQuickBuild ? "-gnone" : "-gline-tables-only"], .when(configuration: .release)),
    // The verifier checks the compiler's own output and changes no code. It takes up to 4% of the build time.
    .unsafeFlags(["-Xfrontend", "-disable-llvm-verify"], .when(configuration: .debug)),
    // Deliberate faults, by which the simulator shows that it would find them. Never in a release build.
    .define("TRIAD_BREAKAGES", .when(configuration: .debug)),
]

// The simulator is a tool: its debug build checks exclusive access in the tests, its release build is for many seeds.
let fast = SwiftSetting.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))

// Simulated lives and the hash of every datagram are most of what `swift test` computes: optimized, a tenth of the time. What
// traps in a debug build (overflow, exclusive access, preconditions) traps here, too.
let optimized = SwiftSetting.unsafeFlags(["-O"], .when(configuration: .debug))

// The control plane is optimized for size: smaller code compiles faster, and a node keeps fewer pages of it in memory.
let compact = SwiftSetting.unsafeFlags(["-Osize"], .when(configuration: .release))

// `triad import` and `triad demo` never run in a node. Without optimization they compile in a fifth of the time.
let tool = SwiftSetting.unsafeFlags(["-Onone", "-assert-config", "Release"], .when(configuration: .release))

// The simulated clusters spend most of their time in the control loop. Its debug build keeps every check.
let simulated = SwiftSetting.unsafeFlags(["-Osize", "-assert-config", "Debug"], .when(configuration: .debug))

let controlPlane = isQuickBuild ? [tool, .define("TRIAD_QUICK_BUILD")] : [compact]

/// The Markdown files in a folder, and the status page's script and style. SwiftPM warns of files that it doesn't know,
/// and takes no patterns.
func pages(in folder: String) -> [String] {
    let files = try? FileManager.default.subpathsOfDirectory(atPath: "\(Context.packageDirectory)/\(folder)")
    return (files ?? []).filter { [".md", ".js", ".css"].contains(where: $0.hasSuffix) }.sorted()
}

/// The module in a folder of Sources/Node. It may import the modules that it names, and those that they import.
func node(
    _ folder: String, on modules: [Target.Dependency], level: [SwiftSetting] = controlPlane,
    plugins: [Target.PluginUsage] = []
) -> Target {
    let path = "Sources/Node/\(folder)"
    return .target(
        name: "Node\(folder)", dependencies: modules, path: path, exclude: pages(in: path),
        swiftSettings: strict + level, plugins: plugins)
}

// A release build starts a module when all that it imports is compiled, so every new dependency can lengthen the build.
let nodeModules = [
    node("Support", on: ["Gossip", "ProxySystem"]),
    node("Netlink", on: ["NodeSupport"]),
    node("Fence", on: ["NodeNetlink"]),
    node("Storage", on: ["NodeSupport"]),
    node("HTTPClient", on: ["NodeSupport", "Proxy"]),
    node("Sites", on: ["NodeSupport", "Proxy"]),
    node("Configuration", on: ["NodeSupport", "Proxy"]),
    node("Certificates", on: ["NodeConfiguration", "NodeHTTPClient"]),
    node("Scout", on: ["NodeCertificates", "NodeStorage"]),
    node("Forwarding", on: ["NodeConfiguration", "NodeFence"]),
    node("Firewall", on: ["NodeForwarding"]),
    node("AdminAPI", on: ["NodeCertificates"]),
    node("Rollout", on: ["NodeAdminAPI", "NodeFence", "NodeScout", "NodeSites"]),
    node("Status", on: ["NodeCertificates"]),
    node("Platform", on: ["NodeStatus"]),
    node("Alerts", on: ["NodeStatus"]),
    node("AdminServer", on: ["NodeAdminAPI", "NodeStatus"], plugins: ["PageFiles"]),
    node("Containers", on: ["NodeAdminAPI", "NodeStatus"]),
    node(
        "Daemon",
        on: [
            "NodeAdminServer", "NodeAlerts", "NodeContainers", "NodeFirewall", "NodePlatform", "NodeRollout",
            "NodeSites",
        ],
        level: controlPlane + [simulated]),
    node("Commands", on: ["NodeAlerts", "NodeFirewall", "NodePlatform", "NodeRollout", "NodeSites"]),
    node("DockerAgent", on: ["NodeCommands", "NodeContainers"]),
    node("Import", on: ["NodeConfiguration"], level: [tool]),
    node("Demo", on: ["NodeStatus"], level: [tool]),
]

/// The unit tests of one module, which is the first that they name.
func tests(_ name: String, on modules: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: "\(name)Tests", dependencies: modules, path: "Tests/Unit/\(name)", exclude: exclude, swiftSettings: strict
    )
}

/// Code that several test targets share. It is a test target itself, so that a plain `swift build` leaves it out.
func testSupport(_ folder: String, on modules: [Target.Dependency]) -> Target {
    .testTarget(
        name: "\(folder)TestSupport", dependencies: modules, path: "Tests/Unit/TestSupport/\(folder)",
        swiftSettings: strict)
}

let unitTests = [
    testSupport("Common", on: ["NodeSupport"]),
    testSupport("Fence", on: ["NodeFence", "CommonTestSupport"]),
    testSupport("Configuration", on: ["NodeConfiguration", "CommonTestSupport"]),
    testSupport("Status", on: ["NodeAdminServer", "ConfigurationTestSupport"]),
    tests("Tidy", on: []),
    tests("Gossip", on: ["Gossip", "Simulation"], exclude: ["Transcripts"]),
    tests("Proxy", on: ["Proxy", "NodeConfiguration", "CommonTestSupport"], exclude: ["Fixtures"]),
    tests("ProxySystem", on: ["ProxySystem", "CommonTestSupport"]),
    tests("Support", on: ["NodeSupport", "ConfigurationTestSupport"]),
    tests("Netlink", on: ["NodeNetlink", "CommonTestSupport"]),
    tests("Fence", on: ["NodeFence", "NodeDemo", "FenceTestSupport"]),
    tests("Storage", on: ["NodeStorage", "CommonTestSupport"]),
    tests("HTTPClient", on: ["NodeHTTPClient"]),
    tests("Sites", on: ["NodeSites", "CommonTestSupport"], exclude: ["Fixtures"]),
    tests("Configuration", on: ["NodeConfiguration", "ConfigurationTestSupport"], exclude: ["Fixtures"]),
    tests("Certificates", on: ["NodeCertificates", "ConfigurationTestSupport"]),
    tests("Scout", on: ["NodeScout", "NodeDemo", "ConfigurationTestSupport"]),
    tests("Forwarding", on: ["NodeForwarding", "NodeFirewall", "NodeStatus", "ConfigurationTestSupport"]),
    tests("Firewall", on: ["NodeFirewall", "ConfigurationTestSupport"], exclude: ["Fixtures"]),
    tests("AdminAPI", on: ["NodeAdminAPI", "ConfigurationTestSupport"]),
    tests("Rollout", on: ["NodeRollout", "StatusTestSupport"]),
    tests("Status", on: ["NodeStatus", "ConfigurationTestSupport"]),
    tests("Platform", on: ["NodePlatform"]),
    tests("Alerts", on: ["NodeAlerts", "ConfigurationTestSupport"]),
    tests("AdminServer", on: ["NodeAdminServer", "NodeCommands", "StatusTestSupport"]),
    tests(
        "Daemon", on: ["NodeDaemon", "NodeDemo", "FenceTestSupport", "StatusTestSupport"],
        exclude: ["Fixtures", "Simulation/DESIGN.md"]),
    tests("Commands", on: ["NodeCommands", "StatusTestSupport"]),
    tests("Containers", on: ["NodeContainers", "ConfigurationTestSupport"]),
    tests("DockerAgent", on: ["NodeDockerAgent"]),
    tests("Import", on: ["NodeImport", "ConfigurationTestSupport"]),
    tests("Demo", on: ["NodeDemo", "Triad", "CommonTestSupport"]),
    tests("Triad", on: ["Triad", "StatusTestSupport"]),
]

let package = Package(
    name: "triad",
    products: [
        .executable(name: "triad", targets: ["Triad"]),
        .executable(name: "simulator", targets: ["Simulator"]),
    ],
    targets: [
        .target(name: "CLinux", cSettings: [.unsafeFlags(["-Wall", "-Wextra", "-Werror"])]),
        .target(name: "COpenSSL", cSettings: [.unsafeFlags(["-Wall", "-Wextra", "-Werror"])]),
        .target(name: "Gossip", exclude: pages(in: "Sources/Gossip"), swiftSettings: strict + [optimized]),
        .target(name: "ProxySystem", dependencies: ["CLinux"], path: "Sources/Proxy/System", swiftSettings: strict),
        .target(
            name: "Proxy", dependencies: ["COpenSSL", "ProxySystem"], exclude: ["System"] + pages(in: "Sources/Proxy"),
            swiftSettings: strict),
        .plugin(name: "Commits", capability: .buildTool(), path: "Sources/Commits"),
        .plugin(name: "PageFiles", capability: .buildTool(), path: "Sources/PageFiles", exclude: ["embed"]),
        .executableTarget(
            name: "Triad", dependencies: ["NodeCommands", "NodeDaemon", "NodeDemo", "NodeDockerAgent", "NodeImport"],
            swiftSettings: strict + controlPlane, plugins: ["Commits"]),
        .target(
            name: "Simulation", dependencies: ["Gossip"], path: "Tests/Simulation", exclude: ["DESIGN.md"],
            swiftSettings: strict + [fast, optimized]),
        .executableTarget(
            name: "Simulator", dependencies: ["Simulation"], path: "Tests/Simulator", swiftSettings: strict),
        .testTarget(
            name: "FuzzTests", dependencies: ["NodeCommands", "NodeDaemon", "NodeDockerAgent", "NodeImport"],
            path: "Tests/Fuzz",
            exclude: ["Driver", "corpus", "dictionaries", "run"], swiftSettings: strict),
    ] + nodeModules + unitTests,
    swiftLanguageModes: [.v6]
)

// The image is built without the tests, so that a change to them doesn't make Docker compile again.
if !FileManager.default.fileExists(atPath: "\(Context.packageDirectory)/Tests") {
    package.targets.removeAll { $0.path?.hasPrefix("Tests/") == true }
    package.products.removeAll { $0.name == "simulator" }
}

// SwiftPM recompiles a module only when the interface of a direct dependency changes. A module that uses a type of an
// indirect one would keep that type's old layout, and corrupt its memory. So every dependency is made direct.
func allDependencies(of target: Target, among targets: [Target]) -> Set<String> {
    var names: Set<String> = []
    for case .byNameItem(let name, _) in target.dependencies where names.insert(name).inserted {
        guard let dependency = targets.first(where: { $0.name == name }) else { continue }
        names.formUnion(allDependencies(of: dependency, among: targets))
    }
    return names
}

let dependencies = package.targets.map { allDependencies(of: $0, among: package.targets) }
for (target, names) in zip(package.targets, dependencies) {
    target.dependencies = names.sorted().map { .byName(name: $0) }
}

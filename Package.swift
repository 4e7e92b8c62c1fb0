// swift-tools-version: 6.2
import PackageDescription

let strict: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    // Deliberate faults, by which the simulator shows that it would find them. Never in a release build.
    .define("TRIAD_BREAKAGES", .when(configuration: .debug)),
]

// The simulator is a tool: its debug build checks exclusive access in the tests, its release build is for many seeds.
let fast = SwiftSetting.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))

// Simulated lives and the hash of every datagram are most of what `swift test` computes: optimized, a tenth of the time. What
// traps in a debug build (overflow, exclusive access, preconditions) traps here, too.
let quick = SwiftSetting.unsafeFlags(["-O"], .when(configuration: .debug))

// The control plane is optimized for size: smaller code compiles faster, and a node keeps fewer pages of it in memory.
let compact = SwiftSetting.unsafeFlags(["-Osize"], .when(configuration: .release))

// `triad import` and `triad demo` never run in a node. Without optimization they compile in a fifth of the time.
let tool = SwiftSetting.unsafeFlags(["-Onone", "-assert-config", "Release"], .when(configuration: .release))

/// A part of Node: a folder there, and a module of its own, so that all parts are compiled side by side and each uses only those that
/// it names.
func part(
    _ name: String, on others: [String] = [], exclude pages: [String] = ["DESIGN.md"], level: SwiftSetting = compact
) -> Target {
    .target(
        name: "Node\(name)",
        dependencies: ["CLinux", "Gossip", "Proxy"] + others.map { .init(stringLiteral: "Node\($0)") },
        path: "Sources/Node/\(name)", exclude: pages, swiftSettings: strict + [level])
}

let parts = [
    part("Base"),
    part("Configuration", on: ["Base"]),
    part("Import", on: ["Base", "Configuration"], level: tool),
    part("Fence", on: ["Base", "Configuration"], exclude: ["DESIGN.md", "GATE.md"]),
    part("Kernel", on: ["Base", "Configuration", "Fence"]),
    part("Certificates", on: ["Base", "Configuration"]),
    part(
        "Report", on: ["Base", "Configuration", "Certificates"],
        exclude: ["Metrics/DESIGN.md", "Problems/DESIGN.md", "Status/DESIGN.md"]),
    part("Lab", on: ["Base", "Configuration", "Report"], level: tool),
]

let partNames = parts.map { Target.Dependency(stringLiteral: $0.name) }

// SwiftPM warns of files in a target's folder that it doesn't know, and takes no patterns.
let nodePages =
    ["DESIGN.md"]
    + [
        "Changes", "Faults", "Joining", "Names", "Platforms", "Probes", "Runtime", "Scaling", "Scout", "Storage",
        "Canary", "Flows",
        "Plan",
    ].map {
        "\($0)/DESIGN.md"
    }

let package = Package(
    name: "triad",
    products: [
        .executable(name: "triad", targets: ["Triad"]),
        .executable(name: "simulator", targets: ["Simulator"]),
    ],
    targets: [
        .target(name: "CLinux", cSettings: [.unsafeFlags(["-Wall", "-Wextra", "-Werror"])]),
        .target(name: "COpenSSL", cSettings: [.unsafeFlags(["-Wall", "-Wextra", "-Werror"])]),
        .target(name: "Gossip", exclude: ["DESIGN.md"], swiftSettings: strict + [quick]),
        .target(
            name: "Proxy", dependencies: ["CLinux", "COpenSSL"],
            exclude: [
                "DESIGN.md", "Balancing/DESIGN.md", "Checks/DESIGN.md", "Compression/DESIGN.md", "HTTP2/DESIGN.md",
                "Protection/DESIGN.md",
                "TLS/DESIGN.md",
            ],
            swiftSettings: strict),
        .target(
            name: "Node",
            dependencies: [
                "CLinux", "Gossip", "Proxy", "NodeBase", "NodeCertificates", "NodeConfiguration", "NodeFence",
                "NodeKernel", "NodeReport",
            ],
            exclude: nodePages + ["CommandLine"] + parts.map { String($0.name.dropFirst("Node".count)) },
            swiftSettings: strict + [compact]),
        .target(
            name: "NodeCommandLine", dependencies: ["Node"] + partNames, path: "Sources/Node/CommandLine",
            exclude: ["DESIGN.md"], swiftSettings: strict + [compact]),
        .plugin(name: "Commits", capability: .buildTool(), path: "Sources/Commits"),
        .executableTarget(
            name: "Triad", dependencies: ["NodeCommandLine"], swiftSettings: strict, plugins: ["Commits"]),
        .target(
            name: "Simulation", dependencies: ["Gossip"], path: "Tests/Simulation", exclude: ["DESIGN.md"],
            swiftSettings: strict + [fast, quick]),
        .executableTarget(
            name: "Simulator", dependencies: ["Simulation"], path: "Tests/Simulator", swiftSettings: strict),
        .testTarget(
            name: "GossipTests", dependencies: ["Gossip", "Simulation"], exclude: ["Transcripts"],
            swiftSettings: strict),
        .testTarget(
            name: "ProxyTests", dependencies: ["COpenSSL", "Proxy"], exclude: ["Fixtures"], swiftSettings: strict),
        .testTarget(
            name: "NodeTests", dependencies: ["Node", "NodeCommandLine"] + partNames, exclude: ["Fixtures"],
            swiftSettings: strict),
        .testTarget(name: "LabTests", dependencies: ["NodeLab", "Triad"], swiftSettings: strict),
        .testTarget(
            name: "FuzzTests", dependencies: ["Gossip", "Proxy", "Node"] + partNames, path: "Tests/Fuzz",
            exclude: ["Driver", "corpus", "dictionaries", "run"], swiftSettings: strict),
        .testTarget(name: "TidyTests", swiftSettings: strict),
    ] + parts,
    swiftLanguageModes: [.v6]
)

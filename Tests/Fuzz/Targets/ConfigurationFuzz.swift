// ConfigurationFuzz: configuration files. Errors must have positions inside the file. An accepted configuration must be
// usable on every node, and adding a comment must not change it.

import Gossip
import Proxy

@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeSupport

/// An empty file system, so that inputs can't read this machine's files.
struct NoFiles: FileLayer {
    private static let missing = FileFault(code: 2)

    func open(_ path: String, _ mode: Disk.Mode) throws(FileFault) -> Int32 { throw Self.missing }
    func close(_ descriptor: Int32) {}
    func read(_ descriptor: Int32, _ count: Int) throws(FileFault) -> [UInt8] { throw Self.missing }
    func write(_ descriptor: Int32, _ bytes: ArraySlice<UInt8>, at offset: Int) throws(FileFault) -> Int {
        throw Self.missing
    }
    func truncate(_ descriptor: Int32, _ length: Int) throws(FileFault) { throw Self.missing }
    func length(_ descriptor: Int32) throws(FileFault) -> Int { throw Self.missing }
    func reserve(_ descriptor: Int32, _ bytes: Int) throws(FileFault) { throw Self.missing }
    func sync(_ descriptor: Int32) throws(FileFault) { throw Self.missing }
    func syncDirectory(_ path: String) throws(FileFault) { throw Self.missing }
    func rename(_ from: String, to: String) throws(FileFault) { throw Self.missing }
    func exchange(_ from: String, with to: String) throws(FileFault) { throw Self.missing }
    func remove(_ path: String) throws(FileFault) { throw Self.missing }
    func makeDirectory(_ path: String) throws(FileFault) { throw Self.missing }
    func lock(_ descriptor: Int32) throws(FileFault) { throw Self.missing }
    func unlock(_ descriptor: Int32) {}
}

enum ConfigurationFuzz {
    static func run(_ input: [UInt8]) throws {
        let parsed = JSON5.parse(input)
        try require(parsed.value != nil || !parsed.problems.isEmpty, "no value and no problem")
        switch read(input) {
        case .failure(let problems):
            try require(!problems.all.isEmpty, "refused without a reason")
            let lines = input.count + 1
            for problem in problems.all {
                try require(!problem.text.isEmpty, "an error message is empty")
                let isInside = problem.position.map { 1...lines ~= $0.line && 1...lines ~= $0.column } ?? true
                try require(isInside, "a problem outside of the text: \(problem)")
                let isPlain = problem.description.utf8.allSatisfy { $0 >= 32 && $0 != 127 }
                try require(isPlain, "a message with control characters: \(problem)")
            }
        case .success(let configuration):
            try runs(configuration)
            // JSON5 ignores whitespace and comments around the value.
            let text = Array(try SavedText.decode(input).utf8)
            guard case .success(var again) = read(Array("/**/".utf8) + text + Array("\n// x\n".utf8)) else {
                throw FuzzFinding(description: "adding a comment makes the file invalid")
            }
            // The comment shifts the warnings' columns.
            try require(
                again.warnings.count == configuration.warnings.count, "adding a comment changes the warnings")
            again.warnings = configuration.warnings
            try require(again == configuration, "adding a comment changes the configuration")
        }
    }

    private static func read(_ input: [UInt8]) -> Result<Configuration, ConfigurationProblems> {
        let secrets = ["TRIAD_GOSSIP_KEY": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", "TRIAD_TOKEN": "0123456789"]
        var reader = ConfigurationReader(file: "/triad.json5", disk: Disk(layer: NoFiles())) { secrets[$0] }
        return reader.read(input)
    }

    /// Builds what a node derives from its file at startup.
    private static func runs(_ configuration: Configuration) throws {
        try require(configuration.digest.count == 16, "the digest \(configuration.digest)")
        try require(
            configuration.sectionsDiffering(from: configuration.sectionDigests).isEmpty,
            "the section digests don't match")
        var again = configuration
        again.setDigests()
        try require(again == configuration, "recomputing changes the digests")
        try require(configuration.gossipAddresses.count == configuration.nodes.count, "a node without an address")
        try require(configuration.fenceAddresses.count == configuration.vips.count, "a VIP has no valid address")
        let vips = VIPList(configuration.vips)
        try require(VIPList(bytes: vips.bytes) == vips, "a round trip changes the VIPs")
        try require(vips.isNamed(by: configuration.sectionDigests), "the digests don't match the VIPs")
        let settings = configuration.proxySettings(workers: configuration.workers ?? 1)
        try require(settings.frontends.count == configuration.frontends.count, "a frontend without an address")
        let servers = ServerList(configuration: configuration, table: BackendTable())
        // Host names are resolved later.
        let named = configuration.backends.flatMap(\.servers).count { $0.hostName != nil }
        try require(
            servers.probeTargets(configuration: configuration).count == configuration.serverIDs.count - named,
            "not every server is checked")
        _ = servers.table(version: 1) { _ in .up }
        for place in configuration.nodes.indices {
            let me = MemberID(place)
            let status = configuration.nodes[place].statusAddresses(host: configuration.status.address)
            try require(!status.isEmpty, "a node without a status port")
            let member = Member(
                configuration.clusterConfiguration(me: me), recovered: RecoveredState(), boot: 1, seed: 1,
                now: Instant(nanoseconds: 0))
            try require(member.deadline != nil, "the member has no timer scheduled")
        }
    }
}

// FuzzTarget: the list of fuzz targets and their shared assertions. Targets carry no state between inputs, so an input
// alone reproduces a finding, in the fuzzer or in a test.

/// A property that an input broke.
struct FuzzFinding: Error, CustomStringConvertible {
    let description: String
    /// A timing failure, which counts only if it recurs on every retry.
    var isOfTime = false
}

enum FuzzTarget: String, CaseIterable {
    case request, response, chunked, encodings, ranges, configuration, gossip, proxy, hello, hpack, frames
    case checks, answers, authority, names, metrics, documents, imports
    case status, rules, rewrites, worker, calls, entries, storage, files, samples
    case lists, containers, traefik, hour, journal, releases

    /// Longer inputs are truncated.
    static let inputBytesMax = 4096

    /// - Throws: the property that doesn't hold for these bytes.
    func run(_ input: [UInt8]) throws {
        for _ in 0..<3 {
            do { return try runOnce(input) } catch let finding as FuzzFinding where finding.isOfTime {}
        }
        try runOnce(input)
    }

    private func runOnce(_ input: [UInt8]) throws {
        let input = Array(input.prefix(Self.inputBytesMax))
        switch self {
        case .request: try RequestFuzz.run(input)
        case .response: try ResponseFuzz.run(input)
        case .chunked: try ChunkedFuzz.run(input)
        case .encodings: try EncodingFuzz.run(input)
        case .ranges: try RangeFuzz.run(input)
        case .configuration: try ConfigurationFuzz.run(input)
        case .gossip: try GossipFuzz.run(input)
        case .proxy: try ProxyHeaderFuzz.run(input)
        case .lists: try AddressListFuzz.run(input)
        case .traefik: try TraefikFuzz.run(input)
        case .containers: try ContainerFuzz.run(input)
        case .hello: try HelloFuzz.run(input)
        case .hpack: try HPACKFuzz.run(input)
        case .frames: try FramesFuzz.run(input)
        case .checks: try CheckFuzz.run(input)
        case .answers: try AnswerFuzz.run(input)
        case .authority: try AuthorityFuzz.run(input)
        case .names: try NameFuzz.run(input)
        case .metrics: try MetricFuzz.run(input)
        case .documents: try DocumentFuzz.run(input)
        case .imports: try ImportFuzz.run(input)
        case .status: try StatusFuzz.run(input)
        case .rules: try RuleFuzz.run(input)
        case .rewrites: try RewriteFuzz.run(input)
        case .worker: try WorkerFuzz.run(input)
        case .calls: try CallFuzz.run(input)
        case .entries: try EntryFuzz.run(input)
        case .storage: try StorageFuzz.run(input)
        case .files: try FileFuzz.run(input)
        case .hour: try HourFuzz.run(input)
        case .journal: try JournalFuzz.run(input)
        case .releases: try ReleaseFuzz.run(input)
        case .samples: try SampleFuzz.run(input)
        }
    }
}

/// - Parameter text: the failure message.
func require(_ holds: Bool, _ text: @autoclosure () -> String) throws {
    if !holds { throw FuzzFinding(description: text()) }
}

/// Splits an input at pseudorandom positions, seeded by the input itself.
struct Division {
    private var state: UInt64

    init(_ input: [UInt8]) { state = input.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 } }

    /// A length in 1...limit, often small.
    mutating func next(_ limit: Int) -> Int {
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        let most = state >> 60 < 8 ? min(3, limit) : limit
        return Int(state >> 33) % max(1, most) + 1
    }
}

// PeerResponse: a node's response to a `PeerRequest`, and its wire format. The request determines the format. Pure.

import Gossip
import NodeSupport
import Proxy

package enum PeerResponse: Sendable, Equatable {
    /// Empty if the node doesn't have it. Also acknowledges `attempt` and `restart`.
    case content([UInt8])
    case examination(Examination)
    case progress(Progress)
    case sample(TrafficSample)
    /// A version or a digest.
    case text(String)
    case standing(Standing)
    case offer(CanaryOffer)
    case canary(CanaryReport)
    case found(SearchResult)
    case files(UsedFiles)

    package struct Standing: Sendable, Equatable {
        /// Why the node can't serve clients; empty: it can.
        var problem = ""
        var version = ""
        /// The node has applied the agreed state up to here.
        var index: UInt64 = 0

        package init(problem: String = "", version: String = "", index: UInt64 = 0) {
            (self.problem, self.version, self.index) = (problem, version, index)
        }
    }

    private static let textBytesMax = 4_096

    /// The wire format of a response or of a refusal.
    static func encode(_ result: Result<PeerResponse, PeerRequestError>, to request: PeerRequest) -> [UInt8] {
        var writer = ByteWriter()
        guard case .success(let response) = result else {
            if case .failure(let problem) = result {
                writer.string(String(problem.description.cut(toBytes: textBytesMax)))
            }
            return writer.bytes
        }
        if request.canBeRefused { writer.string("") }
        switch response {
        case .content(let bytes): return request.canBeRefused ? writer.bytes : bytes
        case .examination(let examination): return examination.bytes
        case .progress(let progress): return progress.bytes
        case .sample(let sample): return sample.bytes
        case .text(let text): writer.string(text)
        case .standing(let standing):
            writer.string(String(standing.problem.cut(toBytes: textBytesMax)))
            writer.string(standing.version)
            writer.varint(standing.index)
        case .offer(let offer): offer.write(to: &writer)
        case .canary(let report): report.write(to: &writer)
        case .found(let result): result.write(to: &writer)
        case .files(let used): used.write(to: &writer)
        }
        return writer.bytes
    }

    /// - Throws: the node's refusal, or that the bytes are malformed.
    init(_ bytes: [UInt8], to request: PeerRequest) throws(PeerRequestError) {
        var reader = ByteReader(bytes)
        let refusal = request.canBeRefused ? reader.string(limit: Self.textBytesMax) : ""
        if !refusal.isEmpty { throw PeerRequestError(description: refusal) }
        let response: PeerResponse? =
            switch request {
            case .content, .hour, .journal, .site: .content(bytes)
            case .restart: .content([])
            case .examine: Examination(bytes).map(Self.examination)
            case .progress: Progress(bytes).map(Self.progress)
            case .sample: TrafficSample(bytes).map(Self.sample)
            case .binary, .fileDigest: .text(reader.string(limit: Self.textBytesMax))
            case .standing:
                .standing(
                    Standing(
                        problem: reader.string(limit: Self.textBytesMax), version: reader.string(limit: 64),
                        index: reader.varint()))
            case .canaryOffer: .offer(CanaryOffer(from: &reader))
            case .canary: .canary(CanaryReport(from: &reader))
            case .search: .found(SearchResult(from: &reader))
            case .files: .files(UsedFiles(from: &reader))
            }
        guard let response, !reader.failed else {
            throw PeerRequestError(description: "its response is malformed; run the same version of Triad on all nodes")
        }
        self = response
    }
}

extension PeerRequest {
    /// The response begins with the reason for a refusal, which is empty on success.
    fileprivate var canBeRefused: Bool {
        switch self {
        case .content, .examine, .progress, .sample, .hour, .journal, .site: false
        case .binary, .restart, .standing, .fileDigest, .canaryOffer, .canary, .search, .files: true
        }
    }
}

extension UsedFiles {
    fileprivate func write(to writer: inout ByteWriter) {
        let sorted = versions.sorted { $0.key < $1.key }
        writer.varint(revision)
        writer.strings(sorted.map(\.key))
        writer.strings(sorted.map(\.value))
    }

    fileprivate init(from reader: inout ByteReader) {
        revision = reader.count(limit: 1 << 40)
        let paths = reader.strings(countMax: CarriedFiles.sumMax)
        versions = Dictionary(zip(paths, reader.strings(countMax: paths.count))) { first, _ in first }
    }
}

/// How far a node has followed the revisions.
package struct Progress: Sendable, Equatable {
    /// The last revision that it took.
    var taken = 0
    /// The hash of the configuration that it uses.
    var running = ""
    /// Why it doesn't use the last revision; empty: nothing prevents that.
    var problem = ""
}

extension Progress {
    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.varint(taken)
        writer.string(running)
        writer.string(problem)
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        taken = reader.count(limit: 1 << 40)
        running = reader.string(limit: History.hashLength)
        problem = reader.string(limit: 1 << 20)
        if reader.failed { return nil }
    }
}

// PeerRequest: what nodes ask each other about configuration changes, canaries and restarts, and its wire format. Pure.

import Gossip
package import NodeAdminAPI
package import NodeStorage
import NodeSupport
import Proxy

package enum PeerRequest: Sendable, Equatable {
    /// A configuration or files, by their hash.
    case content(String, History.Kind)
    /// Could the node use this configuration?
    case examine(Proposal)
    /// Which revision does the node use?
    case progress
    /// Could the node restart, and which version would it run?
    case binary
    case restart
    /// Is the node ready to serve after a restart?
    case standing
    /// The node's sample of recent traffic.
    case sample
    /// The digest of the node's configuration file as it is on disk.
    case fileDigest
    /// To the VIP's owner: could a canary tell anything, and on which node?
    case canaryOffer
    case canary(CanaryRequest)
    /// The data of the status page's charts.
    case hour
    /// The node's part of `triad requests`.
    case search(RequestSearch)
    /// The records that the node has added to a journal since an earlier response.
    case journal(Journal.Kind, after: JournalCursor)
    /// Which versions of these files does the node use? The paths are relative to the configuration's directory.
    case files([String])
    /// A `SiteQuery`.
    case site([UInt8])

    /// The requests without arguments. Code 3 and the other codes that begin with 5 are retired: never reuse them.
    private static let codes: [(request: PeerRequest, bytes: [UInt8])] = [
        (.progress, [4]), (.binary, [5, 6]), (.restart, [5, 7]), (.standing, [5, 8]), (.sample, [6]),
        (.fileDigest, [7]),
        (.canaryOffer, [8]), (.hour, [10]),
    ]

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 512)
        switch self {
        case .content(let hash, let kind):
            writer.byte(1)
            writer.string(hash)
            writer.string(kind.rawValue)
        case .examine(let proposal):
            writer.byte(2)
            for text in [proposal.text, proposal.files ?? "", proposal.coordinator, proposal.name] {
                writer.string(text)
            }
            writer.strings(proposal.known)
            writer.flag(proposal.isAtOnce)
            writer.flag(proposal.isPrivileged)
        case .canary(let request):
            writer.byte(9)
            request.write(to: &writer)
        case .search(let search):
            writer.byte(11)
            writer.block(AdminRequest.search(search).body)
        case .journal(let kind, let cursor):
            writer.byte(12)
            writer.byte(kind.rawValue)
            writer.raw(cursor.bytes)
        case .files(let paths):
            writer.byte(13)
            writer.strings(paths)
        case .site(let query):
            writer.byte(14)
            writer.block(query)
        default: return Self.codes.first { $0.request == self }?.bytes ?? []
        }
        return writer.bytes
    }

    /// nil: this version doesn't know the request.
    init?(_ bytes: [UInt8]) {
        if let known = Self.codes.first(where: { $0.bytes == bytes }) {
            self = known.request
            return
        }
        var reader = ByteReader(bytes)
        let kind = reader.byte()
        let hash = kind >= 4 ? "" : reader.string(limit: History.hashLength)
        guard kind >= 4 || History.isHash(hash) else { return nil }
        switch kind {
        case 1:
            guard let kind = History.Kind(rawValue: reader.string(limit: 16)) else { return nil }
            self = .content(hash, kind)
        case 2:
            let files = reader.string(limit: History.hashLength)
            self = .examine(
                Proposal(
                    text: hash, files: files.isEmpty ? nil : files,
                    coordinator: reader.string(limit: Limits.nameBytesMax),
                    name: reader.string(limit: 4_096), known: reader.strings(countMax: 8),
                    isAtOnce: reader.flag(), isPrivileged: reader.flag()))
            if !files.isEmpty, !History.isHash(files) { return nil }
        case 9:
            guard let request = CanaryRequest(from: &reader) else { return nil }
            self = .canary(request)
        case 11:
            let body = reader.block(limit: bytes.count)
            guard case .search(let search) = try? AdminRequest(verb: RequestSearch.verb, body: body) else { return nil }
            self = .search(search)
        case 12:
            guard let kind = Journal.Kind(rawValue: reader.byte()) else { return nil }
            self = .journal(kind, after: JournalCursor(reader.raw(JournalCursor.length)))
        case 13:
            let paths = reader.strings(countMax: CarriedFiles.sumMax)
            guard paths.allSatisfy(CarriedFiles.isPath) else { return nil }
            self = .files(paths)
        case 14: self = .site(reader.block(limit: bytes.count))
        default: return nil
        }
        if !reader.finished { return nil }
    }
}

/// Why a request to a node failed.
package struct PeerRequestError: Error, Sendable, Equatable, CustomStringConvertible {
    package var description: String
    /// The node has restarted since its last heartbeat.
    package var isStale = false
    /// The peer's status port doesn't respond.
    var isUnreachable = false

    package init(description: String, isStale: Bool = false, isUnreachable: Bool = false) {
        (self.description, self.isStale, self.isUnreachable) = (description, isStale, isUnreachable)
    }
}

// MembersFile: the roster that this node used in its previous run (`members` in the data directory). Until the log has
// a roster, this overrides the configuration, which may have changed since. The file is then removed, because it would
// become stale: a leader of an older version deletes the roster from the log, possibly after the members have changed.

package import Gossip
package import NodeSupport

package enum MembersFile {
    private static func path(in directory: String) -> String { "\(directory)/members" }

    /// Returns nil if the file is missing or unreadable.
    package static func read(in directory: String) -> Roster? {
        let bytes = try? Disk().read(path(in: directory), limit: Limits.datagramBytesMax)
        return bytes.flatMap { Roster($0) }
    }

    package static func remove(in directory: String) { try? Disk().remove(path(in: directory)) }

    /// Blocks until the file is durable, so call it only at start.
    package static func write(_ roster: Roster, in directory: String) throws(DiskError) {
        try Disk().replace(path(in: directory), with: roster.encode())
    }
}

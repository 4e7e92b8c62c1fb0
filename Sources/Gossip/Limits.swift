// Limits: the size of everything that can grow, in one place. A datagram must hold the largest command.

public enum Limits {
    /// Nodes that vote.
    public static let membersMax = 7
    /// A cluster is a pair, or has an odd number of nodes.
    public static func isClusterSize(_ count: Int) -> Bool { count == 2 || count % 2 == 1 && count <= membersMax }
    /// Member indices: enough to replace the largest cluster's nodes all at once, plus one for a local non-member.
    public static let memberSlotsMax = 2 * membersMax + 1
    /// Bytes of a backend's, server's or node's name.
    public static let nameBytesMax = 64
    public static let addressBytesMax = 64
    /// The reason for a server's health, in UTF-8 bytes. Longer ones are truncated.
    public static let reasonBytesMax = 96
    public static let weightMax = 256
    public static let datagramBytesMax = 1200
    /// Servers of all backends together, run-time ones included.
    public static let serversMax = 16_384
    /// The servers that autoscaling may ask for in one backend. Older versions can't read a larger number.
    public static let scaledServersMax = 4096
    /// Autoscaled backends.
    public static let scalingsMax = 256
    /// Backends with a selected server: all that a configuration can have, and as many from the previous one.
    public static let selectionsMax = 8192
    /// Entries kept in the log before a snapshot replaces the applied ones.
    public static let logEntriesMax = 512
    /// Certificates in the replicated state. Each has a document, and its order has another.
    public static let certificatesMax = 4096
    public static let documentBytesMax = 32 << 10
    /// Document bytes in one log entry, leaving room for the entry's other fields.
    public static let pieceBytesMax = 880
    /// Bans, and their share of a snapshot, which long notes exhaust first.
    public static let bansMax = 50_000
    public static let bansBytesMax = 5 << 19
    /// The text of a banned network, and as many of those as fit into one log entry.
    public static let networkBytesMax = 43
    public static let bansPerChangeMax = 20
    /// The latest deploys of all backends.
    public static let deploysBytesMax = 5 << 20
    /// A snapshot's bytes; enough for a full table of `TableCapacity.large`, and all bans and deploys.
    public static let snapshotBytesMax = 48 << 20 + bansBytesMax + deploysBytesMax
    /// Client connections that a node tells its peers about.
    public static let flowsMax = 262_144
    /// Proposals of one node that wait to be committed.
    public static let proposalsMax = 256

    /// Uncommitted entries in a leader's log. Further changes wait.
    public static let uncommittedMax = 1024
    /// Offered entries that a candidate buffers: one leader's uncommitted entries, plus each later leader's first
    /// entry. A candidate that needs more stays behind until another member leads.
    public static let offeredEntriesMax = 2 * uncommittedMax

    /// Letters, digits, `-`, `_` and `.`, 1…64 bytes: safe in a URL path, a log line and a metric label.
    @_specialize(where Text == String)
    public static func isName<Text: StringProtocol>(_ text: Text) -> Bool {
        (1...nameBytesMax).contains(text.utf8.count)
            && text.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."):
                    true
                default: false
                }
            }
    }

    /// Truncates `text` to `reasonBytesMax` at a character boundary.
    public static func cut(_ text: String) -> String {
        var text = text
        while text.utf8.count > reasonBytesMax { text.removeLast() }
        return text
    }
}

// StorageFuzz: bytes as a log file, and as what stands in its records behind right checksums, where no checksum keeps
// nonsense away. What is taken for a log can be written anew and says the same then, and a node can start with it.

import Gossip

@testable import NodeStorage

enum StorageFuzz {
    static func run(_ input: [UInt8]) throws {
        try holds(input)
        let (file, last) = records(input)
        try holds(file)
        // A crash cuts the last write short: what was there before it stays.
        guard last > StorageFormat.preamble.count, let whole = try? StorageFormat.recover(Array(file[..<last])) else {
            return
        }
        var division = Division(input)
        let cut = last + division.next(file.count - last) - 1
        let recovery = try StorageFormat.recover(Array(file[..<cut]))
        try require(recovery.image == whole.image && recovery.end == last, "cut at \(cut), it is another log")
    }

    /// A log file with the input's records, each behind two bytes with its length, and where the last one begins.
    private static func records(_ input: [UInt8]) -> (file: [UInt8], last: Int) {
        var (file, last, sequence) = (StorageFormat.preamble, 0, UInt64(0))
        var rest = input[...]
        while rest.count > 2 {
            let length = Int(rest.removeFirst()) << 8 | Int(rest.removeFirst())
            last = file.count
            file += StorageFormat.frame(Array(rest.prefix(length)), sequence: sequence, at: last)
            rest = rest.dropFirst(length)
            sequence += 1
        }
        return (file, last)
    }

    private static func holds(_ file: [UInt8]) throws {
        let recovery: StorageFormat.Recovery
        do {
            recovery = try StorageFormat.recover(file)
        } catch {
            return try require(error.offset <= file.count, "damage at \(error.offset) of \(file.count) bytes")
        }
        var image = recovery.image
        try require(recovery.end + recovery.tornBytes == file.count, "bytes that are neither good nor torn")
        let again = try StorageFormat.recover(StorageFormat.file(image))
        try require(again.image == image, "written anew, it says something else")
        if let snapshot = image.state.snapshot, !BackendTable.isReadable(snapshot.bytes) { return }
        try starts(&image)
    }

    /// As a node does with what its disk holds.
    private static func starts(_ image: inout StorageImage) throws {
        image.boot += 1
        let configuration = ClusterConfiguration(
            members: ["a", "b", "c"], me: MemberID(0), timing: .standard, fencing: .wait, hasVIP: true, digest: 1,
            servers: [ServerID(backend: "a", server: "b")])
        var member = Member(
            configuration, recovered: image.state, boot: image.boot, seed: 9, now: Instant(nanoseconds: 0))
        for _ in 0..<20 {
            guard let deadline = member.deadline else {
                throw FuzzFinding(description: "a member that never does anything")
            }
            member.step(.tick, now: deadline)
            while let effect = member.nextEffect() {
                guard case .persist(let operations, let ticket) = effect else { continue }
                for operation in operations { try image.apply(operation) }
                member.step(.persisted(ticket: ticket), now: deadline)
            }
        }
    }
}

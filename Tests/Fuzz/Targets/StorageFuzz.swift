// StorageFuzz: Raft log files, both raw and as arbitrary records with valid checksums. A recovered log must survive a
// round trip, and a node must be able to start from it.

import Gossip

@testable import NodeStorage

enum StorageFuzz {
    static func run(_ input: [UInt8]) throws {
        try holds(input)
        let (file, last) = records(input)
        try holds(file)
        // Earlier records must survive a torn last write.
        guard last > StorageFormat.preamble.count, let whole = try? StorageFormat.recover(Array(file[..<last])) else {
            return
        }
        var division = Division(input)
        let cut = last + division.next(file.count - last) - 1
        let recovery = try StorageFormat.recover(Array(file[..<cut]))
        try require(recovery.image == whole.image && recovery.end == last, "truncation at \(cut) changes the log")
    }

    /// Builds a log from records with two-byte length prefixes. `last` is the last record's offset.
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
        try require(again.image == image, "a round trip changes the log")
        if let snapshot = image.state.snapshot, !BackendTable.isReadable(snapshot.bytes) { return }
        try starts(&image)
    }

    /// Starts a member from the recovered state.
    private static func starts(_ image: inout StorageImage) throws {
        image.boot += 1
        let configuration = ClusterConfiguration(
            members: ["a", "b", "c"], me: MemberID(0), timing: .standard, fencing: .wait, hasVIP: true, digest: 1,
            servers: [ServerID(backend: "a", server: "b")])
        var member = Member(
            configuration, recovered: image.state, boot: image.boot, seed: 9, now: Instant(nanoseconds: 0))
        for _ in 0..<20 {
            guard let deadline = member.deadline else {
                throw FuzzFinding(description: "the member has no timer scheduled")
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

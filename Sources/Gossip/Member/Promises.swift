// Promises: a member's lease promises, preserved for the next run of its process on the same machine. Without them, a
// restarted member must assume that it has just acknowledged every leader (AnswerRecord), which delays elections.
//
// The runtime saves them in memory *before* it carries out a step's effects, so no acknowledgement is ever lost. The
// times are on the machine's monotonic clock and mean nothing after a reboot.
//
// Acknowledgements are postdated, so that one record covers those of the next heartbeats too. A later time only binds
// the member for longer, and the next run caps the times at its own start.

public struct Promises: Equatable, Sendable {
    private static let postdating = Duration.milliseconds(500)

    /// The members' names by index, to detect that they have been renumbered.
    private let members: [String]
    private let me: MemberID
    let answers: [AnswerRecord.Answer]
    let released: ReleasedTerms
    /// This node may still have the VIP from this term or an earlier one.
    let lastLedTerm: UInt64

    init(_ member: borrowing Member) {
        members = member.configuration.roster.names
        me = member.me
        answers = member.answers.answers.map { $0.dated($0.at.advanced(by: Self.postdating)) }
        released = member.released
        lastLedTerm = member.lastLedTerm
    }

    /// Whether this record accounts for everything that the member has promised by now.
    public func covers(_ member: borrowing Member) -> Bool {
        isOf(member.configuration) && released == member.released && lastLedTerm == member.lastLedTerm
            && answers.elementsEqual(member.answers.answers) { $0.at >= $1.at && $0.dated($1.at) == $1 }
    }

    func isOf(_ configuration: ClusterConfiguration) -> Bool {
        members == configuration.roster.names && me == configuration.me
    }

    public func encode() -> [UInt8] {
        var writer = ByteWriter()
        writer.varint(members.count)
        for member in members { writer.string(member) }
        writer.varint(me.index)
        writer.varint(answers.count)
        for answer in answers {
            writer.member(answer.leader)
            writer.varint(answer.term)
            writer.flag(answer.isGated)
            answer.leaseTerms.write(to: &writer)
            writer.fixed64(answer.at.nanoseconds)
        }
        writer.list(released.terms) { $0.varint($1) }
        writer.varint(lastLedTerm)
        return writer.bytes
    }

    /// Returns nil if the bytes are malformed.
    public init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        members = (0..<reader.count(limit: Limits.memberSlotsMax)).map { _ in reader.string(limit: Limits.nameBytesMax)
        }
        me = MemberID(from: &reader)
        answers = (0..<reader.count(limit: Self.answersMax)).map { _ in
            AnswerRecord.Answer(
                leader: reader.member(), term: reader.ordinal(), isGated: reader.flag(),
                leaseTerms: LeaseTerms(from: &reader),
                at: Instant(nanoseconds: reader.fixed64()))
        }
        released = ReleasedTerms(reader.list { $0.ordinal() })
        lastLedTerm = reader.ordinal()
        if !reader.finished || released.terms.count != Limits.memberSlotsMax { return nil }
    }

    private static let answersMax = 4096
}

extension Member {
    /// Unless the last record `covers` the member, the caller must save this before it carries out any effect of the step.
    public var promises: Promises { Promises(self) }
}

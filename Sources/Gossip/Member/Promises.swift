// Promises: what binds a member, for the next life of its process on the same machine. Without it a member that has just started
// has to count as one that answered every leader a moment ago (AnswerRecord), and everybody waits for that.
//
// The shell keeps it in memory *before* it carries out the effects of a step: what was answered is never forgotten. Times are
// the machine's, so it means nothing after a reboot.

public struct Promises: Equatable, Sendable {
    /// Whom it is about: members may have other numbers since.
    private let members: [String]
    private let me: MemberID
    let answers: [AnswerRecord.Answer]
    let released: ReleasedTerms
    /// The VIP may still be here in this term, or before.
    let lastLedTerm: UInt64

    init(_ member: Member) {
        members = Self.names(member.configuration.roster)
        me = member.me
        answers = member.answers.answers
        released = member.released
        lastLedTerm = member.lastLedTerm
    }

    func isOf(_ configuration: ClusterConfiguration) -> Bool {
        members == Self.names(configuration.roster) && me == configuration.me
    }

    private static func names(_ roster: Roster) -> [String] { (0..<roster.count).map { roster.name(MemberID($0)) } }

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
            answer.bond.write(to: &writer)
            writer.fixed64(answer.at.nanoseconds)
        }
        writer.list(released.terms) { $0.varint($1) }
        writer.varint(lastLedTerm)
        return writer.bytes
    }

    /// nil for what isn't one.
    public init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        members = (0..<reader.count(limit: Limits.seatsMax)).map { _ in reader.string(limit: Limits.nameBytesMax) }
        me = MemberID(from: &reader)
        answers = (0..<reader.count(limit: Self.answersMax)).map { _ in
            AnswerRecord.Answer(
                leader: reader.member(), term: reader.ordinal(), isGated: reader.flag(), bond: LeaseTerms(from: &reader),
                at: Instant(nanoseconds: reader.fixed64()))
        }
        released = ReleasedTerms(reader.list { $0.ordinal() })
        lastLedTerm = reader.ordinal()
        if !reader.finished || released.terms.count != Limits.seatsMax { return nil }
    }

    private static let answersMax = 4096
}

extension Member {
    /// To be kept whenever it changes, before any effect of the same step is carried out.
    public var promises: Promises { Promises(self) }
}

// PeerRecords: validates the records that a client may send after the handshake: data, alerts and key updates (RFC
// 8446, 4.6.3 and 6). Anything else is a protocol violation. Pure.

/// Alerts that are sent or understood here (RFC 8446, 6).
enum TLSAlert {
    static let closeNotify: UInt8 = 0
    static let unexpectedMessage: UInt8 = 10
    static let badRecordMAC: UInt8 = 20
    static let recordOverflow: UInt8 = 22
    static let illegalParameter: UInt8 = 47
    static let decodeError: UInt8 = 50
    static let userCanceled: UInt8 = 90
}

struct PeerRecords: BitwiseCopyable {
    enum Outcome: Equatable {
        case data
        /// A part of a key update, or an alert without consequences.
        case nothing
        /// A key update: the peer's next record uses its next key. With `isAsked`, we must update our key too.
        case renewed(isAsked: Bool)
        /// The peer sent close_notify.
        case closed
        /// The peer aborted with this alert.
        case refused(alert: UInt8)
        /// The peer violated the protocol: send this alert and end the connection.
        case violation(alert: UInt8)
    }

    /// The KeyUpdate header: message type and three-byte length. The request_update byte follows.
    private static let update: InlineArray<4, UInt8> = [24, 0, 0, 1]

    /// Bytes of a key update received so far.
    private var count = 0

    mutating func take(_ kind: UInt8, _ content: Span<UInt8>) -> Outcome {
        if count > 0, kind != RecordKind.handshake.rawValue { return .violation(alert: TLSAlert.unexpectedMessage) }
        switch RecordKind(rawValue: kind) {
        case .data: return .data
        case .alert:
            if content.isEmpty { return .violation(alert: TLSAlert.unexpectedMessage) }
            guard content.count == 2 else { return .violation(alert: TLSAlert.decodeError) }
            switch content[1] {
            case TLSAlert.closeNotify: return .closed
            case TLSAlert.userCanceled: return .nothing
            case let alert: return .refused(alert: alert)
            }
        case .handshake: return readKeyUpdate(content)
        case nil: return .violation(alert: TLSAlert.unexpectedMessage)
        }
    }

    /// A message may be divided among records, but nothing follows a key update in its record (RFC 8446, 5.1).
    private mutating func readKeyUpdate(_ content: Span<UInt8>) -> Outcome {
        if content.isEmpty { return .violation(alert: TLSAlert.unexpectedMessage) }
        for place in content.indices {
            if count == Self.update.count {
                count = 0
                guard place == content.count - 1 else { return .violation(alert: TLSAlert.unexpectedMessage) }
                return content[place] > 1
                    ? .violation(alert: TLSAlert.illegalParameter) : .renewed(isAsked: content[place] == 1)
            }
            guard content[place] == Self.update[count] else {
                return .violation(alert: count == 0 ? TLSAlert.unexpectedMessage : TLSAlert.decodeError)
            }
            count += 1
        }
        return .nothing
    }
}

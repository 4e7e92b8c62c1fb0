// HandshakeFault: why a client's TLS handshake failed, in two bytes, so that it fits the padding of a request's record.

enum HandshakeFault: BitwiseCopyable, Sendable {
    case unknownName, noCommonVersion, noCommonCipher, noCommonProtocol, notTLS, noCertificate, excessive, closed, other
    case certificateRefused(UInt8)
    case refusedByPeer(alert: UInt8)

    init(_ failure: TLSFailure) {
        self =
            switch failure {
            case .unknownName: .unknownName
            case .noCommonVersion: .noCommonVersion
            case .noCommonCipher: .noCommonCipher
            case .noCommonProtocol: .noCommonProtocol
            case .notTLS: .notTLS
            case .noCertificate: .noCertificate
            case .excessive: .excessive
            case .closed, .truncated, .broken: .closed
            case .other: .other
            case .certificateRefused(let code): .certificateRefused(UInt8(clamping: code))
            case .refusedByPeer(let alert): .refusedByPeer(alert: UInt8(clamping: alert))
            }
    }

    var text: String {
        let failure: TLSFailure? =
            switch self {
            case .unknownName: .unknownName
            case .noCommonVersion: .noCommonVersion
            case .noCommonCipher: .noCommonCipher
            case .noCommonProtocol: .noCommonProtocol
            case .notTLS: .notTLS
            case .noCertificate: .noCertificate
            case .excessive: .excessive
            case .closed: .closed
            case .other: nil
            case .certificateRefused(let code): .certificateRefused(Int(code))
            case .refusedByPeer(let alert): .refusedByPeer(alert: Int(alert))
            }
        return failure?.description ?? "the client's messages are invalid or unsupported"
    }
}

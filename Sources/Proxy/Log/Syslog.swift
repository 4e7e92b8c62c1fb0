// Syslog: formats syslog messages as RFC 5424, or as RFC 3164 for older receivers and for the local socket.

import Glibc

/// The destination of syslog messages.
public enum SyslogReceiver: Sendable, Equatable {
    /// The local syslogd or systemd journal.
    case local
    /// One message per datagram.
    case udp(SocketAddress)
    /// TCP (RFC 6587): RFC 5424 messages are prefixed with their length, and RFC 3164 messages end with LF.
    case tcp(SocketAddress)

    static let localPath = "/dev/log"
}

public struct SyslogOptions: Sendable, Equatable {
    public enum Format: String, Sendable, CaseIterable { case rfc5424, rfc3164 }

    public enum Facility: String, Sendable, CaseIterable {
        case user, daemon, local0, local1, local2, local3, local4, local5, local6, local7

        fileprivate var number: Int {
            switch self {
            case .user: 1
            case .daemon: 3
            default: 14 + (Self.allCases.firstIndex(of: self) ?? 2)
            }
        }
    }

    public var format = Format.rfc5424
    public var facility = Facility.local0

    public init() {}
}

/// The severity of a message (RFC 5424, 6.2.1).
public enum SyslogSeverity: Int, Sendable {
    case error = 3
    case warning = 4
    case info = 6
    case debug = 7
}

struct SyslogWriter {
    private let receiver: SyslogReceiver
    private let options: SyslogOptions
    private let host: String

    init(_ receiver: SyslogReceiver, _ options: SyslogOptions) {
        self.receiver = receiver
        self.options = options
        host = System.hostName
    }

    /// Formats a line as a syslog message.
    /// - Parameters:
    ///   - line: without its LF.
    ///   - name: the message ID (MSGID), a single word.
    ///   - time: in seconds since 1970.
    func message(
        _ line: some Collection<UInt8>, _ severity: SyslogSeverity, name: String, time: Int
    ) -> [UInt8] {
        let priority = options.facility.number << 3 | severity.rawValue
        let isOld = receiver == .local || options.format == .rfc3164
        var moment = time_t(time)
        var parts = tm()
        if isOld { localtime_r(&moment, &parts) } else { gmtime_r(&moment, &parts) }
        let clock = [parts.tm_hour, parts.tm_min, parts.tm_sec].map { Self.padded($0, "0") }.joined(separator: ":")
        let date =
            isOld
            ? "\(Self.months[Int(parts.tm_mon)]) \(Self.padded(parts.tm_mday, " ")) \(clock)"
            : "\(parts.tm_year + 1900)-\(Self.padded(parts.tm_mon + 1, "0"))-\(Self.padded(parts.tm_mday, "0"))T\(clock)Z"
        let hostField = receiver == .local ? "" : "\(host) "
        let head =
            isOld
            ? "<\(priority)>\(date) \(hostField)triad[\(getpid())]: "
            : "<\(priority)>1 \(date) \(host) triad \(getpid()) \(name) - "
        var message = Array(head.utf8) + line
        guard case .tcp = receiver else { return message }
        if isOld { message.append(Bytes.lf) } else { message = Array("\(message.count) ".utf8) + message }
        return message
    }

    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    /// Pads a number to two characters.
    private static func padded(_ number: Int32, _ filling: String) -> String {
        number < 10 ? "\(filling)\(number)" : "\(number)"
    }
}

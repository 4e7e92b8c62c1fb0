// RuleEffect: how a rule keeps requests from servers, and what follows from that. Pure.
//
//   effect    the rule                         isGuard   controlsAccess
//   nothing   does none of the following
//   closes    responds with 410 or 5xx         yes
//   denies    responds with another 4xx        yes       yes
//   checks    has a password, login or rate    yes       yes
//
// A guard applies if any reading of a request matches it (READINGS.md), and `triad check` examines it. If it controls
// access, it also covers its paths in any case and with a trailing slash, and weakening it needs consent. An error without
// a condition has these effects too, but only on the requests that no earlier rule takes (`RequestRule.isDefaultAnswer`).

public enum RuleEffect: Sendable, BitwiseCopyable {
    case nothing
    /// Retires a page, or announces maintenance.
    case closes
    case denies
    /// A request must pass the check before later rules count. The rule may have a response too.
    case checks

    /// The effect of a rule that responds with this status.
    public init(status: Int) {
        switch status {
        case 410, 500...: self = .closes
        case 400...: self = .denies
        default: self = .nothing
        }
    }

    public var isGuard: Bool { self != .nothing }
    public var controlsAccess: Bool { self == .denies || self == .checks }
}

// RequestRule: the configured rules of a frontend or backend. Plain values; workers evaluate them through `RuleTable`.
//
// A frontend's rules see the request as the client sent it, and a backend's as the frontend would send it on. In each
// list, the first matching rule with a response or a backend decides who responds, and the first whose path change
// applies decides the path. All matching rules apply their header changes.
//
// A request reaches a server only after passing every guard that matches it, wherever the guard stands in the list.

public struct RequestRule: Sendable, Equatable {
    /// All conditions must hold. If there are none, every request matches.
    public var conditions: [RuleCondition] = []
    /// A request doesn't match if all conditions of any one exception hold.
    public var exceptions: [[RuleCondition]] = []
    /// A response that the proxy sends instead of forwarding the request.
    public var answer: RuleAnswer?
    /// Replaces the built-in body of `answer`.
    public var body: ErrorPage?
    public var rateLimit: RateLimit?
    /// Requests without the password of one of these users get 401.
    public var users: UserList?
    public var forwardAuth: ForwardAuth?
    /// An index into `ProxySettings.backends`. Mutually exclusive with `answer`.
    public var backend: Int?
    public var path: PathChange?
    public var requestFields: [FieldChange] = []
    /// These also apply to responses that the proxy generates.
    public var responseFields: [FieldChange] = []
    /// A server's redirects to itself, or to the site in the wrong scheme, lead to the site as the client named it.
    public var repairsLocation = false
    /// These apply to a server's headers, before `responseFields`.
    public var replacements: [FieldReplacement] = []

    public init() {}

    public var effect: RuleEffect {
        if rateLimit != nil || users != nil || forwardAuth != nil { return .checks }
        guard case .status(let status) = answer else { return .nothing }
        return RuleEffect(status: status)
    }
    /// The rule also applies to requests whose backend an earlier rule has chosen, and to rewritten paths.
    public var isGuard: Bool { effect == .checks || effect.isGuard && !isCommon }
    /// The rule refuses all requests that no earlier rule takes.
    public var isDefaultAnswer: Bool { effect.isGuard && answer != nil && isCommon }
    /// The conditions, followed by those of the exceptions.
    public var allConditions: [RuleCondition] { conditions + exceptions.joined() }
    /// The names of the request headers that the rule's conditions and rate limit depend on.
    public var examinedHeaders: [String] {
        var names = [rateLimit?.header].compactMap(\.self)
        for case .text(.field(let name), _) in allConditions { names.append(name) }
        for case .expression(.field(let name), _) in allConditions { names.append(name) }
        return names
    }
    /// The headers that tell servers who the client is, so that clients must not send them.
    public var identityHeaders: [String] {
        let certified = requestFields.filter { change in
            isCommon && change.kind == .set
                && change.value.pieces.contains {
                    $0 == .value(.clientCertificate) || $0 == .value(.clientCertificateChain)
                }
        }
        return (forwardAuth.flatMap { $0.reservesHeaders ? $0.copiedHeaders : nil } ?? []) + certified.map(\.name)
    }
    /// The indexes of the backends that the rule sends requests to.
    public var backends: [Int] { [backend, forwardAuth?.backend].compactMap(\.self) }
    /// Whether the rule matches every request.
    var isCommon: Bool { conditions.isEmpty && exceptions.isEmpty }
    public var changesFields: Bool { !requestFields.isEmpty || changesResponses }
    var changesResponses: Bool { !responseFields.isEmpty || readsResponses }
    var readsResponses: Bool { repairsLocation || !replacements.isEmpty }

    /// The maximum number of rules in one frontend or backend, and in all backends together.
    public static let countMax = 4_096
    public static let backendsCountMax = 65_536
    /// The maximum size of one text other than a header value, and of all texts in one list of rules.
    public static let textBytesMax = 2_048
    public static let textsBytesMax = 1 << 20

    /// A header's name as rules compare it: `X_Key` is `x-key`.
    public static func folded(_ name: String) -> String {
        String(decoding: name.utf8.map(ClientFields.folded), as: UTF8.self)
    }

    /// Whether Triad describes the client's certificate in this header.
    public static func isCertificateHeader(_ name: String) -> Bool {
        folded(name).hasPrefix(ClientFields.certificate.description)
    }
}

public enum RuleCondition: Sendable, Equatable {
    /// Holds if any pattern matches. For a header or parameter, an empty list only requires that it is present.
    case text(RequestPart, [TextPattern])
    /// Holds if any regular expression matches.
    case expression(RequestPart, [RegularExpression])
    /// The client's address is in one of the networks.
    case source([Network])
    /// The client's address is on one of the lists.
    case listed([AddressList])
    /// The client came over TLS, here or to a trusted proxy in front.
    case isSecure(Bool)

    public var isOnPath: Bool {
        switch self {
        case .text(.path, _), .expression(.path, _): true
        default: false
        }
    }
}

public enum RequestPart: Sendable, Equatable {
    /// The host without its port, in lower case.
    case host
    /// The path without its query, normalized by `RequestPath`.
    case path
    case method
    /// A header's value. A `TextPattern` ignores its case.
    case field(String)
    /// A query parameter's value, decoded.
    case parameter(String)
}

public enum RuleAnswer: Sendable, Equatable {
    /// One of `statuses`.
    case status(Int)
    case redirection(Redirection)

    /// Excludes 401, which needs a challenge: see `RequestRule.users`.
    public static let statuses = LocalAnswer.allCases.map(\.status).filter { !(300..<400).contains($0) && $0 != 401 }
        .sorted()
}

public struct Redirection: Sendable, Equatable {
    /// One of `statuses`.
    public var status: Int
    /// The value of the Location header.
    public var target: RuleText
    /// The request's path and query follow the target.
    public var keepsPath: Bool
    public var keepsQuery: Bool

    public static let statuses = LocalAnswer.allCases.map(\.status).filter { (300..<400).contains($0) }.sorted()

    public init(status: Int, target: RuleText, keepsPath: Bool, keepsQuery: Bool) {
        self.status = status
        self.target = target
        self.keepsPath = keepsPath
        self.keepsQuery = keepsQuery
    }
}

extension RequestRule {
    /// Sends each client to the same host, path and query over HTTPS.
    public static func toHTTPS(port: UInt16) -> RequestRule {
        let end: [RuleText.Piece] = port == 443 ? [] : [.text(":\(port)")]
        let target = RuleText([.text("https://"), .value(.host)] + end)
        var rule = RequestRule()
        rule.answer = .redirection(Redirection(status: 308, target: target, keepsPath: true, keepsQuery: true))
        return rule
    }
}

/// Replaces a path prefix, matched by whole segments.
public struct PathChange: Sendable, Equatable {
    public var from: String
    /// The new prefix; empty: the prefix is stripped.
    public var to: String
    /// Replaces `to` if the new text has captures or `replacesAll` is set.
    public var template: RuleText?
    /// The whole path is replaced, and `from` is ignored.
    public var replacesAll = false
    /// `from` may end within a segment.
    public var endsInSegment = false
    /// `from` as it is written in a URL. If set, redirects of the server that begin with the new prefix get this one.
    public var locationPrefix: String?

    /// The longest prefix that a redirect can be rewritten from or to.
    public static let locationPrefixBytesMax = KeptTexts.textBytesMax

    public init(from: String, to: String = "") {
        self.from = from
        self.to = to
    }
}

public struct FieldChange: Sendable, Equatable {
    public enum Kind: UInt8, Sendable, Equatable, BitwiseCopyable {
        /// Replaces all fields of this name.
        case set
        case add
        case remove
    }

    public var kind: Kind
    public var name: String
    public var value: RuleText

    public init(_ kind: Kind, _ name: String, _ value: RuleText = RuleText([])) {
        self.kind = kind
        self.name = name
        self.value = value
    }

    /// The names that the change applies to. Only a removal can have wildcards.
    var names: TextPattern { kind == .remove ? TextPattern(wildcards: name) : TextPattern(name) }
    public var hasWildcard: Bool { names.fit != .exact }

    /// Whether the change applies to the header `other`, with both names folded as in `ClientFields`.
    public func covers(_ other: String) -> Bool {
        let (own, other) = (names.text.utf8.map(ClientFields.folded), other.utf8.map(ClientFields.folded))
        guard other.count >= own.count else { return false }
        return names.fit.offsets(spare: other.count &- own.count).contains { other.dropFirst($0).starts(with: own) }
    }
}

/// A text template with placeholders for values from the request.
public struct RuleText: Sendable, Equatable {
    public enum Piece: Sendable, Equatable {
        case text(String)
        case value(Value)
        /// A group of one of the rule's regular expressions, by number or name.
        case capture(String)
    }

    public enum Value: String, Sendable, CaseIterable {
        /// The host without its port.
        case host
        /// The path as the client sent it, without the query.
        case path
        /// The query without its `?`.
        case query
        /// The client's address.
        case client
        case requestId
        /// The client's verified certificate, and the other certificates that it sent, as DER in Base64.
        case clientCertificate, clientCertificateChain

        public var isCertificate: Bool { self == .clientCertificate || self == .clientCertificateChain }

        /// The value's maximum length in a response header; nil if it isn't allowed there.
        public var responseBytesMax: Int? {
            switch self {
            case .host, .path, .query, .clientCertificate, .clientCertificateChain: nil
            case .client: 39
            case .requestId: RequestID.bytesMax
            }
        }
    }

    public var pieces: [Piece]

    public init(_ pieces: [Piece]) { self.pieces = pieces }

    public var captures: [String] { pieces.compactMap { if case .capture(let name) = $0 { name } else { nil } } }
}

extension RequestRule {
    /// The group that a capture refers to: the one in the first condition whose expressions all have it under the same
    /// number. nil if there is none.
    public func group(_ name: String) -> (condition: Int, number: Int)? {
        for case (let index, .expression(_, let choices)) in conditions.enumerated() {
            let numbers = Set(choices.map { $0.group(name) })
            if numbers.count == 1, case let number?? = numbers.first { return (index, number) }
        }
        return nil
    }
}

// MARK: sizes

extension RequestRule {
    /// The total size of the rule's texts.
    public var textBytes: Int {
        let conditions = (conditions + exceptions.joined()).reduce(0) { $0 + $1.textBytes }
        let changes = (requestFields + responseFields).reduce(0) { $0 + $1.name.utf8.count + $1.value.textBytes }
        let names: [String?] = [
            path?.from, path?.to, path?.locationPrefix, users?.realm, rateLimit?.header, forwardAuth?.path,
        ]
        let actions = (names.compactMap(\.self) + (forwardAuth?.copiedHeaders ?? [])).reduce(0) { $0 + $1.utf8.count }
        let replaced = replacements.reduce(0) {
            $0 + $1.name.utf8.count + $1.pattern.text.utf8.count + $1.text.textBytes
        }
        let sum = conditions + changes + actions + replaced + (path?.template?.textBytes ?? 0)
        guard case .redirection(let redirection) = answer else { return sum }
        return sum + redirection.target.textBytes
    }

    /// The most bytes that the rule can add to a response, without its captures.
    public var responseBytes: Int {
        responseFields.reduce(0) { sum, change in
            let values = change.value.pieces.reduce(0) {
                if case .value(let value) = $1 { $0 + (value.responseBytesMax ?? 0) } else { $0 }
            }
            return sum + change.name.utf8.count + 4 + change.value.textBytes + values
        }
    }
}

extension RuleCondition {
    fileprivate var textBytes: Int {
        if case .text(let part, let patterns) = self {
            return patterns.reduce(part.textBytes) { $0 + $1.text.utf8.count }
        }
        guard case .expression(let part, let choices) = self else { return 0 }
        return choices.reduce(part.textBytes) { $0 + $1.text.utf8.count }
    }
}

extension RequestPart {
    fileprivate var textBytes: Int {
        switch self {
        case .field(let name), .parameter(let name): name.utf8.count
        case .host, .path, .method: 0
        }
    }
}

extension RuleText {
    fileprivate var textBytes: Int {
        pieces.reduce(0) { if case .text(let text) = $1 { $0 + text.utf8.count } else { $0 } }
    }
}

// HandshakeFact: TLS handshakes of a frontend's clients that fail. A wrong certificate keeps every new client out, and no request tells of it.

import Gossip
import Proxy
import NodeBase

struct HandshakeFact: Fact {
    /// Those who leave, or speak something else, are as a rule no clients.
    static let reasons: [(figure: FrontendMetric, text: String)] = [
        (.failedTLSRefused, "clients refuse the certificate: see what `triad certificates` says of it"),
        (.failedTLSName, "no certificate has the name that they ask for: `triad certificates` lists those there are"),
        (.failedTLSCommon, "they know none of the versions and ciphers here: see tls.minVersion"),
        (.failedTLSOwn, "they show no certificate that tls.clientCA has issued"),
        (.failedTLSOther, "the log says why"),
    ]
    /// Fewer say nothing.
    private static let failuresMin = 10
    private static let namedMax = 3

    var frontend: String
    /// Lately.
    var good = 0
    /// In the order of `reasons`.
    var failed: [Int]
    /// Hosts that clients asked for in the last day, and that no certificate has any more.
    var lost: [String] = []

    let isOwn = true

    /// As many as tell something.
    var isTelling: Bool { good + failed.reduce(0, +) >= Self.failuresMin }

    var problems: [Problem] {
        let all = failed.reduce(0, +)
        guard all >= Self.failuresMin, all >= good, let most = failed.max(),
            let cause = failed.firstIndex(of: most)
        else { return [] }
        let isName = Self.reasons[cause].figure == .failedTLSName
        let names = lost.listed(atMost: Self.namedMax)
        let why =
            isName && !lost.isEmpty
            ? "no certificate is for \(names) any more: `triad certificates` lists those there are"
            : Self.reasons[cause].text
        return [
            Problem(
                .outage,
                "\(Self.what(frontend)): \(StatusText.part(all, of: good + all)) TLS handshakes failed; "
                    + why)
        ]
    }

    static func what(_ frontend: String) -> String { "most clients of frontend \(frontend) can't connect" }
}

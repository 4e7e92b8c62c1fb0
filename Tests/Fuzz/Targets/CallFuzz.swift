// CallFuzz: servers of HTTP/2 as a check meets them. What comes of their frames is the same in whatever pieces they come, and neither the
// answer nor what the check says to them grows beyond its limits.

@testable import Proxy

enum CallFuzz {
    /// Settings, acknowledgements and answers to pings, of which a server may ask for some.
    private static let outputBytesMax = 64 << 10

    static func run(_ input: [UInt8]) throws {
        let whole = try talk(input) { input.count }
        var division = Division(input)
        let other = try talk(input) { division.next(40) }
        try require(whole.outcome == other.outcome, "\(whole.outcome) in one piece, \(other.outcome) in several")
        guard case .status(let status) = whole.outcome else { return }
        try require(whole.response.body == other.response.body, "other bodies in pieces")
        try require(
            GRPCHealth.evaluate(whole.response, status: status) == GRPCHealth.evaluate(other.response, status: status),
            "other verdicts in pieces")
    }

    private static func talk(_ input: [UInt8], piece: () -> Int) throws -> HTTP2Call {
        let call = HTTP2Call(GRPCHealth.request(for: "shop"), isSecure: true)
        var (rest, said) = (input[...], call.drainOutput().count)
        while !rest.isEmpty, call.outcome == .needMore {
            let next = rest.prefix(piece())
            rest = rest.dropFirst(next.count)
            let turn = Turn()
            call.receive(next)
            said += call.drainOutput().count
            try turn.end()
        }
        try require(said <= outputBytesMax, "\(said) bytes said to a server")
        return call
    }
}

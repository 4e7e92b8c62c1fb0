// CallFuzz: the HTTP/2 client of health checks. The result must not depend on how the server's frames are split, and
// the client's output must be bounded.

@testable import Proxy

enum CallFuzz {
    /// Allows for settings and for the acknowledgements that a server can request.
    private static let outputBytesMax = 64 << 10

    static func run(_ input: [UInt8]) throws {
        let whole = try talk(input) { input.count }
        var division = Division(input)
        let other = try talk(input) { division.next(40) }
        try require(whole.outcome == other.outcome, "\(whole.outcome) in one piece, \(other.outcome) in several")
        guard case .status(let status) = whole.outcome else { return }
        try require(whole.response.body == other.response.body, "splitting changes the body")
        try require(
            GRPCHealth.evaluate(whole.response, status: status) == GRPCHealth.evaluate(other.response, status: status),
            "splitting changes the health result")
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
        try require(said <= outputBytesMax, "\(said) bytes sent to the server")
        return call
    }
}

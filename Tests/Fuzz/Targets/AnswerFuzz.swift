// AnswerFuzz: the HTTP/1.1 response parser of checks, commands and the ACME client. Results must stay within the limits
// and not depend on how the input is split. No field value may inject a header.

@testable import Proxy

enum AnswerFuzz {
    private static let bodyBytesMax = 256

    static func run(_ input: [UInt8]) throws {
        for wanted in [nil, StatusRanges([200...599])] {
            for isHead in [false, true] {
                let reader = ResponseReader(readsBodyOf: wanted, isHead: isHead, bodyBytesMax: bodyBytesMax)
                let (whole, outcome) = try read(input, by: reader) { input.count }
                var division = Division(input)
                let (other, same) = try read(input, by: reader) { division.next(40) }
                try require(outcome == same, "\(outcome) in one piece, \(same) in several")
                guard case .status(let status) = outcome else { continue }
                try require(100...599 ~= status, "status \(status)")
                try require(whole.body == other.body && whole.isCut == other.isCut, "splitting changes the body")
                try require(whole.body.count <= bodyBytesMax, "a body of \(whole.body.count) bytes")
                try require(!isHead || whole.body.isEmpty, "HEAD is answered with a body")
                for name in ["location", "retry-after", "grpc-status"] {
                    try require(whole.field(name) == other.field(name), "splitting changes header \(name)")
                    try require(whole.trailer(name) == other.trailer(name), "splitting changes trailer \(name)")
                    let value = whole.field(name) ?? ""
                    try require(!value.utf8.contains { $0 < 32 && $0 != 9 }, "\(name): \(value.debugDescription)")
                }
            }
        }
    }

    private static func read(
        _ input: [UInt8], by reader: ResponseReader, piece: () -> Int
    ) throws -> (ResponseReader, ResponseReader.Outcome) {
        var (reader, rest) = (reader, input[...])
        while !rest.isEmpty {
            let turn = Turn()
            let next = rest.prefix(piece())
            let outcome = reader.read(Array(next))
            try turn.end()
            if outcome != .needMore { return (reader, outcome) }
            rest = rest.dropFirst(next.count)
        }
        let end = reader.end()
        try require(end != .needMore, "the parser wants more input after EOF")
        return (reader, end)
    }
}

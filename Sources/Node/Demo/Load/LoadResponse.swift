// LoadResponse: parses one response for the load client, with the same reader as health checks. No I/O.

import Proxy

struct LoadResponse {
    enum Step: Equatable {
        case needMore
        /// Complete: everything of it has arrived.
        case done
        case refused
    }

    /// The client doesn't wait for the rest of a longer body.
    private static let bodyBytesMax = 16 << 20

    private var reader = ResponseReader(readsBodyOf: StatusRanges([200...599]), bodyBytesMax: bodyBytesMax)
    private var isOld = false
    private var endsWithConnection = false
    private(set) var hasBegun = false
    /// 0 until the response is complete.
    private(set) var status = 0

    var body: [UInt8] { reader.body }

    /// Consumes all of `input`.
    mutating func read(_ input: inout [UInt8]) -> Step {
        if !hasBegun { isOld = input.starts(with: "HTTP/1.0".utf8) }
        hasBegun = hasBegun || !input.isEmpty
        defer { input.removeAll(keepingCapacity: true) }
        return step(reader.read(input))
    }

    /// Handles the end of the connection, which may complete the response.
    mutating func end() -> Step {
        endsWithConnection = true
        return step(reader.end())
    }

    private mutating func step(_ outcome: ResponseReader.Outcome) -> Step {
        switch outcome {
        case .needMore: return .needMore
        case .refused: return .refused
        case .status(let status):
            self.status = status
            return .done
        }
    }

    /// The server keeps the connection after this response.
    var keepsAlive: Bool {
        let said = reader.field("connection")?.lowercased() ?? ""
        return !endsWithConnection && !reader.isCut && (isOld ? said.contains("keep-alive") : !said.contains("close"))
    }

    /// The server's name, from the `message` field of the demo API's body; nil if there is none.
    var who: String? {
        let text = String(decoding: body.prefix(4096), as: UTF8.self)
        guard let key = text.firstRange(of: "\"message\"") else { return nil }
        let rest = text[key.upperBound...].drop { $0 == " " || $0 == ":" || $0 == "\t" }
        guard rest.first == "\"" else { return nil }
        return String(rest.dropFirst().prefix { $0 != "\"" && $0 != "\n" })
    }
}

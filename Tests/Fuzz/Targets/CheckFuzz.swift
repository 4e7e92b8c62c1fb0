// CheckFuzz: responses to protocol-specific health checks. Every check must terminate, with the same result however the
// response is split. No step may exceed the control thread's CPU budget.
//
// Input: a byte that selects the check, a byte that counts the bytes before TLS starts, then the server's response.

import Glibc

@testable import NodeCommands
@testable import Proxy

enum CheckFuzz {
    /// Exceeds the number of reads.
    private static let stepsMax = 2 * ServiceCheck.answerBytesMax

    static func run(_ input: [UInt8]) throws {
        guard let choice = input.first, let before = input.byte(1) else { return }
        let services = ServiceCheck.Service.allCases
        var check = ServiceCheck(services[Int(choice & 7) % services.count])
        check.role = ServiceCheck.Role.allCases[Int(choice >> 3 & 3) % 3]
        if choice & 0x20 != 0 { (check.password, check.receive, check.usesTCP) = ("secret", "PONG", true) }
        if check.role == .any {
            check.steps = ["OK", "PO", "NG"].map {
                ServiceCheck.Step(send: $0 == "PO" ? [10] : [], receive: Array($0.utf8))
            }
        }
        let isSecure = choice & 0x40 != 0 && check.startsTLS
        var said = Array(input.dropFirst(2))
        // Repeat the response until it exceeds the size limit.
        if choice & 0x80 != 0, !said.isEmpty {
            while said.count <= ServiceCheck.answerBytesMax { said += said }
        }
        let parts = isSecure ? [Array(said.prefix(Int(before))), Array(said.dropFirst(Int(before)))] : [said]
        let whole = try talk(Conversation(check, isSecure: isSecure), parts) { 16 << 10 }
        var division = Division(input)
        let other = try talk(Conversation(check, isSecure: isSecure), parts) { division.next(1_400) }
        try require(whole == other, "\(whole) in one piece, \(other) in several")
    }

    private static func talk(
        _ conversation: Conversation, _ parts: [[UInt8]], piece: () -> Int
    ) throws -> Conversation.Step {
        var (conversation, part, at, hasEnded) = (conversation, 0, 0, false)
        for _ in 0...stepsMax {
            let turn = Turn()
            let step = conversation.next()
            switch step {
            case .say: break
            case .secure: (part, at) = (part + 1, 0)
            case .passed, .failed: return step
            case .listen:
                try require(!hasEnded, "the check keeps reading after EOF")
                let heard = parts[min(part, parts.count - 1)].dropFirst(at).prefix(piece())
                hasEnded = heard.isEmpty
                at += heard.count
                if hasEnded { conversation.end() } else { conversation.receive(Array(heard)) }
            }
            try turn.end()
        }
        throw FuzzFinding(description: "the check doesn't terminate")
    }
}

/// Limits the CPU time of one iteration of the control loop.
struct Turn {
    /// Debug builds are about 20 times slower.
    private static let msMax: Int = _isDebugAssertConfiguration() ? 300 : 15

    private let startNs = Self.nowNs

    func end() throws {
        let ms = (Self.nowNs - startNs) / 1_000_000
        guard ms > Self.msMax else { return }
        throw FuzzFinding(description: "one turn takes \(ms) ms of processor time", isOfTime: true)
    }

    private static var nowNs: Int {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return time.tv_sec * 1_000_000_000 + time.tv_nsec
    }
}

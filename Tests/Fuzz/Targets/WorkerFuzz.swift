// WorkerFuzz: a real worker whose clients and servers send truncated, repeated, corrupted and reordered traffic. The
// worker must not trap, leak or spin, and must still serve a well-behaved client.

import Synchronization

@testable import Proxy

enum WorkerFuzz {
    private static let stages = Mutex<[WorkerStage]>([])
    private static let stepsMax = 96
    private static let pausesMs: [UInt64] = [1, 10, 101, 501, 1_001, 2_001, 5_001, 31_000]

    static func run(_ input: [UInt8]) throws {
        try stages.withLock { stages in
            if stages.isEmpty { stages = try [WorkerStage(bufferBytes: 4 << 10), WorkerStage(bufferBytes: 16 << 10)] }
            var script = Script(bytes: input[...])
            // Select the frontend, buffer size and protocol.
            let frontend = script.next() % (WorkerStage.frontends * WorkerStage.backends)
            let kind = script.next()
            let stage = stages[kind & 1]
            do {
                try play(&script, stage, frontend, prefersHTTP2: kind & 2 != 0)
                try stage.serveWitness()
                try stage.empty()
                try stage.requireQuiet()
            } catch {
                // Give the next input fresh workers.
                stages = []
                throw error
            }
        }
    }

    private struct Script {
        var bytes: ArraySlice<UInt8>
        var isOver: Bool { bytes.isEmpty }
        mutating func next() -> Int { Int(bytes.popFirst() ?? 0) }
    }

    private static func play(
        _ script: inout Script, _ stage: WorkerStage, _ frontend: Int, prefersHTTP2: Bool
    ) throws {
        _ = try stage.connect(frontend, prefersHTTP2: prefersHTTP2)
        try stage.settle()
        /// While true, writes are batched.
        var holds = false
        for _ in 0..<stepsMax where !script.isOver {
            // Five bits select the action, one the side, and two the connection.
            let step = script.next()
            let peers = step & 32 == 0 ? stage.clients : stage.answerers
            let peer = peers.isEmpty ? nil : peers[(step >> 6) % peers.count]
            switch step & 31 {
            case 0...7: peer?.say(WorkerPieces.texts[script.next() % WorkerPieces.texts.count])
            case 8...15: peer?.say(WorkerPieces.frame(script.next(), stream: UInt8(step & 3) + 1))
            case 16: peer?.say(WorkerPieces.frame(script.next(), stream: UInt8(script.next())))
            case 17...20: peer?.say(changed(&script, step & 3))
            case 21, 22:
                peer?.say(script.bytes.dropFirst().prefix(script.next() & 63))
            case 23: peer?.endSending()
            case 24: peer?.close()
            case 25: peer?.reads.toggle()
            case 26 where stage.clients.count < 8: _ = try stage.connect(frontend, prefersHTTP2: prefersHTTP2)
            case 27, 28: stage.pause(ms: pausesMs[script.next() & 7])
            default: holds.toggle()
            }
            if !holds { try stage.settle() }
        }
    }

    /// A piece that was cut, repeated or damaged.
    private static func changed(_ script: inout Script, _ how: Int) -> [UInt8] {
        let index = script.next()
        var piece =
            index < 128
            ? WorkerPieces.texts[index % WorkerPieces.texts.count] : WorkerPieces.frame(index - 128, stream: 1)
        let (first, second) = (script.next(), script.next())
        switch how {
        case 0: return Array(piece.dropFirst(first * piece.count / 256))
        case 1: return Array(piece.prefix(first * piece.count / 256))
        case 2:
            let times = min(first * first / 16 + 2, (128 << 10) / max(piece.count, 1))
            return Array(repeatElement(piece, count: times).joined())
        default:
            if !piece.isEmpty { piece[first % piece.count] = UInt8(second) }
            return piece
        }
    }
}

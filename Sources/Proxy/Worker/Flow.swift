// Flow: one direction of a tunnel. Moves bytes from a source socket to a sink socket without parsing, until EOF.
//
// A flow reads only after it has sent everything that it read before. So a slow sink slows its source (backpressure),
// and a flow holds at most one buffer or pipe. Short messages are copied through a small buffer, which costs two system
// calls. When a read fills the buffer, the flow switches to a pipe (splice) until the reads become small again. Bytes
// wait in `held` or in the pipe, never in both. Both are released while no bytes wait.
//
// States: open ─▶ ended (EOF was read; bytes may still wait) ─▶ passed on (EOF was sent to the sink). Worker+Tunnels
// decides how EOF is sent and how a broken socket affects the other direction.

/// The connections of a flow.
struct FlowEnds: BitwiseCopyable {
    var source: Channel
    var sink: Channel
    /// Bytes that left the source and reached the sink, for the metrics.
    var received = 0
    var sent = 0
}

struct Flow: BitwiseCopyable {
    /// Bytes that wait in a buffer.
    var held = BufferRange()
    private var piped = PipedBytes()
    /// EOF was read from the source.
    var isEnded = false
    /// EOF was sent to the sink.
    var isPassedOn = false
    private var isLong = false

    /// Why `advance` returned.
    enum Stop {
        /// Nothing more can move now: the flow waits for the reactor, or has ended.
        case waits
        /// The flow has used its budget for this turn and could move more.
        case unfinished
        case sourceBroke, sinkBroke
    }

    var isEmpty: Bool { piped.isEmpty && held.isEmpty }

    /// EOF was read and all earlier bytes have been sent.
    var isOver: Bool { isEnded && isEmpty }

    /// Moves bytes until a socket would block or the budget for this turn is used up.
    mutating func advance(
        _ ends: inout FlowEnds, _ buffers: borrowing BufferPool, _ pipes: inout PipePool, nowMs: UInt64
    ) -> Stop {
        for _ in 0..<ProxyLimits.flowRoundsMax {
            if !isEmpty {
                guard ends.sink.isWritable else { return .waits }
                guard send(&ends, buffers, pipes) else { return .sinkBroke }
                if !isEmpty { return .waits }
            }
            guard !isEnded, ends.source.isReadable else {
                release(buffers, &pipes)
                return .waits
            }
            guard receive(&ends, buffers, &pipes, nowMs) else {
                release(buffers, &pipes)
                return .sourceBroke
            }
        }
        return .unfinished
    }

    /// Discards the waiting bytes and releases their buffer or pipe.
    mutating func release(_ buffers: borrowing BufferPool, _ pipes: inout PipePool) {
        buffers.release(&held)
        piped.release(&pipes)
    }

    /// Sends the waiting bytes. Returns false if the sink has failed.
    private mutating func send(
        _ ends: inout FlowEnds, _ buffers: borrowing BufferPool, _ pipes: borrowing PipePool
    ) -> Bool {
        let isHeld = piped.isEmpty
        let waiting = isHeld ? held.count : Int(piped.count)
        let transfer =
            isHeld
            ? buffers.send(&ends.sink, held, count: waiting) : piped.drain(into: &ends.sink, more: false, pipes)
        switch transfer {
        case .moved(let count):
            ends.sent += count
            if isHeld { held.start += Int32(count) }
        case .wouldBlock, .ended: break
        case .failed: return false
        }
        return true
    }

    /// Reads from the source. Returns false if the source has failed.
    private mutating func receive(
        _ ends: inout FlowEnds, _ buffers: borrowing BufferPool, _ pipes: inout PipePool, _ nowMs: UInt64
    ) -> Bool {
        choosePath(mayPipe: ends.source.isClear && ends.sink.isClear, buffers, &pipes, nowMs)
        let room: Int
        let transfer: Transfer
        let isPiped = piped.hasPipe
        if isPiped {
            room = .max
            transfer = piped.fill(from: &ends.source, atMost: .max, pipes)
        } else {
            if !held.hasBuffer { held.buffer = buffers.acquire() }
            held.start = 0
            held.end = 0
            room = buffers.size(held.buffer)
            transfer = buffers.receive(&ends.source, held)
        }
        switch transfer {
        case .moved(let count):
            ends.received += count
            if isPiped {
                isLong = piped.isWorthwhile
            } else {
                held.end = Int32(count)
                isLong = count == room
                // Reset the count of small reads, so that a pipe is tried again.
                if isLong { piped = PipedBytes() }
            }
        case .wouldBlock: break
        case .ended: isEnded = true
        case .failed: return false
        }
        return true
    }

    /// Chooses a pipe or a buffer for the next read. Both are empty at this point.
    private mutating func choosePath(
        mayPipe: Bool, _ buffers: borrowing BufferPool, _ pipes: inout PipePool, _ nowMs: UInt64
    ) {
        if !isLong || !mayPipe {
            piped.release(&pipes)
        } else if !piped.hasPipe, piped.prepare(&pipes, nowMs: nowMs) {
            buffers.release(&held)
        }
    }
}

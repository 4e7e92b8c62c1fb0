// PipePool: a worker's pipes, through which large streams pass without being copied. One thread only.
//
// A stream holds a pipe only while it contains bytes, and returns it empty. Creating a pipe costs four system calls, so
// pipes are reused. Their number is limited, because their contents are kernel memory. If no pipe is available, streams
// are copied instead.

struct PipePool: ~Copyable {
    private struct Pipe: BitwiseCopyable {
        var reading: Int32 = -1
        var writing: Int32 = -1
        var bytes: Int32 = 0
    }

    private var pipes: ContiguousArray<Pipe> = []
    /// A stack of empty pipes.
    private var free: ContiguousArray<Int32> = []
    /// The indexes in `pipes` whose pipe was closed.
    private var vacant: ContiguousArray<Int32> = []
    /// After a failure, no pipe is created before this time.
    private var retryMs: UInt64 = 0
    private let pipesMax: Int

    init(max: Int = ProxyLimits.pipesMax) {
        pipesMax = max
        pipes.reserveCapacity(max)
        free.reserveCapacity(max)
        vacant.reserveCapacity(max)
    }

    deinit {
        for pipe in pipes where pipe.reading >= 0 {
            System.close(pipe.reading)
            System.close(pipe.writing)
        }
    }

    /// Pipes that streams hold now.
    var inUse: Int { pipes.count - free.count - vacant.count }

    /// Takes an empty pipe; nil if none is available.
    mutating func acquire(nowMs: UInt64) -> Int32? {
        if let pipe = free.popLast() { return pipe }
        guard nowMs >= retryMs, pipes.count < pipesMax || !vacant.isEmpty else { return nil }
        guard let made = try? System.pipe(bytes: Int32(ProxyLimits.pipeBytes)) else {
            retryMs = nowMs + ProxyLimits.pipePauseMs
            return nil
        }
        let pipe = Pipe(reading: made.reading, writing: made.writing, bytes: made.bytes)
        // Above its pipe memory limit, a process gets pipes of a page or two, which cost more than they save.
        guard made.bytes >= Int32(ProxyLimits.pipeBytesMin) else {
            System.close(pipe.reading)
            System.close(pipe.writing)
            retryMs = nowMs + ProxyLimits.pipePauseMs
            return nil
        }
        guard let slot = vacant.popLast() else {
            pipes.append(pipe)
            return Int32(pipes.count - 1)
        }
        pipes[Int(slot)] = pipe
        return slot
    }

    /// Gives a pipe back.
    /// - Parameter held: the bytes still in the pipe. A pipe that is not empty is closed instead of reused.
    mutating func release(_ pipe: Int32, holding held: Int) {
        if held == 0 { return free.append(pipe) }
        System.close(pipes[Int(pipe)].reading)
        System.close(pipes[Int(pipe)].writing)
        pipes[Int(pipe)] = Pipe()
        vacant.append(pipe)
    }

    /// Fills an empty pipe from a connection.
    @inline(__always) func fill(_ pipe: Int32, from channel: inout Channel, atMost count: Int) -> Transfer {
        channel.receive(intoPipe: pipes[Int(pipe)].writing, atMost: min(count, Int(pipes[Int(pipe)].bytes)))
    }

    /// Moves `count` bytes, or as many as fit, from a pipe into a connection.
    @inline(__always) func drain(_ pipe: Int32, into channel: inout Channel, count: Int, more: Bool) -> Transfer {
        channel.send(fromPipe: pipes[Int(pipe)].reading, count: count, more: more)
    }
}

/// A pipe and the number of bytes in it. The counterpart of `BufferRange` for pipes.
struct PipedBytes: BitwiseCopyable {
    private var pipe: Int32 = -1
    private(set) var count: Int32 = 0
    /// The number of consecutive small reads.
    private var smallPieces: UInt8 = 0

    var isEmpty: Bool { count == 0 }
    var hasPipe: Bool { pipe >= 0 }
    /// False for a stream that comes in pieces so small that copying them costs less.
    var isWorthwhile: Bool { smallPieces < ProxyLimits.smallPiecesMax }

    /// Takes a pipe unless there already is one. Returns false if none is available.
    @inline(__always) mutating func prepare(_ pipes: inout PipePool, nowMs: UInt64) -> Bool {
        if pipe >= 0 { return true }
        guard let acquired = pipes.acquire(nowMs: nowMs) else { return false }
        pipe = acquired
        return true
    }

    /// Receives from a connection. A short read does not mean that the socket is drained, because many small packets
    /// also fill a pipe.
    mutating func fill(from channel: inout Channel, atMost limit: Int, _ pipes: borrowing PipePool) -> Transfer {
        let transfer = pipes.fill(pipe, from: &channel, atMost: limit)
        if case .moved(let moved) = transfer {
            count = Int32(moved)
            smallPieces = moved < ProxyLimits.splicedBytesMin && moved < limit ? smallPieces + 1 : 0
        }
        return transfer
    }

    /// Sends the bytes in the pipe.
    mutating func drain(into channel: inout Channel, more: Bool, _ pipes: borrowing PipePool) -> Transfer {
        let transfer = pipes.drain(pipe, into: &channel, count: Int(count), more: more)
        if case .moved(let moved) = transfer { count -= Int32(moved) }
        return transfer
    }

    /// Returns the pipe to the pool, discarding any bytes in it.
    mutating func release(_ pipes: inout PipePool) {
        if pipe >= 0 { pipes.release(pipe, holding: Int(count)) }
        pipe = -1
        count = 0
    }
}

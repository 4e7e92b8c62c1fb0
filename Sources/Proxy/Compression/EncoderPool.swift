// EncoderPool: a worker's encoders, limited by the memory that they need. One thread only.
//
// An encoder is created on first use and kept for later responses, so compressing allocates nothing in a steady state.
// At the limit, idle encoders of other encodings are destroyed to make room.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux

/// A compression stream. This is a plain value, so its holder must return it to the pool.
struct Encoder: BitwiseCopyable {
    enum Step: UInt32 {
        /// Consumes the input. The library may hold back output.
        case write
        /// Also emits everything that a decoder needs to reproduce the input so far.
        case flush
        /// Also ends the stream.
        case finish
    }

    enum Outcome {
        case complete
        /// The same step must be repeated with more room.
        case needsRoom
        case failed
    }

    let encoding: ContentEncoding
    fileprivate let handle: OpaquePointer

    /// Runs a step. Consumes bytes from the start of `input`, and appends up to `room` bytes to `output`.
    func run(
        _ step: Step, _ input: inout BufferRange, into output: inout BufferRange, room: Int,
        _ pool: borrowing BufferPool
    ) -> Outcome {
        let free = output.part(output.count..<output.count + room)
        // An empty input may have no buffer, but the libraries need a valid pointer.
        let source = input.isEmpty ? free.part(0..<0) : input
        let progress = clinux_encoder_run(
            handle, clinux_step(step.rawValue), pool.address(source), source.count, pool.address(free), room)
        input.start += Int32(progress.consumed)
        output.end += Int32(progress.produced)
        return progress.state < 0 ? .failed : progress.state > 0 ? .complete : .needsRoom
    }
}

struct EncoderPool: ~Copyable {
    /// The memory for encoders, which the workers share equally. Each worker gets at least `workerBytesMin`.
    static let bytesMax = 64 << 20
    static let workerBytesMin = 8 << 20

    /// The most encoders that can exist at one time.
    let capacity: Int
    private let budget: Int
    /// The memory of all encoders, and of those in use.
    private var createdBytes = 0
    private var acquiredBytes = 0
    private var idle: ContiguousArray<Encoder> = []

    init(workers: Int) {
        budget = max(Self.bytesMax / workers, Self.workerBytesMin)
        capacity = budget / Self.bytes(.gzip)
        idle.reserveCapacity(capacity)
    }

    deinit {
        for encoder in idle { clinux_encoder_destroy(encoder.handle) }
    }

    /// The memory that one encoder can occupy.
    private static func bytes(_ encoding: ContentEncoding) -> Int {
        switch encoding {
        case .zstd: 576 << 10
        case .brotli: 2_560 << 10
        case .gzip: 416 << 10
        }
    }

    /// Returns an encoder at the start of a stream; nil if the pool is exhausted.
    /// - Parameter isLongLived: the stream may last for hours. It gets an encoder only while half of the pool is free,
    ///   so that such streams cannot crowd out ordinary responses.
    mutating func acquire(_ encoding: ContentEncoding, isLongLived: Bool) -> Encoder? {
        guard acquiredBytes + Self.bytes(encoding) <= (isLongLived ? budget / 2 : budget),
            let encoder = reuse(encoding) ?? create(encoding)
        else { return nil }
        guard clinux_encoder_begin(encoder.handle) != 0 else {
            destroy(encoder)
            return nil
        }
        acquiredBytes += Self.bytes(encoding)
        return encoder
    }

    /// Takes an encoder back, whether or not its stream has ended.
    mutating func release(_ encoder: Encoder) {
        acquiredBytes -= Self.bytes(encoder.encoding)
        idle.append(encoder)
    }

    private mutating func reuse(_ encoding: ContentEncoding) -> Encoder? {
        var index = idle.count - 1
        while index >= 0, idle[index].encoding != encoding { index -= 1 }
        return index >= 0 ? idle.remove(at: index) : nil
    }

    private mutating func create(_ encoding: ContentEncoding) -> Encoder? {
        while createdBytes + Self.bytes(encoding) > budget { destroy(idle.removeFirst()) }
        guard let handle = clinux_encoder_create(encoding.library) else { return nil }
        createdBytes += Self.bytes(encoding)
        return Encoder(encoding: encoding, handle: handle)
    }

    private mutating func destroy(_ encoder: Encoder) {
        createdBytes -= Self.bytes(encoder.encoding)
        clinux_encoder_destroy(encoder.handle)
    }
}

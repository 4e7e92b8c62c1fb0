// Hour+Coding: the format in which a node sends its last hour to another. Later versions may append to it.

import Gossip

extension Hour {
    /// A bound on times and sample values that keeps all arithmetic with them finite.
    private static let valueMax = 1 << 47

    package var bytes: [UInt8] {
        var writer = ByteWriter(reserving: (backends.count + 1) << 11)
        writer.varint(UInt64(clamping: nowMs))
        for span in observedMs { writer.varint(span) }
        Self.write(cluster, to: &writer)
        writer.list(backends.sorted { $0.key < $1.key }) { writer, backend in
            writer.string(backend.key)
            Self.write(backend.value, to: &writer)
        }
        // Earlier versions expect a list of marks here.
        writer.varint(0)
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        self.init()
        var reader = ByteReader(bytes)
        nowMs = Int64(clamping: reader.count(limit: Self.valueMax))
        observedMs = observedMs.map { _ in reader.count(limit: Self.valueMax) }
        cluster = Self.samples(&reader)
        let named = reader.list(limit: Self.backendsMax) { ($0.string(limit: Limits.nameBytesMax), Self.samples(&$0)) }
        backends = Dictionary(named) { first, _ in first }
        if reader.failed { return nil }
    }

    private static func write(_ samples: [Sample], to writer: inout ByteWriter) {
        func write(_ value: Float) { writer.varint(UInt64(clamping: value.bitPattern)) }
        for sample in samples {
            write(sample.requests)
            write(sample.failures)
            write(sample.p50)
            write(sample.p99)
        }
    }

    private static func samples(_ reader: inout ByteReader) -> [Sample] {
        func read() -> Float {
            let value = Float(bitPattern: UInt32(clamping: reader.varint()))
            return value > 0 ? min(value, Float(valueMax)) : 0
        }
        return idle.map { _ in Sample(requests: read(), failures: read(), p50: read(), p99: read()) }
    }
}

// Channel+Arrays: sends and receives plain byte arrays, for the control thread's small exchanges (checks, status).
// Unsafe code is allowed in this file (see TidyTests).

extension Channel {
    /// Appends up to `bytesMax` available bytes to `bytes`.
    public mutating func receive(onto bytes: inout [UInt8], atMost bytesMax: Int) -> Transfer {
        withUnsafeTemporaryAllocation(byteCount: bytesMax, alignment: 16) { buffer in
            let transfer = receive(into: buffer)
            if case .moved(let count) = transfer { bytes.append(contentsOf: buffer[..<count]) }
            return transfer
        }
    }

    /// Sends `bytes` from `offset` on, as much as fits now.
    public mutating func send(_ bytes: [UInt8], from offset: Int) -> Transfer {
        bytes.withUnsafeBytes { send(UnsafeRawBufferPointer(rebasing: $0[offset...])) }
    }
}

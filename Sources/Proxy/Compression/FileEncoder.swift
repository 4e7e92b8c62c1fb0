// FileEncoder: compresses one file of a published site, at levels that are too slow for a worker. One thread only.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux

public final class FileEncoder {
    private static let roomBytesMin = 1 << 10

    private let handle: OpaquePointer

    /// The encodings whose libraries this machine has.
    public static var available: [ContentEncoding] { ContentEncoding.allCases.filter { $0.problem == nil } }

    /// nil if the library is missing, or memory is short.
    public init?(_ encoding: ContentEncoding) {
        guard encoding.problem == nil, let handle = clinux_encoder_create_thorough(encoding.thoroughLibrary) else {
            return nil
        }
        self.handle = handle
        if clinux_encoder_begin(handle) == 0 { return nil }
    }

    deinit { clinux_encoder_destroy(handle) }

    /// Consumes the next part of the file.
    /// - Returns: the output that the library has completed; nil if the library failed.
    public func encode(_ input: [UInt8], isLast: Bool) -> [UInt8]? {
        let step = isLast ? CLINUX_FINISH : CLINUX_WRITE
        var room = [UInt8](repeating: 0, count: input.count / 2 + Self.roomBytesMin)
        let roomBytes = room.count
        var output: [UInt8] = []
        var consumed = 0
        while true {
            let progress = input[consumed...].withUnsafeBufferPointer {
                clinux_encoder_run(handle, step, $0.baseAddress, $0.count, &room, roomBytes)
            }
            if progress.state < 0 { return nil }
            consumed += progress.consumed
            output += room[..<progress.produced]
            if progress.state > 0 { return output }
        }
    }
}

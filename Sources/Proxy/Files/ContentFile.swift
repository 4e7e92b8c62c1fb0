// ContentFile: an open file with the bytes of many published contents, and the system calls that read it.
//
// The file is mapped only so that mincore(2) can tell which pages are cached. Nothing reads the mapping, because a disk
// error would then raise SIGBUS.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc
import Synchronization

/// An open file that holds the bytes of many contents. It closes its descriptor when no site and no download needs it.
public final class ContentFile: Sendable {
    public let descriptor: Int32
    /// Differs between any two files of a process, unlike the descriptor.
    let serial: UInt64
    /// The address and size of the mapping; 0 if there is none.
    private let address: UInt
    private let mappedBytes: Int

    private static let serials = Atomic<UInt64>(0)

    public init(descriptor: Int32) {
        self.descriptor = descriptor
        serial = Self.serials.add(1, ordering: .relaxed).newValue
        var status = stat()
        let size = fstat(descriptor, &status) == 0 ? Int(status.st_size) : 0
        let mapping = size > 0 ? mmap(nil, size, PROT_NONE, MAP_SHARED, descriptor, 0) : nil
        address = mapping == MAP_FAILED ? 0 : UInt(bitPattern: mapping)
        mappedBytes = address == 0 ? 0 : size
    }

    deinit {
        if mappedBytes > 0 { munmap(UnsafeMutableRawPointer(bitPattern: address), mappedBytes) }
        System.close(descriptor)
    }

    var handle: ContentHandle {
        ContentHandle(
            owner: .passUnretained(self), descriptor: descriptor, serial: serial, address: address,
            mappedBytes: mappedBytes)
    }

    /// Brings a block into the page cache, and waits for the disk. Returns false after a read error.
    /// - Parameter buffer: at least a block long.
    func load(block: Int, using buffer: inout [UInt8]) -> Bool {
        var done = 0
        while done < ContentHandle.blockBytes {
            let offset = block * ContentHandle.blockBytes + done
            let count = pread(descriptor, &buffer, min(ContentHandle.blockBytes - done, buffer.count), offset)
            if count == 0 { break }
            if count < 0, clinux_errno() != EINTR { return false }
            done += max(count, 0)
        }
        return true
    }
}

/// A `ContentFile` as a plain value, for the request path. It is valid while something else holds the file.
struct ContentHandle: BitwiseCopyable {
    /// The unit in which the page cache is examined and filled.
    static let blockBytes = 256 << 10

    fileprivate let owner: Unmanaged<ContentFile>
    fileprivate let descriptor: Int32
    let serial: UInt64
    fileprivate let address: UInt
    fileprivate let mappedBytes: Int

    /// Counts a reference.
    var file: ContentFile { owner.takeUnretainedValue() }

    /// Identifies a block among those of all files.
    @inline(__always) func key(ofBlock block: Int) -> UInt64 { serial << 24 &+ UInt64(truncatingIfNeeded: block) }

    /// Whether a block can be read without the disk. Returns false if that is unknown.
    func isCached(block: Int) -> Bool {
        let start = block * Self.blockBytes
        let count = min(Self.blockBytes, mappedBytes - start)
        guard count > 0 else { return false }
        // One byte for each page, of at least 4 KiB. The kernel leaves the bytes beyond the last page as they are.
        var pages = SIMD64<UInt8>(repeating: 1)
        let outcome = withUnsafeMutableBytes(of: &pages) {
            mincore(
                UnsafeMutableRawPointer(bitPattern: address + UInt(start)), count,
                $0.baseAddress?.assumingMemoryBound(to: UInt8.self))
        }
        return outcome == 0 && pages & SIMD64(repeating: 1) == SIMD64(repeating: 1)
    }

    /// Fills a range of a buffer. Returns false after a read error, or if the file ends earlier.
    @inline(__always) func read(at offset: Int, into range: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        pread(descriptor, pool.address(range), range.count, offset) == range.count
    }

    /// Sends bytes to a socket without copying them. The result is `ended` if the file can't supply them.
    @inline(__always) func send(at offset: Int, count: Int, to socket: Int32) -> Transfer {
        var offset = offset
        let sent = sendfile(socket, descriptor, &offset, count)
        if sent >= 0 { return sent > 0 ? .moved(sent) : .ended }
        switch clinux_errno() {
        case EAGAIN: return .wouldBlock
        case EIO, EINVAL, ENOMEM, EBADF: return .ended
        case let code: return .failed(code)
        }
    }
}

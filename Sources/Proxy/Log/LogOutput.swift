// LogOutput: writes log lines to stderr, stdout, a file or a syslog receiver. One thread only; calls may block.
//
// A line is written completely or not at all. Pipes, sockets and terminals get batches of whole lines of at most
// PIPE_BUF bytes, which a pipe writes atomically (pipe(7)). A partial write to a socket is completed before anything
// else is sent. After a partial write to a full disk, the file is truncated to its last complete line. `Wait` limits
// every wait.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc

/// Where the access log goes.
public enum LogTarget: Sendable, Equatable {
    case stderr
    case stdout
    /// A path. The file is created if it does not exist.
    case file(String)
    case syslog(SyslogReceiver)
}

struct LogOutput: ~Copyable {
    private var descriptor: Int32 = -1
    /// This output opened the descriptor, so it may close and truncate it. No other process shares the file
    /// description.
    private var isOwn = false
    private var isRegular = false
    /// Formats each line as a syslog message.
    private var syslog: SyslogWriter?
    private var isStream = false
    /// Whether the file is on a disk that it must not fill, and whether writing is paused for lack of space.
    private var sparesDisk = false
    private var isPausing = false
    /// The free space to preserve. On a small disk, a tenth of its size applies instead.
    private static let spareBytesMax: UInt64 = 64 << 20
    /// The timeout for connecting to a syslog receiver, in milliseconds.
    private static let connectMs: Int32 = 1_000

    /// The result of a write, in lines.
    struct Outcome {
        var written = 0
        var lost = 0
        /// The errno for the last lost lines; 0 if the reader did not read them in time.
        var code: Int32?
    }

    /// How long a write waits for a pipe's reader.
    struct Wait {
        /// When this descriptor becomes readable, the wait ends unless `keepsWaiting` returns true.
        var wake: Int32
        /// -1: for ever.
        var ms: Int32
        var keepsWaiting: () -> Bool
    }

    deinit { if isOwn { Glibc.close(descriptor) } }

    var isOpen: Bool { descriptor >= 0 }

    /// Opens a target in place of the current one. On failure, the current target stays open.
    /// - Parameter folder: if the log file is on the same disk as this directory, it leaves some space free.
    mutating func open(
        _ target: LogTarget, _ options: SyslogOptions = SyslogOptions(), sparing folder: String? = nil
    ) throws(SystemError) {
        var fresh: Int32
        var writer: SyslogWriter?
        switch target {
        case .stderr: fresh = 2
        case .stdout: fresh = 1
        case .file(let path):
            // Non-blocking, in case the path is a FIFO without a reader.
            fresh = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, 0o640)
            if fresh < 0 { throw SystemError(call: "open", code: clinux_errno()) }
        case .syslog(let receiver):
            fresh = try Self.connect(receiver)
            writer = SyslogWriter(receiver, options)
        }
        close()
        descriptor = fresh
        syslog = writer
        isStream = if case .syslog(.tcp) = target { true } else { false }
        isOwn = fresh > 2
        var status = stat()
        isRegular = fstat(fresh, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
        (sparesDisk, isPausing) = (false, false)
        if isRegular, let folder {
            var spared = stat()
            sparesDisk = stat(folder, &spared) == 0 && spared.st_dev == status.st_dev
        }
    }

    /// Whether the disk has enough free space. Resuming after a pause requires twice as much, so that logging does not
    /// flap as other files come and go.
    mutating func hasRoom() -> Bool {
        var disk = statvfs()
        guard sparesDisk, fstatvfs(descriptor, &disk) == 0 else { return true }
        let block = UInt64(disk.f_frsize)
        let spare = min(UInt64(disk.f_blocks) &* block / 10, Self.spareBytesMax)
        isPausing = UInt64(disk.f_bavail) &* block < (isPausing ? 2 * spare : spare)
        return !isPausing
    }

    private static func connect(_ receiver: SyslogReceiver) throws(SystemError) -> Int32 {
        let (address, type): (SocketAddress, UInt32)
        switch receiver {
        case .local:
            let descriptor = clinux_connect_unix_datagram(SyslogReceiver.localPath)
            if descriptor < 0 { throw SystemError(call: "connect", code: clinux_errno()) }
            return descriptor
        case .udp(let to): (address, type) = (to, SOCK_DGRAM.rawValue)
        case .tcp(let to): (address, type) = (to, SOCK_STREAM.rawValue)
        }
        let descriptor = try System.socket(address.isIPv6 ? AF_INET6 : AF_INET, type)
        var code = System.connect(descriptor, address)
        if code == EINPROGRESS {
            var poll = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
            code = Glibc.poll(&poll, 1, connectMs) == 1 ? System.pendingError(descriptor) : ETIMEDOUT
        }
        if code != 0 {
            System.close(descriptor)
            throw SystemError(call: "connect", code: code)
        }
        return descriptor
    }

    mutating func close() {
        if isOwn { Glibc.close(descriptor) }
        descriptor = -1
        isOwn = false
    }

    /// Writes whole lines.
    /// - Parameters:
    ///   - timeout: how long to wait for a reader.
    ///   - severity, name: the syslog severity and message ID.
    mutating func write(
        _ bytes: [UInt8], timeout: Wait, _ severity: SyslogSeverity = .info, name: String = "access"
    ) -> Outcome {
        if let syslog { return write(bytes, timeout, syslog, severity, name) }
        var outcome = Outcome()
        bytes.withUnsafeBytes { all in
            var at = 0
            while at < all.count {
                let end = pieceEnd(all, from: at)
                let piece = UnsafeRawBufferPointer(rebasing: all[at..<end])
                let lines = Self.lines(piece)
                let sent = write(piece, timeout, &outcome.code)
                let completeLines =
                    sent == piece.count ? lines : Self.lines(UnsafeRawBufferPointer(rebasing: piece[..<sent]))
                outcome.written += completeLines
                outcome.lost += lines - completeLines
                at = end
                guard sent == piece.count else {
                    outcome.lost += Self.lines(UnsafeRawBufferPointer(rebasing: all[at...]))
                    return
                }
                outcome.code = nil
            }
        }
        return outcome
    }

    /// Sends each line as a message.
    private mutating func write(
        _ bytes: [UInt8], _ timeout: Wait, _ syslog: SyslogWriter, _ severity: SyslogSeverity, _ name: String
    ) -> Outcome {
        var outcome = Outcome()
        let time = Int(System.wallMilliseconds() / 1_000)
        for line in bytes.split(separator: Bytes.lf) {
            guard isOpen else {
                outcome.lost += 1
                continue
            }
            let message = syslog.message(line, severity, name: name, time: time)
            var code: Int32?
            let count = message.withUnsafeBytes { send($0, timeout, &code) }
            if count == message.count {
                outcome.written += 1
                outcome.code = nil
                continue
            }
            outcome.lost += 1
            outcome.code = code
            // On a stream, the next message would be read as the rest of a partial one. Close, and reconnect later.
            if isStream || receiverIsGone(code) { close() }
        }
        return outcome
    }

    /// Whether the error means that the local syslog daemon has stopped or restarted.
    private func receiverIsGone(_ code: Int32?) -> Bool { code == ENOTCONN || code == ECONNRESET || code == EPIPE }

    /// The end of the next batch of whole lines.
    private func pieceEnd(_ bytes: UnsafeRawBufferPointer, from: Int) -> Int {
        let max = from + (isRegular ? 1 << 16 : LogFormat.lineBytesMax)
        if bytes.count <= max { return bytes.count }
        let end = bytes[from..<max].lastIndex(of: Bytes.lf)
        return end.map { $0 + 1 } ?? max
    }

    private static func lines(_ bytes: UnsafeRawBufferPointer) -> Int { bytes.count { $0 == Bytes.lf } }

    /// Writes one batch, waiting for the reader if necessary. Returns the bytes that remain written, which are always
    /// whole lines.
    private func write(_ piece: UnsafeRawBufferPointer, _ timeout: Wait, _ code: inout Int32?) -> Int {
        let count = send(piece, timeout, &code)
        return count == piece.count ? count : cutBack(piece, count)
    }

    /// Writes as much as the descriptor takes in time.
    private func send(_ piece: UnsafeRawBufferPointer, _ timeout: Wait, _ code: inout Int32?) -> Int {
        var at = 0
        while at < piece.count {
            // An inherited descriptor may be blocking. Polling first keeps the write from blocking.
            if !isRegular, !Self.isWritable(descriptor, timeout) {
                code = 0
                return at
            }
            let rest = UnsafeRawBufferPointer(rebasing: piece[at...])
            var count = Glibc.send(descriptor, rest.baseAddress, rest.count, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
            if count < 0, clinux_errno() == ENOTSOCK { count = Glibc.write(descriptor, rest.baseAddress, rest.count) }
            if count < 0 {
                let failure = clinux_errno()
                if failure == EINTR || failure == EAGAIN { continue }
                code = failure
                return at
            }
            at += count
        }
        return at
    }

    /// Waits until the descriptor is writable. Returns false if the wait times out or is cancelled.
    private static func isWritable(_ descriptor: Int32, _ timeout: Wait) -> Bool {
        while true {
            var polls = [
                pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0),
                pollfd(fd: timeout.wake, events: Int16(POLLIN), revents: 0),
            ]
            if poll(&polls, 2, timeout.ms) == 0 { return false }
            // An error or the reader's end shows in the write that follows.
            if polls[0].revents != 0 { return true }
            if polls[1].revents != 0, !timeout.keepsWaiting() { return false }
        }
    }

    /// Truncates the partial line that a failed write left behind. Returns the bytes of whole lines that were written.
    private func cutBack(_ piece: UnsafeRawBufferPointer, _ written: Int) -> Int {
        let completeBytes = (piece[..<written].lastIndex(of: Bytes.lf) ?? -1) + 1
        guard completeBytes < written, isOwn, isRegular else { return completeBytes }
        let end = lseek(descriptor, 0, SEEK_CUR)
        if end >= written - completeBytes { _ = ftruncate(descriptor, end - off_t(written - completeBytes)) }
        return completeBytes
    }
}

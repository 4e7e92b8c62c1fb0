// Console: writes text to stdout and stderr from any thread, in one write where the kernel allows it.
//
// A closed pipe (`triad watch | head`) isn't an error: the text is dropped and `out` returns false, so that a
// long-running command can stop. Call `ignoreBrokenPipes` first, or SIGPIPE kills the process.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc
import ProxySystem

package enum Console {
    /// Writes a line to stdout; false if the reader has closed it.
    @discardableResult
    package static func out(_ text: String) -> Bool { write(text + "\n", to: STDOUT_FILENO) }

    /// Writes to stdout as it is, without a line end.
    @discardableResult
    package static func raw(_ text: String) -> Bool { write(text, to: STDOUT_FILENO) }

    /// Writes a message to stderr, sanitized because it may contain untrusted text.
    package static func error(_ text: String) { write(Printable.lines(text) + "\n", to: STDERR_FILENO) }

    /// Writes to stderr without blocking; false if the text was dropped.
    package static func errorIfReady(_ text: String) -> Bool {
        // A pipe that polls writable takes PIPE_BUF bytes without blocking (POSIX); files always do.
        var poll = pollfd(fd: STDERR_FILENO, events: Int16(POLLOUT), revents: 0)
        guard text.utf8.count <= Int(PIPE_BUF), Glibc.poll(&poll, 1, 0) == 1, Int32(poll.revents) & POLLOUT != 0 else {
            return false
        }
        return writeAtOnce(text, to: STDERR_FILENO)
    }

    /// Writes to a pipe or socket without blocking, even if another thread or process has filled it since the last
    /// poll. Returns false if the write was incomplete. Writes of up to PIPE_BUF bytes are atomic.
    static func writeAtOnce(_ text: String, to descriptor: Int32) -> Bool {
        var text = text
        return text.withUTF8 { clinux_write_at_once(descriptor, $0.baseAddress, $0.count) == $0.count }
    }

    /// Makes writing to a closed pipe an error instead of a signal. At start; children inherit it.
    package static func ignoreBrokenPipes() { _ = signal(SIGPIPE, SIG_IGN) }

    /// Whether stderr goes to systemd's journal, which reads a line's priority at its beginning (sd-daemon(3)).
    package static let isJournal: Bool = {
        var status = stat()
        return fstat(STDERR_FILENO, &status) == 0
            && Environment.variable("JOURNAL_STREAM") == "\(status.st_dev):\(status.st_ino)"
    }()

    /// Whether stdout is a terminal.
    static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }

    /// Whether a user at a terminal can answer a prompt.
    package static var canAsk: Bool { isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 }

    /// True for an answer that begins with y.
    package static func ask(_ question: String) -> Bool {
        write(question, to: STDERR_FILENO)
        let answer = readLine()
        if answer == nil { write("\n", to: STDERR_FILENO) }
        return answer?.lowercased().hasPrefix("y") ?? false
    }

    @discardableResult
    private static func write(_ text: String, to descriptor: Int32) -> Bool {
        var text = text
        return text.withUTF8 { bytes in
            var done = 0
            while done < bytes.count {
                let rest = UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(bytes)[done...])
                let count = Glibc.write(descriptor, rest.baseAddress, rest.count)
                let code = clinux_errno()
                if count >= 0 {
                    done += count
                } else if code == EAGAIN {
                    // The terminal or pipe was made non-blocking, so wait until it is writable.
                    var poll = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                    _ = Glibc.poll(&poll, 1, 1000)
                } else if code != EINTR {
                    return false
                }
            }
            return true
        }
    }
}

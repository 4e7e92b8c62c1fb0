// EventJob: one run of an operator's command, on a thread that may block.
//
// The command gets its own session and process group, and the whole group is killed at the timeout. The command
// outlives this process, unless it is a query (`isQuestion`). Its standard error is drained, and the last line is
// included in the message if it fails.

import Glibc
import ProxySystem

package struct EventJob: Sendable, Equatable {
    package var command: [String]
    /// Milliseconds.
    package var timeoutMs: Int
    /// `NAME=value`
    package var environment: [String]
    /// The standard input: JSON with a trailing newline.
    package var input: [UInt8]
    /// Captures the last line of standard output, which is otherwise discarded.
    package var isQuestion: Bool

    package init(
        command: [String], timeoutMs: Int, environment: [String], input: [UInt8] = [], isQuestion: Bool = false
    ) {
        self.command = command
        self.timeoutMs = timeoutMs
        self.environment = environment
        self.input = input
        self.isQuestion = isQuestion
    }
}

extension EventJob {
    package enum End: Equatable {
        /// Success, with the last line of output if `isQuestion` is set.
        case done(String)
        /// Failure, with the reason and the last line of standard error.
        case failed(String)
        /// Killed at the timeout or on cancellation, with the command's path.
        case killed(String)
    }

    /// The polling interval for a running command.
    private static let pollMicroseconds: UInt32 = 10_000

    /// Runs the command and waits for it. The command inherits nothing from this process except `environment`.
    package func run(while isWanted: () -> Bool = { true }) -> End {
        var answer = OutputTail()
        return run(&answer, while: isWanted)
    }

    /// Also returns the beginning of a question's standard output, however the command ends.
    package func runKeepingOutput() -> (end: End, output: String) {
        var answer = OutputTail()
        let end = run(&answer) { true }
        return (end, String(decoding: answer.head, as: UTF8.self))
    }

    private func run(_ answer: inout OutputTail, while isWanted: () -> Bool) -> End {
        guard let program = command.first else { return .done("") }
        // A whole command line in one string may hold a password, and anonymous readers see some of these messages.
        let path = access(program, F_OK) == 0 || !program.contains(" ") ? program : "\(program.prefix { $0 != " " }) …"
        let child: ChildProcess
        do {
            child = try Subprocess.spawnCommand(program, command, environment, capturesOutput: isQuestion)
        } catch {
            return .failed("\(path) can't be started: \(error)")
        }
        _ = Subprocess.write(child.descriptor, input)
        // The end of the input.
        shutdown(child.descriptor, Int32(SHUT_WR))
        defer {
            System.close(child.descriptor)
            if isQuestion { System.close(child.output) }
        }
        let deadline = System.deadline(afterMs: timeoutMs)
        var words = OutputTail()
        while System.bootNanoseconds() < deadline, isWanted() {
            let end = Subprocess.end(of: child.process)
            words.listen(child.descriptor)
            if isQuestion { answer.listen(child.output) }
            if let end { return Self.classify(path, end, words.text, answer: answer.text) }
            usleep(Self.pollMicroseconds)
        }
        kill(-child.process, SIGKILL)
        // A process in uninterruptible sleep can't be killed now and is left behind. It is reaped when this one exits.
        for _ in 0..<100 where Subprocess.end(of: child.process) == nil { usleep(Self.pollMicroseconds) }
        return .killed(path)
    }

    /// - Parameter words: the last line of standard error; empty if there was none.
    private static func classify(_ path: String, _ end: Subprocess.End, _ words: String, answer: String) -> End {
        let words = words.isEmpty ? "" : ": \(words)"
        return switch end {
        case .exited(0): .done(answer)
        case .exited(127) where words.isEmpty: .failed("\(path) exited with 127: is it there, and executable?")
        case .exited(let code): .failed("\(path) exited with \(code)\(words)")
        case .signalled(let number): .failed("\(path) was ended by signal \(number)\(words)")
        }
    }
}

/// The tail of a command's output, and its beginning.
private struct OutputTail {
    static let bytesMax = 512
    static let headBytesMax = 64 << 10
    /// The most that one poll reads. A command that writes faster blocks.
    static let bytesPerPoll = 64 << 10

    private(set) var head: [UInt8] = []
    private var tail: [UInt8] = []

    /// Reads the available output without blocking.
    mutating func listen(_ descriptor: Int32) {
        var scratch = [UInt8](repeating: 0, count: 4096)
        for _ in 0..<(Self.bytesPerPoll / scratch.count) {
            let count = recv(descriptor, &scratch, scratch.count, Int32(MSG_DONTWAIT))
            guard count > 0 else { return }
            head += scratch.prefix(min(count, Self.headBytesMax - head.count))
            tail = Array((tail + scratch.prefix(count)).suffix(Self.bytesMax))
        }
    }

    /// The last line.
    var text: String { tail[...].lastLine }
}

extension ArraySlice<UInt8> {
    /// The last line of a command's output that isn't empty, as printable text.
    package var lastLine: String {
        let line = split(whereSeparator: { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }).last ?? []
        return String(decoding: line, as: UTF8.self).printable
    }
}

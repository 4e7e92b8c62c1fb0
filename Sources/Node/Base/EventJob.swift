// EventJob: one run of an operator's command, on a thread that may wait.
//
// The command gets a session and process group of its own, and is killed with all of its group when its time is over. It
// outlives this process if that ends meanwhile. What it says on standard error is read and forgotten, however much it is; the last
// line of a command that failed is told with its failure. One that is asked a question ends with this process.

import Glibc
import Proxy

package struct EventJob: Sendable, Equatable {
    package var command: [String]
    /// Milliseconds.
    package var timeoutMs: Int
    /// `NAME=value`
    package var environment: [String]
    /// JSON, with a line end.
    package var input: [UInt8]
    /// The last line of its standard output is wanted, which goes nowhere otherwise.
    package var isQuestion: Bool

    package init(
        command: [String], timeoutMs: Int, environment: [String], input: [UInt8] = [], isQuestion: Bool = false
    ) {
        (self.command, self.timeoutMs, self.environment, self.input) = (command, timeoutMs, environment, input)
        self.isQuestion = isQuestion
    }
}

extension EventJob {
    package enum End: Equatable {
        /// What a question was answered.
        case done(String)
        /// Why, with what it said last.
        case failed(String)
        /// At the timeout, or because nobody wanted it any more; which program.
        case killed(String)
    }

    /// Between two looks at a command that runs.
    private static let lookMicroseconds: UInt32 = 10_000

    /// Runs the command and waits for its end. It gets nothing of this process but the environment that is named.
    package func run(while isWanted: () -> Bool = { true }) -> End {
        guard let program = command.first else { return .done("") }
        // A whole command line in one string may hold a password, and anonymous readers see some of these messages.
        let path = access(program, F_OK) == 0 || !program.contains(" ") ? program : "\(program.prefix { $0 != " " }) …"
        let child: ChildProcess
        do {
            child = try Subprocess.spawnCommand(program, command, environment, isHeard: isQuestion)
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
        let deadline = HTTPCall.deadline(afterMs: timeoutMs)
        var (words, answer) = (LastWords(), LastWords())
        while System.bootNanoseconds() < deadline, isWanted() {
            let end = Subprocess.end(of: child.process)
            words.listen(child.descriptor)
            if isQuestion { answer.listen(child.output) }
            if let end { return Self.judge(path, end, words.text, answer: answer.text) }
            usleep(Self.lookMicroseconds)
        }
        kill(-child.process, SIGKILL)
        // A process that the kernel can't kill now (it waits for a disk) is left behind; it is reaped with this one.
        for _ in 0..<100 where Subprocess.end(of: child.process) == nil { usleep(Self.lookMicroseconds) }
        return .killed(path)
    }

    /// - Parameter words: the last it said; empty when it said nothing.
    private static func judge(_ path: String, _ end: Subprocess.End, _ words: String, answer: String) -> End {
        let words = words.isEmpty ? "" : ": \(words)"
        return switch end {
        case .exited(0): .done(answer)
        case .exited(127): .failed("\(path) exited with 127: is it there, and executable?")
        case .exited(let code): .failed("\(path) exited with \(code)\(words)")
        case .signalled(let number): .failed("\(path) was ended by signal \(number)\(words)")
        }
    }
}

/// The end of what a command says.
private struct LastWords {
    static let bytesMax = 512
    /// At each look; who says more has to wait.
    static let bytesPerLook = 64 << 10

    private var tail: [UInt8] = []

    /// Takes what is there; never waits.
    mutating func listen(_ descriptor: Int32) {
        var scratch = [UInt8](repeating: 0, count: 4096)
        for _ in 0..<(Self.bytesPerLook / scratch.count) {
            let count = recv(descriptor, &scratch, scratch.count, Int32(MSG_DONTWAIT))
            guard count > 0 else { return }
            tail = Array((tail + scratch.prefix(count)).suffix(Self.bytesMax))
        }
    }

    /// The last line.
    var text: String {
        let line = tail.split(whereSeparator: { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }).last ?? []
        return String(decoding: line, as: UTF8.self).printable
    }
}

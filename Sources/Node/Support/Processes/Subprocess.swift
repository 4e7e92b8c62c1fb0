// Subprocess: system calls for child processes, their socket pairs, network interfaces and the kill timer. Each
// function wraps one call, has no policy, and reads errno right after it.
//
// Any thread may use it. `spawn` blocks for the fraction of a millisecond until the child calls exec.
// Unsafe code is allowed in this file (see TidyTests).

package import CLinux
import Glibc
package import ProxySystem

/// The result of reading one packet, or the available bytes of a stream.
package enum ReadResult: Equatable {
    case bytes([UInt8])
    case nothing
    /// The other end is closed.
    case ended
    case failed(Int32)
}

/// A child process.
package struct ChildProcess {
    package var process: Int32
    /// Our end of the pair that is the child's standard input (and, for a tool, its standard error).
    package var descriptor: Int32
    /// Our end of the child's standard output, or -1 if that isn't captured.
    var output: Int32 = -1
    /// Our end of the pair that wakes a fence; -1 for other children.
    package var doorbell: Int32 = -1
}

package enum Subprocess {
    /// The number under which a child finds the descriptor that was passed to it as `keep`.
    package static let keptDescriptor: Int32 = 3

    /// Two joined local sockets, closed on exec; the first is non-blocking.
    /// - Parameter packets: preserves message boundaries (SOCK_SEQPACKET) instead of being a stream.
    static func pair(packets: Bool) throws(SystemError) -> (Int32, Int32) {
        var ends: [Int32] = [-1, -1]
        let type = packets ? SOCK_SEQPACKET : SOCK_STREAM
        if socketpair(AF_UNIX, Int32(type.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) < 0 {
            throw SystemError(call: "socketpair", code: clinux_errno())
        }
        _ = clinux_set_nonblocking(ends[0])
        return (ends[0], ends[1])
    }

    /// Starts the fence (the process that adds and removes the VIP). Its standard input is a packet pair, its
    /// `keptDescriptor` is the doorbell, and it shares our standard error.
    package static func spawnFence(program: String, environment: [String]) throws(SystemError) -> ChildProcess {
        let (doorbell, kept) = try pair(packets: false)
        defer { System.close(kept) }
        do throws(SystemError) {
            let (ours, theirs) = try pair(packets: true)
            var child = try spawn(
                program, ["triad", "fence"], environment, ours: ours, input: theirs, error: STDERR_FILENO, keep: kept,
                isTool: false)
            child.doorbell = doorbell
            return child
        } catch {
            System.close(doorbell)
            throw error
        }
    }

    /// Starts the scout (the process that runs checks, lookups and certificate orders), which dies with the calling
    /// thread. Its standard input is a stream pair, and it shares our standard error.
    /// - Parameter keep: passed to the child as descriptor 3.
    package static func spawnScout(program: String, options: [String], environment: [String], keep: Int32)
        throws(SystemError)
        -> ChildProcess
    {
        let (ours, theirs) = try pair(packets: false)
        return try spawn(
            program, ["triad", "scout"] + options, environment, ours: ours, input: theirs, error: STDERR_FILENO,
            keep: keep, isTool: true, restoresHugePages: true)
    }

    /// Starts a tool that reads commands: standard input and error are one stream pair. It is killed by the kernel when
    /// the calling thread ends, whatever state either is in.
    /// - Parameter keep: a descriptor that the tool inherits and so keeps open; -1 for none.
    package static func spawnTool(_ path: String, _ arguments: [String], keep: Int32) throws(SystemError)
        -> ChildProcess
    {
        let (ours, theirs) = try pair(packets: false)
        return try spawn(
            path, arguments,
            // WHY HOME: `nft -i` saves its command history there at exit, and loads it at startup.
            ["LC_ALL=C", "HOME=/dev/null", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"], ours: ours, input: theirs,
            error: theirs, keep: keep, isTool: true)
    }

    /// Starts an operator's command in its own session. Standard input and error are a stream pair, and standard output
    /// is discarded. The command inherits no other descriptor, so it can't flood our log.
    /// - Parameter capturesOutput: captures standard output too, and makes the command die with the calling thread.
    package static func spawnCommand(
        _ path: String, _ arguments: [String], _ environment: [String], capturesOutput: Bool = false
    ) throws(SystemError) -> ChildProcess {
        let (captured, output): (Int32, Int32) = try capturesOutput ? pair(packets: false) : (-1, -1)
        defer { if capturesOutput { System.close(output) } }
        do throws(SystemError) {
            let (ours, theirs) = try pair(packets: false)
            var child = try spawn(
                path, arguments, environment, ours: ours, input: theirs, output: output, error: theirs, keep: -1,
                isTool: false, restoresHugePages: true)
            child.output = captured
            return child
        } catch {
            if capturesOutput { System.close(captured) }
            throw error
        }
    }

    /// Starts a check's command under a supervisor (CLinux, Supervisor.h), which sends one report to the returned
    /// descriptor. Closing that descriptor kills the command.
    package static func spawnSupervised(
        _ arguments: [String], _ environment: [String], hidden: [String], timeoutMs: Int
    )
        throws(SystemError) -> ChildProcess
    {
        let (ours, theirs) = try pair(packets: true)
        defer { System.close(theirs) }
        let (process, code) = withCStrings(arguments) { arguments in
            withCStrings(environment) { environment in
                withCStrings(hidden) {
                    (clinux_supervise(arguments, environment, $0, Int32(clamping: timeoutMs), theirs), clinux_errno())
                }
            }
        }
        if process >= 0 { return ChildProcess(process: process, descriptor: ours) }
        System.close(ours)
        throw SystemError(call: "fork", code: code)
    }

    /// Runs a command and returns its output and exit status; nil if it is missing or times out. Blocks.
    package static func output(
        of program: String, _ arguments: [String], timeoutMs: UInt64, bytesMax: Int = 8 << 20
    ) -> (text: String, end: End)? {
        guard let path = find(program),
            // Redirects standard output to standard error, which is captured.
            let child = try? spawnCommand(
                "/bin/sh", ["sh", "-c", "exec \"$0\" \"$@\" >&2", path] + arguments, [pathEntry, "LC_ALL=C"])
        else { return nil }
        defer { System.close(child.descriptor) }
        let deadline = System.bootNanoseconds() + timeoutMs * 1_000_000
        var bytes: [UInt8] = []
        var isComplete = false
        while !isComplete, System.bootNanoseconds() < deadline, bytes.count < bytesMax {
            switch read(child.descriptor, max: 1 << 16) {
            case .bytes(let more): bytes += more
            case .nothing: usleep(1_000)
            case .ended, .failed: isComplete = true
            }
        }
        if !isComplete { kill(child.process, SIGKILL) }
        // The output is closed, so the command is about to exit.
        while true {
            if let end = end(of: child.process) {
                return isComplete ? (String(decoding: bytes, as: UTF8.self), end) : nil
            }
            usleep(1_000)
        }
    }

    /// Runs a tool with this input, and waits for it. Returns nil if it succeeds, or else the start of its error output.
    package static func feed(_ path: String, _ arguments: [String], _ input: String, timeoutMs: Int) -> String? {
        let child: ChildProcess
        do { child = try spawnTool(path, arguments, keep: -1) } catch { return "\(path) can't be started: \(error)" }
        defer { System.close(child.descriptor) }
        let deadline = System.deadline(afterMs: timeoutMs)
        var (rest, output) = (Array(input.utf8)[...], [UInt8]())
        while true {
            if System.bootNanoseconds() > deadline { kill(child.process, SIGKILL) }
            if !rest.isEmpty, case .moved(let count) = write(child.descriptor, Array(rest.prefix(1 << 16))) {
                rest = rest.dropFirst(count)
                if rest.isEmpty { shutdown(child.descriptor, Int32(SHUT_WR)) }
                continue
            }
            let end = end(of: child.process)
            while case .bytes(let more) = read(child.descriptor, max: 1 << 16) {
                output += more.prefix(1_024 - output.count)
            }
            if let end {
                return end == .exited(0) ? nil : output.isEmpty ? "\(end)" : String(decoding: output, as: UTF8.self)
            }
            usleep(1_000)
        }
    }

    private static func spawn(
        _ path: String, _ arguments: [String], _ environment: [String], ours: Int32, input: Int32, output: Int32 = -1,
        error: Int32, keep: Int32, isTool: Bool, restoresHugePages: Bool = false
    ) throws(SystemError) -> ChildProcess {
        let null = open("/dev/null", O_RDWR | O_CLOEXEC)
        defer {
            System.close(input)
            System.close(null)
        }
        let process = withCStrings(arguments) { arguments in
            withCStrings(environment) { environment in
                clinux_spawn(
                    path, arguments, environment, input, output < 0 ? null : output, error, keep,
                    isTool || output >= 0 ? SIGKILL : 0, isTool ? 0 : 1, restoresHugePages ? 1 : 0)
            }
        }
        if process < 0 {
            let code = clinux_errno()
            System.close(ours)
            throw SystemError(call: "vfork", code: code)
        }
        return ChildProcess(process: process, descriptor: ours)
    }

    private static func withCStrings<Result>(
        _ texts: [String], _ body: ([UnsafeMutablePointer<CChar>?]) -> Result
    ) -> Result {
        let copies: [UnsafeMutablePointer<CChar>?] = texts.map { strdup($0) } + [nil]
        defer { for copy in copies { free(copy) } }
        return body(copies)
    }

    /// Kills a child, even a stopped one, and closes our ends of its pairs.
    package static func destroy(_ child: ChildProcess) {
        kill(child.process, SIGKILL)
        disconnect(child)
    }

    /// Closes our ends of a child's pairs, and leaves it running.
    package static func disconnect(_ child: ChildProcess) {
        System.close(child.descriptor)
        if child.doorbell >= 0 { System.close(child.doorbell) }
    }

    /// Ignores the signals that a terminal or operator sends to a process group. Children inherit this.
    package static func ignoreSignals() {
        for number in [SIGINT, SIGTERM, SIGHUP, SIGUSR1, SIGPIPE] { signal(number, SIG_IGN) }
    }

    /// Reaps a child; false if it is still running.
    package static func reap(_ process: Int32) -> Bool { end(of: process) != nil }

    /// How a process ended.
    package enum End: Equatable, CustomStringConvertible {
        case exited(Int32)
        case signalled(Int32)

        package var description: String {
            switch self {
            case .exited(let status): "exit status \(status)"
            case .signalled(let number): "signal \(number), \(String(cString: strsignal(number)))"
            }
        }
    }

    /// Reaps a child and returns its status; nil if it is still running.
    package static func end(of process: Int32) -> End? {
        var status: Int32 = 0
        guard waitpid(process, &status, WNOHANG) != 0 else { return nil }
        let number = status & 0x7f
        return number == 0 ? .exited(status >> 8 & 0xff) : .signalled(number)
    }

    /// Like `end(of:)`, but waits up to a millisecond, for a child that has already closed its descriptors.
    package static func endSoon(of process: Int32) -> End? {
        for _ in 0..<10 {
            if let end = end(of: process) { return end }
            usleep(100)
        }
        return nil
    }

    /// Writes one packet, or a whole short text to a stream, without blocking.
    package static func write(_ descriptor: Int32, _ bytes: [UInt8]) -> Transfer {
        let count = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
        let code = clinux_errno()
        if count >= 0 { return .moved(count) }
        return code == EAGAIN || code == EINTR ? .wouldBlock : .failed(code)
    }

    package static func read(_ descriptor: Int32, max: Int) -> ReadResult {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: max) { buffer in
            let count = recv(descriptor, buffer.baseAddress, max, 0)
            let code = clinux_errno()
            if count > 0 { return .bytes(Array(buffer[..<count])) }
            if count == 0 { return .ended }
            return code == EAGAIN || code == EINTR ? .nothing : .failed(code)
        }
    }

    /// Sends one datagram and ignores errors, since callers repeat it.
    package static func send(_ descriptor: Int32, _ bytes: [UInt8], to peer: SocketAddress) {
        _ = bytes.withUnsafeBytes { System.send(descriptor, $0, to: peer) }
    }

    /// Finds a command in PATH only.
    package static func find(_ command: String) -> String? { find(command, in: searchPath) }

    /// - Parameter searchPath: directories with colons between them.
    package static func find(_ command: String, in searchPath: String) -> String? {
        for directory in searchPath.split(separator: ":") {
            let path = "\(directory)/\(command)"
            if access(path, X_OK) == 0 { return path }
        }
        return nil
    }

    /// This process's `PATH=…` entry, for a child that inherits no other variable.
    package static var pathEntry: String { "PATH=" + searchPath }

    package static var searchPath: String { getenv("PATH").map { String(cString: $0) } ?? "" }

    /// The state of a network interface; nil if there is none with that name.
    package static func interface(_ name: String) -> clinux_interface? {
        var found = clinux_interface()
        return clinux_find_interface(name, &found) == 0 ? found : nil
    }

    /// The name of an interface; nil when it is gone.
    package static func interfaceName(_ index: UInt32) -> String? {
        var name = [CChar](repeating: 0, count: Int(IF_NAMESIZE))
        guard if_indextoname(index, &name) != nil else { return nil }
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// The names of all interfaces of this network namespace.
    package static func interfaceNames() -> [String] {
        guard let list = if_nameindex() else { return [] }
        defer { if_freenameindex(list) }
        var names: [String] = []
        var entry = list
        while let name = entry.pointee.if_name {
            names.append(String(cString: name))
            entry += 1
        }
        return names
    }
}

/// A kernel timer that kills this process at a deadline, even while the process is stopped.
package struct KillTimer: ~Copyable {
    /// nil is a valid handle: glibc's timer handles are the kernel's numbers, which start at 0.
    private let timer: UnsafeMutableRawPointer?

    package init() throws(SystemError) {
        var made: UnsafeMutableRawPointer?
        if clinux_kill_timer(&made) < 0 { throw SystemError(call: "timer_create", code: clinux_errno()) }
        timer = made
    }

    /// - Parameter bootNanoseconds: CLOCK_BOOTTIME; 0 disarms.
    package func set(_ bootNanoseconds: UInt64) { _ = clinux_kill_timer_set(timer, bootNanoseconds) }
}

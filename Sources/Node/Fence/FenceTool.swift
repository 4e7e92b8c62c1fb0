// FenceTool: a long-running `ip` or `nft` process that reads the fence's commands, and the errors that it prints.
//
// Both tools execute one line at a time, in order, and print nothing on success: the kernel's notification is the
// confirmation. `ip -force -batch -` prints the error, then `Command failed -:N` with the line number. `nft -i` prints
// `Error: …` without a line number, so callers send it one line at a time. The kernel kills the tool when the fence
// dies. The fence's single thread owns this type, and no call blocks.

import CLinux
import NodeSupport
import ProxySystem

struct FenceTool: ~Copyable {
    enum Kind: Sendable {
        case ip, nft

        var name: String { self == .ip ? "ip" : "nft" }
        var package: String { self == .ip ? "iproute2" : "nftables" }
        var arguments: [String] { self == .ip ? ["ip", "-force", "-batch", "-"] : ["nft", "-i"] }
    }

    /// A failure reported by the tool.
    enum Failure: Equatable {
        case refused(id: UInt64, reason: String)
        case ended(reason: String)
    }

    private struct Line {
        let number: Int
        let id: UInt64
        let text: String
    }

    private static let linesKept = 64
    private static let outputBytesMax = 4096

    let kind: Kind
    private let path: String?
    private var child: ChildProcess?
    /// PIDs of killed tools that haven't been reaped yet.
    private var dying: [Int32] = []
    private var linesWritten = 0
    private var recent: [Line] = []
    private var output: [UInt8] = []
    private var errorLines: [String] = []

    init(_ kind: Kind) {
        self.kind = kind
        path = Subprocess.find(kind.name)
    }

    deinit { if let child { Subprocess.destroy(child) } }

    /// Readable when the tool has printed something. Changes with every start.
    var descriptor: Int32? { child?.descriptor }

    /// Starts the tool, and returns the reason if that fails.
    /// - Parameter keep: the packet socket, or -1. Closing its last reference blocks for 8 to 16 ms (packet_release
    ///   calls synchronize_net). That would delay killing the tool when the fence is killed, so the tool holds a second
    ///   reference.
    mutating func start(keep: Int32) -> String? {
        stop()
        guard let path else { return "no \(kind.name) on PATH: install \(kind.package)" }
        do throws(SystemError) {
            let started = try Subprocess.spawnTool(path, kind.arguments, keep: keep)
            child = started
            // A busy data plane must not delay the tool either.
            _ = clinux_raise_process(started.process)
        } catch {
            return "\(path) can't be started: \(error)"
        }
        linesWritten = 0
        recent = []
        output = []
        errorLines = []
        return nil
    }

    /// Kills the tool. Commands that it hasn't started never run. A command that is blocked in the kernel on the
    /// network configuration lock still completes; see `isGone`.
    mutating func stop() {
        if let child {
            Subprocess.destroy(child)
            dying.append(child.process)
        }
        child = nil
    }

    /// Whether all killed tools have exited, so that none of their commands can still take effect.
    mutating func isGone() -> Bool {
        dying.removeAll { Subprocess.reap($0) }
        return dying.isEmpty
    }

    /// Returns false if the tool isn't running or its input is full.
    mutating func write(_ text: String, id: UInt64) -> Bool {
        guard let child else { return false }
        let bytes = Array("\(text)\n".utf8)
        guard Subprocess.write(child.descriptor, bytes) == .moved(bytes.count) else { return false }
        linesWritten += 1
        if recent.count == Self.linesKept { recent.removeFirst() }
        recent.append(Line(number: linesWritten, id: id, text: text))
        return true
    }

    /// Returns the failures since the last call, in order.
    mutating func readFailures() -> [Failure] {
        // Reap early, because the PID may soon be reused.
        if !dying.isEmpty { _ = isGone() }
        var failures: [Failure] = []
        while let child {
            switch Subprocess.read(child.descriptor, max: Self.outputBytesMax) {
            case .bytes(let bytes): parse(bytes, &failures)
            case .nothing: return failures
            case .ended, .failed:
                let end = Subprocess.endSoon(of: child.process)
                let how = end.map { " (\($0))" } ?? ""
                let words = errorLines.isEmpty ? "" : ": \(errorLines.joined(separator: "; "))"
                if end == nil {
                    stop()
                } else {
                    System.close(child.descriptor)
                    self.child = nil
                }
                failures.append(.ended(reason: "\(kind.name) ended\(how)\(words)"))
            }
        }
        return failures
    }

    private mutating func parse(_ bytes: [UInt8], _ failures: inout [Failure]) {
        output += bytes
        while let end = output.firstIndex(of: UInt8(ascii: "\n")) {
            let text = String(decoding: output[..<end], as: UTF8.self)
            output.removeSubrange(...end)
            if kind == .nft {
                // Skip the lines after the error, which only show its position.
                guard let mark = text.firstRange(of: "Error: "), let line = recent.last else { continue }
                failures.append(.refused(id: line.id, reason: "nft: \(text[mark.upperBound...])"))
                continue
            }
            guard text.hasPrefix("Command failed "), let colon = text.lastIndex(of: ":"),
                let number = Int(text[text.index(after: colon)...])
            else {
                if errorLines.count < 4 { errorLines.append(text) }
                continue
            }
            let why = errorLines.joined(separator: "; ")
            errorLines = []
            guard let line = recent.first(where: { $0.number == number }) else { continue }
            failures.append(.refused(id: line.id, reason: "ip \(line.text): \(why)"))
        }
        if output.count > Self.outputBytesMax { output = [] }
    }
}

// Observer: the hidden command `triad observe` sends a thousand ARP or NDP probes per second for an address, and logs
// which host answered when. The lab treats whichever node answers as the VIP's owner, regardless of what it reports.
//
// The observer uses raw frames, never the kernel's neighbour cache. It runs at real-time priority if permitted, because
// nothing is known about the time in which it sends no probes. It logs such stalls.

import CLinux
import Glibc
package import NodeSupport
import Proxy

package enum Observer {
    package static let command = Subcommand(
        name: "observe",
        summary: "log which hosts answer ARP or NDP probes for an address (used by the demo and tests)",
        positionals: [.init(name: "ADDRESS")],
        options: [
            .value("interface", "NAME", "set the interface to probe on", required: true),
            .value(
                "log", "FILE", "write the replies to FILE, in the format described in AnswerTracker.swift",
                required: true),
            .value("every", "MICROSECONDS", "set the interval between probes (default 1000)"),
        ],
        hidden: true,
        run: { given throws(UsageError) in
            let address = given.required("ADDRESS")
            guard let target = SocketAddress(address: address, port: 0) else {
                throw UsageError("\"\(address)\": expected an IP address")
            }
            let every = try given.integer("every", in: 200...1_000_000) ?? 1000
            return observe(target, on: given.required("interface"), log: given.required("log"), everyUs: every)
        })

    /// Sends ARP requests or neighbour solicitations until the process is killed.
    private static func observe(_ target: SocketAddress, on name: String, log path: String, everyUs: Int) -> Int32 {
        do {
            guard let interface = Subprocess.interface(name) else {
                throw LabError("interface \(name) doesn't exist")
            }
            let log = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0o644)
            if log < 0 { throw LabError(call: "cannot write \(path)") }
            let bytes = interface.hardware
            let frames = ProbeFrames(
                target: target, hardware: [bytes.0, bytes.1, bytes.2, bytes.3, bytes.4, bytes.5])
            let socket = clinux_packet_listener(interface.index, frames.ethernetType)
            if socket < 0 { throw LabError(call: "packet socket") }
            _ = clinux_raise_priority()
            var watch = Watch(frames: frames, socket: socket, interface: interface.index, log: log)
            watch.run(every: UInt64(everyUs) * 1000)
        } catch {
            LabSystem.say("triad observe: \(error)\n", to: STDERR_FILENO)
            return 1
        }
    }

    private struct Watch {
        let frames: ProbeFrames
        let socket: Int32
        let interface: Int32
        let log: Int32
        private var tracker = AnswerTracker()
        private var scratch = [UInt8](repeating: 0, count: 1 << 16)
        private var frame: [UInt8] = []
        /// When the latest probes were sent, by slot.
        private var sent = [(probe: Int, at: UInt64)](repeating: (-1, 0), count: ProbeFrames.slots)
        private var probe = 0

        init(frames: ProbeFrames, socket: Int32, interface: Int32, log: Int32) {
            self.frames = frames
            self.socket = socket
            self.interface = interface
            self.log = log
        }

        /// The interval between the log's completeness markers.
        private static let reportEvery: UInt64 = 50_000_000
        /// A probe that is delayed by more than this is logged as a stall.
        private static let stallMin: UInt64 = 3_000_000

        mutating func run(every: UInt64) -> Never {
            var due = System.bootNanoseconds()
            var reportAt = due
            while true {
                readReplies()
                let now = System.bootNanoseconds()
                if now > due + Self.stallMin { tracker.stalled(from: due, to: now) }
                let bytes = frames.request(number: probe)
                sent[probe % ProbeFrames.slots] = (probe, now)
                _ = clinux_send_frame(socket, interface, bytes, bytes.count)
                // On one machine, the reply has arrived by the time the call returns.
                readReplies()
                probe += 1
                tracker.tick(sent: now)
                if now >= reportAt {
                    // Replies still in flight belong to probes within the grace period.
                    tracker.complete(at: now - AnswerTracker.graceNs, probes: probe)
                    reportAt = now + Self.reportEvery
                }
                write()
                due = max(due + every, System.bootNanoseconds())
                sleep(until: due)
            }
        }

        private mutating func readReplies() {
            while case .moved = receive() {
                switch frames.read(frame[...]) {
                case .answer(let station, let slot):
                    let which = sent[slot ?? (probe % ProbeFrames.slots)]
                    // An IPv6 reply belongs to the last probe sent, which may be `probe - 1`.
                    let last = slot == nil && which.probe != probe ? sent[(probe + 63) % ProbeFrames.slots] : which
                    guard last.probe >= 0 else { continue }
                    tracker.answered(station, probe: last.probe, sent: last.at, at: System.bootNanoseconds())
                case .announcement(let station, let kind):
                    tracker.announced(station, at: System.bootNanoseconds(), kind: kind)
                case nil: break
                }
            }
        }

        private mutating func receive() -> Transfer {
            frame.removeAll(keepingCapacity: true)
            return LabSystem.receive(socket, appendTo: &frame, scratch: &scratch)
        }

        private mutating func write() {
            let lines = tracker.drainLines()
            if !lines.isEmpty { LabSystem.say(lines.joined(separator: "\n") + "\n", to: log) }
        }

        private func sleep(until moment: UInt64) {
            var time = timespec(tv_sec: Int(moment / 1_000_000_000), tv_nsec: Int(moment % 1_000_000_000))
            _ = clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &time, nil)
        }
    }
}

// FenceInbox: the fence's end of its connection to the main process. Reads the commands, and decides when they wake the
// fence.
//
// The main process sends a hold with every heartbeat, but a gate needs renewing only about twice per lease. So the inbox
// can be paused: the command socket leaves the reactor, and holds queue up in it. The main process rings a second socket,
// the doorbell, for every command that can't wait, and its death closes both. The fence's single thread owns this type,
// and no call blocks.

import CLinux
import Glibc
import Gossip
import NodeSupport
import ProxySystem

struct FenceInbox: ~Copyable {
    /// A shorter lease isn't paused, because the fence would have too little time left to renew the gate.
    private static let leaseMin = Duration.milliseconds(100)

    /// nil: the main process is gone.
    private(set) var link: Int32? = STDIN_FILENO
    private var doorbell: Int32? = Subprocess.keptDescriptor
    private let token: Token
    /// When the pause ends; nil if every command wakes the fence.
    private(set) var deadline: Instant?
    /// The lease for which `deadline` was last computed.
    private var leaseEnd: Instant?

    init(on reactor: borrowing Reactor, token: Token, doorbellToken: Token) throws(SystemError) {
        _ = clinux_set_nonblocking(Subprocess.keptDescriptor)
        try reactor.registerForReading(STDIN_FILENO, token)
        try reactor.registerForReading(Subprocess.keptDescriptor, doorbellToken)
        self.token = token
    }

    /// Call when the reactor reports the doorbell, before `read`. In the other order a ring could be lost.
    mutating func answerDoorbell(on reactor: borrowing Reactor) {
        guard let doorbell else { return }
        switch Subprocess.read(doorbell, max: 256) {
        case .bytes, .nothing: break
        case .ended, .failed:
            reactor.unregister(doorbell)
            self.doorbell = nil
        }
    }

    /// Returns the waiting commands, oldest first. Of consecutive holds only the last one is returned.
    /// - Returns: `isClosed` is true once, when the main process has gone.
    mutating func read(on reactor: borrowing Reactor) -> (commands: [FenceCommand], isClosed: Bool) {
        var commands: [FenceCommand] = []
        while let link {
            switch Subprocess.read(link, max: FenceCommand.bytesMax) {
            case .bytes(let bytes):
                guard let command = FenceCommand.decoded(bytes) else { continue }
                if case .hold = command, case .hold = commands.last { commands.removeLast() }
                commands.append(command)
            case .nothing: return (commands, false)
            case .ended, .failed:
                reactor.unregister(link)
                System.close(link)
                (self.link, deadline) = (nil, nil)
                return (commands, true)
            }
        }
        return (commands, false)
    }

    /// Pauses for half of a newly renewed lease, or ends the pause. Call it before each wait.
    /// - Parameter end: the end of the lease that an open gate enforces; nil if there is no such gate.
    mutating func pace(leaseEnd end: Instant?, on reactor: borrowing Reactor, now: Instant) throws(SystemError) {
        guard let link else { return }
        let wasPaused = deadline != nil
        if end != leaseEnd {
            let left = end.map(now.duration(to:)) ?? .zero
            (leaseEnd, deadline) = (end, left >= Self.leaseMin ? now.advanced(by: left / 2) : nil)
        }
        if doorbell == nil || deadline.map({ now >= $0 }) == true { deadline = nil }
        if deadline != nil, !wasPaused { reactor.unregister(link) }
        if deadline == nil, wasPaused { try reactor.registerForReading(link, token) }
    }
}

// Reactor: one epoll instance and the events it reported. Each thread that does I/O owns one.
//
// To save system calls, descriptors are registered once, edge-triggered, for reading, writing and peer shutdown, and
// never modified. The owner reads or writes until `wouldBlock`. An event carries the token given at registration. The
// token's generation identifies stale events, for a descriptor that has since been closed and reused.
// Unsafe code is allowed in this file (see TidyTests).

public import CLinux
import Glibc

/// Identifies one registration: the kind of object, its slot in that kind's table, and the slot's generation.
public struct Token: Equatable, Hashable, Sendable {
    public let raw: UInt64

    /// - Parameters:
    ///   - kind: chosen by the reactor's owner, to dispatch on.
    ///   - slot: 0 ..< 2^24.
    @inlinable public init(kind: UInt8, slot: Int, generation: UInt32 = 0) {
        raw = UInt64(kind) << 56 | UInt64(slot & 0xff_ffff) << 32 | UInt64(generation)
    }

    @inlinable public init(raw: UInt64) { self.raw = raw }

    @inlinable public var kind: UInt8 { UInt8(raw >> 56) }
    @inlinable public var slot: Int { Int(raw >> 32 & 0xff_ffff) }
    @inlinable public var generation: UInt32 { UInt32(truncatingIfNeeded: raw) }
}

/// The epoll events reported for a descriptor.
public struct Readiness: OptionSet, Sendable {
    public let rawValue: UInt32
    @inlinable public init(rawValue: UInt32) { self.rawValue = rawValue }

    @inlinable public static var readable: Readiness { Readiness(rawValue: EPOLLIN.rawValue) }
    @inlinable public static var writable: Readiness { Readiness(rawValue: EPOLLOUT.rawValue) }
    /// The peer closed its sending side (or all of it).
    @inlinable public static var peerClosed: Readiness { Readiness(rawValue: EPOLLRDHUP.rawValue) }
    @inlinable public static var hungUp: Readiness { Readiness(rawValue: EPOLLHUP.rawValue) }
    @inlinable public static var failed: Readiness { Readiness(rawValue: EPOLLERR.rawValue) }
}

public struct Reactor: ~Copyable {
    @usableFromInline let epoll: Int32
    @usableFromInline let events: UnsafeMutableBufferPointer<epoll_event>

    /// The most events returned by one wait. Further ready events come first in the next wait.
    @inlinable public var eventsMax: Int { events.count }

    /// - Parameter eventsMax: events taken from the kernel per wait.
    public init(eventsMax: Int = 256) throws(SystemError) {
        epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        if epoll < 0 { throw SystemError(call: "epoll_create1", code: clinux_errno()) }
        events = .allocate(capacity: eventsMax)
        events.initialize(repeating: epoll_event())
    }

    deinit {
        System.close(epoll)
        events.deallocate()
    }

    /// Registers for reading, writing and peer shutdown, edge-triggered. Closing the descriptor unregisters it.
    public func register(_ descriptor: Int32, _ token: Token) throws(SystemError) {
        try register(
            descriptor, token, EPOLLIN.rawValue | EPOLLOUT.rawValue | EPOLLRDHUP.rawValue | EPOLLET.rawValue)
    }

    /// Registers for reading only, level-triggered: for descriptors read a little at a time (listeners, mailboxes).
    public func registerForReading(_ descriptor: Int32, _ token: Token) throws(SystemError) {
        try register(descriptor, token, EPOLLIN.rawValue)
    }

    private func register(_ descriptor: Int32, _ token: Token, _ interest: UInt32) throws(SystemError) {
        var event = epoll_event(events: interest, data: epoll_data_t(u64: token.raw))
        if epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &event) < 0 {
            throw SystemError(call: "epoll_ctl", code: clinux_errno())
        }
    }

    /// Unregisters a descriptor without closing it.
    public func unregister(_ descriptor: Int32) { remote.unregister(descriptor) }

    /// Lets another thread unregister descriptors, for as long as the reactor lives.
    public struct Remote: Sendable, BitwiseCopyable {
        fileprivate let epoll: Int32

        public func unregister(_ descriptor: Int32) {
            var event = epoll_event()
            _ = epoll_ctl(epoll, EPOLL_CTL_DEL, descriptor, &event)
        }
    }

    public var remote: Remote { Remote(epoll: epoll) }

    /// Waits for events and returns their number, or 0 on timeout or interruption. Read them with `event(at:)`.
    /// - Parameters:
    ///   - timeoutMs: -1 waits for ever.
    ///   - most: the most events to return, above 0.
    @inlinable public func wait(timeoutMs: Int32, most: Int = .max) -> Int {
        let count = clinux_wait(epoll, events.baseAddress, Int32(min(most, events.count)), timeoutMs)
        return count < 0 ? 0 : Int(count)
    }

    /// - Parameter index: less than the result of the last `wait`.
    @inlinable public func event(at index: Int) -> (token: Token, readiness: Readiness) {
        let event = events[index]
        return (Token(raw: event.data.u64), Readiness(rawValue: event.events))
    }
}

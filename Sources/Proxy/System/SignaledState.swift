// SignaledState: state that threads share under a lock, with an eventfd that tells a reader about changes.
//
// System calls happen outside the lock. WHY a class: as a noncopyable struct compiled with -O, its deinit did not run in
// unoptimized modules, which leaked the descriptor.

import Glibc
public import Synchronization

public final class SignaledState<State: Sendable>: Sendable {
    /// Readable from a `signal` until the next `drain`.
    public let descriptor: Int32
    @usableFromInline let state: Mutex<State>

    public init(_ state: State) throws(SystemError) {
        descriptor = try System.eventDescriptor()
        self.state = Mutex(state)
    }

    deinit { System.close(descriptor) }

    /// Accesses the state without touching the descriptor.
    @inlinable public func withLock<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
        state.withLock { body(&$0) }
    }

    public func signal() { System.signal(descriptor) }

    public func drain() { System.drain(descriptor) }

    /// Changes the state, and wakes the reader.
    @inlinable public func post<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
        defer { signal() }
        return withLock(body)
    }

    /// Accesses the state as its reader. It drains first, so that a concurrent `post` is never missed.
    @inlinable public func take<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
        drain()
        return withLock(body)
    }

    /// Blocks until the descriptor is readable, or for `timeoutMs` unless that is negative. It may return early.
    public func wait(timeoutMs: Int32 = -1) {
        var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        _ = poll(&entry, 1, timeoutMs)
    }
}

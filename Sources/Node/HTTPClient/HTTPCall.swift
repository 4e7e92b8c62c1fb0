// HTTPCall: one blocking HTTP request on its own connection, for commands and for threads that may block. One deadline
// covers the whole request. It doesn't follow redirects or reuse connections.

import CLinux
import Glibc
package import NodeSupport
package import Proxy

/// Why a request got no response, as a message for users.
package struct HTTPError: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// The connection was refused.
    package var isRefused: Bool
    /// The other side's certificate isn't accepted, or it refuses TLS.
    package var isTrust: Bool
    /// The request was sent, so the other side may have acted on it.
    package var wasSent = false
    /// The other side ended the connection before its first byte, as a TLS port does after a plain request.
    package var isClosedWithoutResponse = false

    package init(description: String, isRefused: Bool = false, isTrust: Bool = false) {
        (self.description, self.isRefused, self.isTrust) = (description, isRefused, isTrust)
    }
}

package struct HTTPAnswer: Sendable {
    package var status: Int
    package var body: [UInt8]
    /// The parser, which holds the response's headers.
    let response: ResponseReader

    package var text: String { String(decoding: body, as: UTF8.self) }

    /// - Parameter name: in lower case.
    package func field(_ name: String) -> String? { response.field(name) }

    /// Enough for the status of the largest site.
    package static let statusBytesMax = 128 << 20
}

package struct HTTPCall {
    package static let bodyBytesMax = 16 << 20

    var timeoutMs: Int
    /// A longer response body is an error.
    var bodyBytesMax: Int
    /// If false, the call returns after the response head.
    var readsBody: Bool
    /// Called once if no response has arrived after `afterMs`.
    var onSilence: (afterMs: Int, notify: () -> Void)?
    /// Called with the socket once the request has been sent.
    package var onSent: ((Int32) -> Void)?

    package init(
        timeoutMs: Int = 5000, bodyBytesMax: Int = Self.bodyBytesMax, readsBody: Bool = true,
        onSilence: (afterMs: Int, notify: () -> Void)? = nil
    ) {
        (self.timeoutMs, self.bodyBytesMax, self.readsBody) = (timeoutMs, bodyBytesMax, readsBody)
        self.onSilence = onSilence
    }

    /// - Parameters:
    ///   - tls: nil for plain HTTP.
    ///   - accepts: called after the handshake, before anything is sent; returns a reason to reject the peer.
    ///   - deadline: on the `System.bootNanoseconds` clock.
    package func send(
        _ request: [UInt8], to address: SocketAddress, over tls: TLSClient?, deadline: UInt64,
        accepts: (TLSPeer?) -> String? = { _ in nil }
    ) throws(HTTPError) -> HTTPAnswer {
        var channel = try connect(address, deadline)
        defer { channel.close() }
        if let tls { try secure(&channel, tls, address, deadline, accepts) }
        try write(&channel, request, deadline)
        onSent?(channel.descriptor)
        do { return try read(&channel, deadline) } catch {
            var problem = error
            problem.wasSent = true
            throw problem
        }
    }

    /// The same over a socket that is connected or connecting. It closes the socket.
    package func send(_ request: [UInt8], on descriptor: Int32, deadline: UInt64) throws(HTTPError) -> HTTPAnswer {
        var channel = Channel(descriptor)
        defer { channel.close() }
        try write(&channel, request, deadline)
        return try read(&channel, deadline)
    }

    /// Opens a connection, and closes it without a request.
    package func canConnect(to address: SocketAddress) -> Bool {
        let channel = try? connect(address, System.deadline(afterMs: timeoutMs))
        channel?.close()
        return channel != nil
    }

    private func connect(_ address: SocketAddress, _ deadline: UInt64) throws(HTTPError) -> Channel {
        let channel: Channel
        do { channel = Channel(try System.socket(address.family, SOCK_STREAM.rawValue)) } catch {
            throw HTTPError(description: error.description)
        }
        Self.watch(channel.descriptor)
        var code = System.connect(channel.descriptor, address)
        if code == 0 {
            guard wait(channel, POLLOUT, deadline) else {
                channel.close()
                throw HTTPError(description: "no connection within \(Quantity.text(.milliseconds(timeoutMs)))")
            }
            code = channel.pendingError
        }
        if code != 0 {
            channel.close()
            throw HTTPError(description: System.explain(code).lowercased(), isRefused: code == ECONNREFUSED)
        }
        return channel
    }

    private func secure(
        _ channel: inout Channel, _ client: TLSClient, _ address: SocketAddress, _ deadline: UInt64,
        _ accepts: (TLSPeer?) -> String?
    ) throws(HTTPError) {
        guard let session = client.open(channel.descriptor, address: address) else {
            throw HTTPError(description: "no memory for TLS")
        }
        channel.secure(by: session)
        while true {
            switch channel.shakeHands() {
            case .pending: guard wait(channel, POLLIN, deadline) else { throw late }
            case .failed(.notTLS): throw HTTPError(description: "not TLS; use http:// in the URL, or another port")
            case .failed(let failure): throw HTTPError(description: "\(failure)", isTrust: true)
            case .complete:
                if let problem = accepts(session.peer) { throw HTTPError(description: problem, isTrust: true) }
                return
            }
        }
    }

    /// Enables TCP keepalive, so that a dead peer is noticed after 20s instead of at the deadline.
    private static func watch(_ descriptor: Int32) {
        let tcp = Int32(IPPROTO_TCP)
        let options: [(Int32, Int32, Int32)] = [
            (SOL_SOCKET, SO_KEEPALIVE, 1), (tcp, TCP_KEEPIDLE, 5), (tcp, TCP_KEEPINTVL, 5), (tcp, TCP_KEEPCNT, 3),
        ]
        // If an option fails, the call only waits longer.
        for (level, name, value) in options { try? System.setOption(descriptor, level, name, value) }
    }

    private func write(_ channel: inout Channel, _ bytes: [UInt8], _ deadline: UInt64) throws(HTTPError) {
        var sent = 0
        while sent < bytes.count {
            switch channel.send(bytes, from: sent) {
            case .moved(let count): sent &+= count
            case .wouldBlock:
                guard wait(channel, POLLOUT, deadline) else { throw late }
            // The peer may have rejected the request early, and its response can still be read.
            case .ended, .failed: return
            }
        }
    }

    private func read(_ channel: inout Channel, _ deadline: UInt64) throws(HTTPError) -> HTTPAnswer {
        if let onSilence {
            let notifyAt = min(System.deadline(afterMs: onSilence.afterMs), deadline)
            if !wait(channel, POLLIN, notifyAt) { onSilence.notify() }
        }
        var response = ResponseReader(
            readsBodyOf: readsBody ? StatusRanges([200...599]) : nil, bodyBytesMax: bodyBytesMax)
        var hasReceived = false
        func failure(_ text: String, isClosed: Bool) -> HTTPError {
            var error = HTTPError(description: text)
            error.isClosedWithoutResponse = isClosed
            return error
        }
        while true {
            var bytes: [UInt8] = []
            let outcome: ResponseReader.Outcome
            switch channel.receive(onto: &bytes, atMost: 64 << 10) {
            case .moved:
                hasReceived = true
                outcome = response.read(bytes)
            case .wouldBlock:
                guard wait(channel, POLLIN, deadline) else { throw late }
                continue
            case .ended: outcome = response.end()
            case .failed(let code):
                throw failure(System.explain(code).lowercased(), isClosed: !hasReceived && code == ECONNRESET)
            }
            switch outcome {
            case .needMore: continue
            case .refused(let why): throw failure(why, isClosed: !hasReceived)
            case .status(let status):
                if response.isCut {
                    throw HTTPError(description: "the response is larger than \(Quantity.text(bytes: bodyBytesMax))")
                }
                return HTTPAnswer(status: status, body: response.body, response: response)
            }
        }
    }

    /// Resolves the name, and tries its addresses until one responds.
    package func send(_ request: [UInt8], to host: HostName, over tls: TLSClient?) throws(HTTPError) -> HTTPAnswer {
        try firstResponse(of: host) { address, deadline throws(HTTPError) in
            try send(request, to: address, over: tls, deadline: deadline)
        }
    }

    /// The same for another protocol over TCP, whose response is read until `isComplete` accepts it.
    package func sendRaw(
        _ request: [UInt8], to host: HostName, until isComplete: ([UInt8]) -> Bool
    ) throws(HTTPError) -> [UInt8] {
        try firstResponse(of: host) { address, deadline throws(HTTPError) in
            var channel = try connect(address, deadline)
            defer { channel.close() }
            try write(&channel, request, deadline)
            var bytes: [UInt8] = []
            while !isComplete(bytes) {
                var problem = late
                switch channel.receive(onto: &bytes, atMost: 64 << 10) {
                case .moved: continue
                case .wouldBlock: if wait(channel, POLLIN, deadline) { continue }
                case .ended, .failed: problem.description = "the connection was closed without a response"
                }
                problem.wasSent = true
                throw problem
            }
            return bytes
        }
    }

    /// Each address gets its own timeout, because one may be unreachable.
    private func firstResponse<Response>(
        of host: HostName, _ call: (SocketAddress, _ deadline: UInt64) throws(HTTPError) -> Response
    ) throws(HTTPError) -> Response {
        let addresses: [SocketAddress]
        do { addresses = try NameLookup.servers(of: host) } catch { throw HTTPError(description: error.description) }
        var last = HTTPError(description: "its name has no IP address")
        for address in addresses {
            do { return try call(address, System.deadline(afterMs: timeoutMs)) } catch {
                if !last.wasSent { last = error }
            }
        }
        throw last
    }

    private var late: HTTPError {
        HTTPError(description: "no response within \(Quantity.text(.milliseconds(timeoutMs)))")
    }

    /// False when the deadline came first.
    private func wait(_ channel: Channel, _ events: Int32, _ deadline: UInt64) -> Bool {
        while true {
            let now = System.bootNanoseconds()
            guard now < deadline else { return false }
            var entry = pollfd(fd: channel.descriptor, events: Int16(truncatingIfNeeded: events), revents: 0)
            let left = Int32(clamping: (deadline &- now +| 999_999) / 1_000_000)
            if poll(&entry, 1, left) > 0 { return true }
        }
    }
}

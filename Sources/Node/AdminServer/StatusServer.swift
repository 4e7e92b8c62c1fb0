// StatusServer: the small HTTP/1.1 server of the status port, on the control thread's reactor.
//
// It never blocks, never reads a file, makes no view, and holds no more than its limits say. What it can't know it asks for:
// views come out of `drainViews` and wait for `respond`, changes come out of `drainAdminRequests` and wait for
// `answer`. Owned by the control thread, which sends a large answer piece by piece.
//
//   connection     goes to        when
//   reading        waiting        a whole request needs a view or the daemon's answer
//   reading        writing        it can be answered at once, or was refused
//   reading        its turn       it has a token or password, and the last ones from its address were wrong (StatusGuesses)
//   reading        uploading      the head of a long request is authenticated, and no other upload is in progress
//   waiting        writing        the answer came, or `AdminRequest.answerNs` passed (504)
//   waiting        streaming      /events: the head is sent, events follow as they happen
//   waiting        watching       /live: the head is sent, the page follows whenever `show` is called
//   writing        reading        all sent and the connection is kept
//   writing        lingering      all sent to a refused request: read and forget, so that the answer isn't lost to a reset
//   any            closed         peer gone, or its deadline passed
//
// One request at a time is worked on; pipelined ones wait in the buffer.

import CLinux
import Glibc
import Gossip
package import NodeAdminAPI
package import NodeConfiguration
package import NodeStatus
package import NodeSupport
package import Proxy

package final class StatusServer {
    package var access: StatusAccess
    /// nil: clients speak clear text.
    package var tls: TLSServer?
    /// TLS handshakes since the last tick: each takes up to a millisecond and a half, and heartbeats mustn't wait for many.
    private var handshakes = 0
    private let connectionKind: UInt8
    package var listeners: StatusListeners
    private var connections: [StatusConnection] = []
    private var guesses = StatusGuesses()
    private var challenges = Challenges()
    /// The upload that is being read or processed. Each may take tens of megabytes, so there is one at a time.
    private var upload: AdminTicket?
    private var adminRequests: [(AdminTicket, AdminRequest)] = []
    /// Answers made so far.
    private var answers = 0
    /// Answers sent since the start.
    private(set) var requests: UInt64 = 0
    /// Connections since the start that there was no place for.
    package private(set) var turnedAway: UInt64 = 0
    /// Wrong admin tokens and passwords since the start.
    package var denied: UInt64 { guesses.count }

    package init(listenerKind: UInt8, connectionKind: UInt8, access: StatusAccess) {
        listeners = StatusListeners(kind: listenerKind)
        self.connectionKind = connectionKind
        self.access = access
    }

    deinit {
        for connection in connections where connection.isOpen { connection.channel.close() }
    }

    // MARK: - Events from the reactor and the clock

    /// When `tick` is next due, in nanoseconds of CLOCK_BOOTTIME.
    package var deadline: UInt64? {
        var earliest = listeners.pausedUntilNs ?? .max
        for connection in connections where connection.isOpen {
            earliest = min(earliest, connection.goesOn ? 0 : connection.deadlineNs)
        }
        return nextUpload != nil ? 0 : earliest == .max ? nil : earliest
    }

    package func tick(now: UInt64, reactor: borrowing Reactor) {
        handshakes = 0
        for slot in connections.indices where connections[slot].isOpen {
            if connections[slot].deadlineNs <= now {
                expire(slot, now: now)
            } else if connections[slot].goesOn {
                pump(slot, now: now)
            }
        }
        startNextUpload(now: now)
        listeners.resume(now: now, reactor: reactor)
    }

    private func expire(_ slot: Int, now: UInt64) {
        switch connections[slot].phase {
        case .waitingForAnswer, .waitingForView, .takenView:
            // Closed after this, so that a late answer can't be taken for that of another request.
            connections[slot].keepsAlive = false
            let text = "no answer from the cluster in time: the change may or may not have been made"
            let isChange = connections[slot].phase == .waitingForAnswer
            reply(
                slot, isChange ? .admin(504, text) : StatusResponse(504, "the answer took too long; try again"),
                now: now)
        case .waitingForTurn: checkNextCredential(slot, now: now)
        case .waitingToUpload:
            refuse(slot, .admin(503, "other uploads are in progress, and nothing changed; try again"), now: now)
            pump(slot, now: now)
        case .streaming, .watching: send(slot, Array(":\n\n".utf8), now: now)
        case .reading where !connections[slot].input.isEmpty, .uploading:
            refuse(slot, status: 408, text: "the request took too long", now: now)
            pump(slot, now: now)
        default: close(slot)
        }
    }

    /// An event of the listeners' or the connections' token kind; stale ones are recognised.
    package func handle(_ token: Token, _ readiness: Readiness, now: UInt64, reactor: borrowing Reactor) {
        if token.kind == listeners.kind {
            accept(Int32(token.slot), now: now, reactor: reactor)
            return
        }
        let slot = token.slot
        guard slot < connections.count, connections[slot].isOpen, connections[slot].generation == token.generation
        else { return }
        if readiness.contains(.failed) || readiness.contains(.hungUp) { return close(slot) }
        if readiness.contains(.peerClosed) { connections[slot].isPeerClosed = true }
        pump(slot, now: now)
    }

    // MARK: - What the daemon supplies

    /// Views that connections wait for, each once; to be made from what is known now, for `respond`. Who asks for one later
    /// gets a later one.
    package func drainViews(where isWanted: (StatusView) -> Bool) -> [StatusView] {
        var views: [StatusView] = []
        for slot in connections.indices {
            guard case .waitingForView(let view) = connections[slot].phase, isWanted(view) else { continue }
            connections[slot].phase = .takenView(view)
            if !views.contains(view) { views.append(view) }
        }
        return views
    }

    /// Answers those whose view was taken.
    package func respond(_ view: StatusView, _ response: StatusResponse, now: UInt64) {
        answers += 1
        if !view.isProbe { makeRoom(for: response.body.count) }
        for slot in connections.indices where connections[slot].phase == .takenView(view) {
            if view.isStream {
                startStream(slot, view, response, now: now)
            } else {
                reply(slot, response, now: now)
            }
        }
    }

    /// Cuts off the readers of the oldest answers when more than `Limit.unreadBytes` would wait for slow readers.
    private func makeRoom(for bytes: Int) {
        var unread: [Int: Int] = [:]
        for connection in connections where connection.heldBytes > 0 {
            unread[connection.answer] = connection.heldBytes
        }
        var sum = unread.values.reduce(bytes, +)
        for (answer, size) in unread.sorted(by: { $0.key < $1.key }) where sum > Limit.unreadBytes {
            for slot in connections.indices where connections[slot].heldBytes > 0 && connections[slot].answer == answer
            {
                close(slot)
            }
            sum -= size
        }
    }

    /// Authorized changes since the last call; each wants an `answer`.
    package func drainAdminRequests() -> [(AdminTicket, AdminRequest)] { exchange(&adminRequests, with: []) }

    /// What became of a change. A ticket whose client has gone is ignored.
    /// - Parameters:
    ///   - status: 200 done, 202 under way, 404 no such server or node, 409 not possible as things are, 503 no leader.
    ///   - text: one line for people.
    package func answer(_ ticket: AdminTicket, status: Int, text: String, now: UInt64) {
        answer(ticket, .admin(status, text), now: now)
    }

    package func answer(_ ticket: AdminTicket, _ response: StatusResponse, now: UInt64) {
        let slot = ticket.slot
        if upload == ticket { upload = nil }
        guard connections[slot].isOpen, connections[slot].generation == ticket.generation,
            connections[slot].phase == .waitingForAnswer
        else { return }
        reply(slot, response, now: now)
    }

    /// The client has closed the connection, or only its own side of it.
    package func hasDisconnected(_ ticket: AdminTicket) -> Bool {
        connections[ticket.slot].generation != ticket.generation || connections[ticket.slot].isPeerClosed
    }

    /// Where a request that `drainAdminRequests` has returned came from; nil if its connection is closed.
    package func origin(of ticket: AdminTicket) -> RequestOrigin? {
        connections[ticket.slot].generation == ticket.generation ? connections[ticket.slot].origin : nil
    }

    /// Sends events to the open streams, as they happen.
    package func publish(_ events: [StatusEvent], now: UInt64) {
        guard !events.isEmpty, connections.contains(where: { $0.isOpen && $0.phase == .streaming }) else { return }
        let (whole, cut) = (
            StatusView.messages(events, seesClients: true), StatusView.messages(events, seesClients: false)
        )
        for slot in connections.indices where connections[slot].isOpen && connections[slot].phase == .streaming {
            let bytes = connections[slot].stream.seesClients ? whole : cut
            if connections[slot].unsent + bytes.count > Limit.streamBacklogBytes {
                close(slot)
            } else {
                send(slot, bytes, now: now)
            }
        }
    }

    /// The different live pages that have readers, each given by its opened backends.
    package var livePages: [[String]] { Array(Set(connections.filter { $0.phase == .watching }.map(\.stream.opened))) }

    /// Sends the page to those who look at it live. Who hasn't taken the last one yet gets a later one instead.
    package func show(_ frame: [UInt8], opened: [String] = [], now: UInt64) {
        for slot in connections.indices where connections[slot].isOpen && connections[slot].phase == .watching {
            if connections[slot].unsent == 0, connections[slot].stream.opened == opened { send(slot, frame, now: now) }
        }
    }

    // MARK: - Connections

    private func accept(_ listener: Int32, now: UInt64, reactor: borrowing Reactor) {
        // A few at a time: the listener is level-triggered, and heartbeats must not wait behind a flood.
        for _ in 0..<8 {
            guard listeners.has(listener) else { return }
            var peer = SocketAddress.nowhere
            let (accepted, code) = System.accept(listener, &peer)
            guard let descriptor = accepted else {
                if code == EMFILE || code == ENFILE || code == ENOMEM || code == ENOBUFS {
                    listeners.pause(now: now, reactor: reactor)
                }
                return
            }
            let origin = RequestOrigin(client: peer, server: System.localAddress(descriptor), isTLS: tls != nil)
            guard let slot = acquireSlot(for: origin) else {
                turnedAway += 1
                let full = Self.full
                var channel = Channel(descriptor)
                _ = channel.send(full.head(keepsAlive: false) + full.body, from: 0)
                channel.close()
                continue
            }
            connections[slot].openedNs = now
            connections[slot].channel = Channel(descriptor)
            if let session = tls?.open(descriptor) {
                connections[slot].channel.secure(by: session)
                connections[slot].isShaking = true
            }
            connections[slot].deadlineNs = now + Limit.requestNs
            let token = Token(kind: connectionKind, slot: slot, generation: connections[slot].generation)
            do { try reactor.register(descriptor, token) } catch { close(slot) }
        }
    }

    private static var full: StatusResponse { StatusResponse(503, "too many connections to the status port") }

    /// A free slot, if need be that of a connection that gives way; nil: none.
    private func acquireSlot(for origin: RequestOrigin) -> Int? {
        let (source, isMachine) = (origin.client.source, origin.hasMachineAddress)
        let isPeer = !isMachine && access.peers.contains(where: origin.client.hasSameHost)
        for pool in StatusConnection.Pool.allCases where (pool != .machine || isMachine) && (pool != .peers || isPeer) {
            if connections.count(where: { $0.isOpen && $0.pool == pool }) >= pool.count {
                guard let slot = connections.slotToEvict(to: source, in: pool) else { continue }
                close(slot)
            }
            let slot = connections.firstIndex { !$0.isOpen } ?? connections.count
            if slot == connections.count { connections.append(StatusConnection()) }
            (connections[slot].source, connections[slot].origin, connections[slot].pool) = (source, origin, pool)
            return slot
        }
        return nil
    }

    private func close(_ slot: Int) {
        if case .uploading = connections[slot].phase { upload = nil }
        connections[slot].channel.close()
        connections[slot] = StatusConnection(generation: connections[slot].generation &+ 1)
    }

    /// Moves bytes both ways until something has to be waited for, or it was its turn for long enough.
    private func pump(_ slot: Int, now: UInt64) {
        connections[slot].goesOn = false
        guard connections[slot].isOpen, !connections[slot].isShaking || shakeHands(slot) else { return }
        for _ in 0..<Limit.turns {
            guard connections[slot].isOpen, flush(slot, now: now) else { return }
            switch connections[slot].phase {
            case .writing: finishWriting(slot, now: now)
            case .reading:
                if parse(slot, now: now) { continue }
                guard read(slot) else { return }
            case .uploading(let request): guard readUpload(slot, request, now: now) else { return }
            case .streaming, .watching, .lingering:
                guard forget(slot) else { return }
            case .waitingForView, .takenView, .waitingForAnswer, .waitingForTurn, .waitingToUpload: return
            }
        }
        connections[slot].goesOn = connections[slot].isOpen
    }

    /// False while the handshake isn't complete, or when the connection is gone.
    private func shakeHands(_ slot: Int) -> Bool {
        guard handshakes < Limit.handshakesPerTurn else {
            connections[slot].goesOn = true
            return false
        }
        handshakes += 1
        switch connections[slot].channel.shakeHands() {
        case .pending: return false
        case .failed:
            close(slot)
            return false
        case .complete:
            connections[slot].isShaking = false
            return true
        }
    }

    /// Sends what is to be sent; false when it must wait or the connection is gone.
    private func flush(_ slot: Int, now: UInt64) -> Bool {
        while connections[slot].unsent > 0 {
            let rest = connections[slot].sent - connections[slot].output.count
            let bytes = rest < 0 ? connections[slot].output : connections[slot].body
            switch connections[slot].channel.send(bytes, from: rest < 0 ? connections[slot].sent : rest) {
            case .moved(let count):
                connections[slot].sent += count
                connections[slot].deadlineNs = max(now + Limit.writeNs, connections[slot].deadlineNs)
                // The rest is for a later turn: others, and the heartbeats, get theirs.
                if rest >= 0, connections[slot].unsent > 0 {
                    connections[slot].goesOn = true
                    return false
                }
            case .wouldBlock: return false
            case .ended, .failed:
                close(slot)
                return false
            }
        }
        connections[slot].output.removeAll()
        connections[slot].body = []
        connections[slot].sent = 0
        guard connections[slot].sealing?.response != nil else { return true }
        // One record in each turn.
        if connections[slot].sealNextRecord() { connections[slot].goesOn = true } else { close(slot) }
        return false
    }

    /// Reads once; false when there is nothing, or the connection is gone.
    private func read(_ slot: Int) -> Bool { handle(connections[slot].receive(), slot) }

    private func handle(_ transfer: Transfer, _ slot: Int) -> Bool {
        switch transfer {
        case .moved: return true
        case .wouldBlock: return false
        case .ended, .failed:
            close(slot)
            return false
        }
    }

    /// Reads where nothing is expected; false when there is nothing, or the connection is gone.
    private func forget(_ slot: Int) -> Bool {
        guard read(slot) else { return false }
        connections[slot].forgotten += connections[slot].input.count
        connections[slot].input.removeAll()
        guard connections[slot].forgotten <= Limit.forgottenBytes else {
            close(slot)
            return false
        }
        return true
    }

    private func finishWriting(_ slot: Int, now: UInt64) {
        connections[slot].sealing = nil
        if connections[slot].refused {
            connections[slot].channel.endSending()
            connections[slot].phase = .lingering
            connections[slot].deadlineNs = now + Limit.lingerNs
        } else if connections[slot].keepsAlive {
            connections[slot].phase = .reading
            connections[slot].sentContinue = false
            connections[slot].deadlineNs = now + (connections[slot].input.isEmpty ? Limit.idleNs : Limit.requestNs)
        } else {
            connections[slot].channel.announceEnd()
            close(slot)
        }
    }

    // MARK: - Requests

    /// True when the input held a request, which is now answered, waiting or refused.
    private func parse(_ slot: Int, now: UInt64) -> Bool {
        guard connections[slot].input.count >= connections[slot].neededBytes else { return false }
        switch StatusRequest.parse(connections[slot].input, searched: connections[slot].searched) {
        case .needHead:
            connections[slot].searched = connections[slot].input.count
            connections[slot].neededBytes = connections[slot].searched + 1
            // The first bytes of a request on a kept connection start its time.
            connections[slot].deadlineNs = min(connections[slot].deadlineNs, now + Limit.requestNs)
            return false
        case .needBody(let bytes):
            connections[slot].searched = 0
            connections[slot].neededBytes = bytes
            connections[slot].deadlineNs = min(connections[slot].deadlineNs, now + Limit.requestNs)
            return false
        case .expectsContinue:
            sendContinue(slot, now: now)
            return false
        case .refused(let status, let text): refuse(slot, status: status, text: text, now: now)
        case .request(let request, let bytes):
            connections[slot].input.removeFirst(bytes)
            connections[slot].neededBytes = 1
            connections[slot].searched = 0
            connections[slot].keepsAlive = request.keepsAlive
            connections[slot].omitsBody = request.method == "HEAD"
            let turn = guesses.turnNs(of: connections[slot].source)
            guard request.authorization != nil, turn > now else {
                answer(slot, request, now: now)
                return true
            }
            connections[slot].phase = .waitingForTurn(request, since: now)
            connections[slot].deadlineNs = turn
        }
        return true
    }

    /// Looks at one of the tokens and passwords that wait from a connection's address: the one that came first.
    private func checkNextCredential(_ slot: Int, now: UInt64) {
        let source = connections[slot].source
        var waiting: [(slot: Int, since: UInt64, request: StatusRequest)] = []
        for slot in connections.indices where connections[slot].source == source {
            guard case .waitingForTurn(let request, let since) = connections[slot].phase else { continue }
            waiting.append((slot, since, request))
        }
        if guesses.turnNs(of: source) <= now, let first = waiting.min(by: { $0.since < $1.since }) {
            waiting.removeAll { $0.slot == first.slot }
            answer(first.slot, first.request, now: now)
            pump(first.slot, now: now)
        }
        for place in waiting { connections[place.slot].deadlineNs = guesses.turnNs(of: source) }
    }

    private func answer(_ slot: Int, _ request: StatusRequest, now: UInt64) {
        let (caller, seal) = challenges.authenticate(request, access, now: now)
        if caller == .wrong || caller == .replayed { guesses.record(wrongOneFrom: connections[slot].source, now: now) }
        if connections[slot].pool == .checks, !["/health", "/ready"].contains(request.path) {
            turnedAway += 1
            return refuse(slot, Self.full, now: now)
        }
        if request.path == TokenProof.challengePath, request.method == "GET" {
            let response = StatusResponse(200, challenges.issue(now: now), fields: [BodySeal.fieldLine])
            return prepare(slot, response, now: now)
        }
        if seal != nil, let problem = TLSLibrary.problem {
            let text = "this node needs OpenSSL for the encrypted commands of other machines: \(problem)"
            return refuse(slot, status: 501, text: text, now: now)
        }
        connections[slot].sealing = seal.map { StatusConnection.Sealing(seal: $0) }
        connections[slot].origin?.isForwarded = request.isForwarded
        connections[slot].origin?.user = String(request.user.cut(toBytes: 64))
        connections[slot].caller = caller
        if request.uploadBytes == 0 { return route(slot, request, SHA256.digest(request.body), now: now) }
        if case .reply(let response) = StatusRoute(request, access, caller: caller, from: connections[slot].remote) {
            return refuse(slot, response, now: now)
        }
        connections[slot].phase = .waitingToUpload(request, since: now)
        connections[slot].deadlineNs = now + Limit.uploadQueueNs
    }

    private func sendContinue(_ slot: Int, now: UInt64) {
        if connections[slot].sentContinue { return }
        connections[slot].sentContinue = true
        connections[slot].output = Array("HTTP/1.1 100 Continue\r\n\r\n".utf8)
        _ = flush(slot, now: now)
    }

    // MARK: - Uploads

    /// The upload that has waited longest, if it may begin.
    private var nextUpload: (slot: Int, request: StatusRequest, since: UInt64)? {
        guard upload == nil else { return nil }
        return connections.indices.compactMap { slot -> (slot: Int, request: StatusRequest, since: UInt64)? in
            if case .waitingToUpload(let request, let since) = connections[slot].phase {
                (slot, request, since)
            } else {
                nil
            }
        }.min { $0.since < $1.since }
    }

    private func startNextUpload(now: UInt64) {
        guard let (slot, request, _) = nextUpload else { return }
        upload = ticket(slot)
        (connections[slot].phase, connections[slot].deadlineNs) = (.uploading(request), now + Limit.uploadNs)
        connections[slot].beginUpload(of: request.uploadBytes)
        if request.expectsContinue { sendContinue(slot, now: now) }
        pump(slot, now: now)
    }

    /// Reads once; false when there is nothing, or the connection is gone.
    private func readUpload(_ slot: Int, _ head: StatusRequest, now: UInt64) -> Bool {
        guard handle(connections[slot].receiveUpload(of: head.uploadBytes), slot) else { return false }
        guard connections[slot].input.count == head.uploadBytes else { return true }
        var request = head
        swap(&request.body, &connections[slot].input)
        route(slot, request, connections[slot].uploadDigest.finish(), now: now)
        if connections[slot].phase != .waitingForAnswer { upload = nil }
        return true
    }

    // MARK: - Responses

    /// What to log of wrong tokens and passwords, if there is something new.
    package func pollDenials(now: UInt64) -> MarkedText? { guesses.pollLogLine(now: now) }

    private func route(_ slot: Int, _ request: StatusRequest, _ bodyDigest: [UInt8], now: UInt64) {
        guard let request = request.opened(with: connections[slot].sealing?.seal, digest: bodyDigest) else {
            return prepare(slot, .admin(400, "the body was altered on its way, and nothing changed"), now: now)
        }
        connections[slot].deadlineNs = now + AdminRequest.answerNs
        switch StatusRoute(request, access, caller: connections[slot].caller, from: connections[slot].remote) {
        case .reply(let response): prepare(slot, response, now: now)
        case .view(let view) where view.isStream && connections[slot].sealing != nil:
            prepare(slot, StatusResponse(400, "a stream can't be sealed; use status.tls and a bearer token"), now: now)
        case .view(let view):
            connections[slot].phase = .waitingForView(view)
        case .change(let request):
            connections[slot].phase = .waitingForAnswer
            if case .handover = request { connections[slot].deadlineNs = now + AdminRequest.moveNs }
            if case .configuration = request { connections[slot].deadlineNs = now + ChangeRequest.timeoutNs }
            adminRequests.append((ticket(slot), request))
        }
    }

    private func ticket(_ slot: Int) -> AdminTicket {
        AdminTicket(
            slot: slot, generation: connections[slot].generation, scope: connections[slot].caller.scope,
            author: connections[slot].origin?.author ?? "")
    }

    private func refuse(_ slot: Int, status: Int, text: String, now: UInt64) {
        refuse(slot, StatusResponse(status, text), now: now)
    }

    private func refuse(_ slot: Int, _ response: StatusResponse, now: UInt64) {
        if case .uploading = connections[slot].phase { upload = nil }
        connections[slot].keepsAlive = false
        connections[slot].refused = true
        connections[slot].input = []
        prepare(slot, response, now: now)
    }

    private func prepare(_ slot: Int, _ response: StatusResponse, now: UInt64) {
        requests += 1
        connections[slot].phase = .writing
        connections[slot].begin(response, answer: answers)
        connections[slot].deadlineNs = now + Limit.writeNs
    }

    private func reply(_ slot: Int, _ response: StatusResponse, now: UInt64) {
        prepare(slot, response, now: now)
        pump(slot, now: now)
    }

    private func startStream(_ slot: Int, _ view: StatusView, _ response: StatusResponse, now: UInt64) {
        let streams = connections.count { $0.isOpen && ($0.phase == .streaming || $0.phase == .watching) }
        guard streams < Limit.streams else {
            return reply(slot, StatusResponse(503, "too many event streams"), now: now)
        }
        if connections[slot].omitsBody { return reply(slot, response, now: now) }
        requests += 1
        connections[slot].phase = view.kind == .live ? .watching : .streaming
        connections[slot].stream = view
        send(slot, response.head(keepsAlive: false, length: false) + response.body, now: now)
    }

    private func send(_ slot: Int, _ bytes: [UInt8], now: UInt64) {
        // Whoever took nothing since the last beat is gone.
        if connections[slot].unsent > 0, connections[slot].deadlineNs <= now { return close(slot) }
        if connections[slot].sent > 0 {
            connections[slot].output.removeFirst(connections[slot].sent)
            connections[slot].sent = 0
        }
        connections[slot].output += bytes
        connections[slot].deadlineNs = now + Limit.streamBeatNs
        pump(slot, now: now)
    }
}

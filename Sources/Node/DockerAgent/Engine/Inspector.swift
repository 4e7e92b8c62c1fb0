// Inspector: requests the descriptions of single containers, images and networks, so that one that hangs delays a survey
// only once. Its calls block.
//
// An overdue request stays open, and later surveys skip its object. A late response may be outdated, so it only shows that
// the object is worth waiting for again.

import Glibc
import Gossip
import NodeSupport
import Proxy

struct Inspector: Sendable {
    /// The engine accepts connections, but doesn't describe this object.
    struct Failure: Error { let text: String }

    private struct Request {
        let descriptor: Int32
        let expiry: Instant
    }

    private let usualWaitMs: Int
    /// By path.
    private var overdue: [String: Request] = [:]
    /// By path: how long this survey waits for an object that was overdue.
    private var waitsMs: [String: Int] = [:]

    init(waitMs: Int) { usualWaitMs = waitMs }

    mutating func beginSurvey() {
        waitsMs = [:]
        for (path, request) in overdue {
            let hasResponse = Engine.wait(request.descriptor, for: POLLIN, timeoutMs: 0)
            guard hasResponse || Instant.now >= request.expiry else { continue }
            System.close(request.descriptor)
            overdue[path] = nil
            waitsMs[path] = hasResponse ? Engine.timeoutMs : 0
        }
    }

    /// - Throws: `Failure` or `Engine.Unavailable` for this object. Any other error concerns the whole engine.
    mutating func get(_ path: String, from engine: Engine) throws -> JSONValue {
        let silence = Failure(text: "no response to GET \(path.prefix(24))")
        guard overdue[path] == nil else { throw silence }
        let descriptor = try engine.send(path)
        guard Engine.wait(descriptor, for: POLLIN, timeoutMs: waitsMs[path] ?? usualWaitMs) else {
            let expiry = Instant.now.advanced(by: .milliseconds(Engine.timeoutMs))
            overdue[path] = Request(descriptor: descriptor, expiry: expiry)
            throw silence
        }
        do {
            return try engine.response(to: path, on: descriptor)
        } catch let error as Engine.Unavailable {
            throw error
        } catch {
            throw Failure(text: "\(error)")
        }
    }
}

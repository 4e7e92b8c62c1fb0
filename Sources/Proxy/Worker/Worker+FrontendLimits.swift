// Worker+FrontendLimits: a frontend at its `maxConnections` stops accepting. All workers share its permits.

/// Why a worker doesn't accept clients, and when it looks again.
struct AcceptState {
    /// The number of frontends paused at their connection limit, and whether to check if they can resume.
    var pausedFrontends = 0
    var mustResume = false
    var listenersPaused = false
    var resumeAcceptMs: UInt64 = 0
    /// The time at which the next removed frontend stops listening; `.max` if there is none.
    var nextLeaveMs = UInt64.max
}

extension Worker {
    /// Counts existing requests and clients for servers and frontends that have just begun to need permits.
    mutating func countPresent() {
        for slot in connections.slots where connections.isOccupied(slot) && !connections[slot].holdsPermit {
            let frontend = Int(connections[slot].frontend)
            // An HTTP/2 stream is covered by the permit of its parent connection, and would never release one of its own.
            guard frontends[frontend].isLimited, !connections[slot].parent.isThere else { continue }
            concurrency.add(.frontend(frontend))
            connections[slot].holdsPermit = true
        }
        for link in links.slots where links.isOccupied(link) && links[link].exchange.isThere {
            dispatcher.countPresent(exchanges[links[link].exchange].dispatched)
        }
    }

    /// Stops accepting for a frontend that is at its connection limit. New clients wait in the kernel's accept queue.
    mutating func pauseFrontend(_ frontend: Int) {
        guard !frontends[frontend].isPaused else { return }
        frontends[frontend].isPaused = true
        accepting.pausedFrontends += 1
        ignoreListener(frontend)
        counters.set(.paused, frontend: frontend, 1)
        counters.add(.pauses, frontend: frontend)
        concurrency.announce(.frontend(frontend), worker: index, sinceUs: nowUs)
        // A client may have left before other workers could see that this worker is waiting.
        if !concurrency.isFull(.frontend(frontend)) { accepting.mustResume = true }
    }

    mutating func endPause(_ frontend: Int) {
        guard frontends[frontend].isPaused else { return }
        frontends[frontend].isPaused = false
        accepting.pausedFrontends -= 1
        counters.set(.paused, frontend: frontend, 0)
        concurrency.announce(.frontend(frontend), worker: index, sinceUs: 0)
    }

    mutating func resumeFrontends() {
        accepting.mustResume = false
        for frontend in frontends.indices
        where frontends[frontend].isPaused && !concurrency.isFull(.frontend(frontend)) {
            endPause(frontend)
            if !accepting.listenersPaused { listen(frontend) }
            _ = acceptClients(frontend)
        }
    }

    /// Releases a frontend permit after a close or a failed accept, and wakes the worker that has waited longest.
    mutating func releaseFrontend(_ frontend: Int) {
        concurrency.release(.frontend(frontend))
        guard let first = concurrency.isAwaited(.frontend(frontend)) ? concurrency.first(.frontend(frontend)) : nil
        else {
            return
        }
        if first.worker == index { accepting.mustResume = true } else { System.signal(wakes[first.worker]) }
    }
}

// Runtime+Listeners: checks once a second that every frontend accepts clients on this node, and logs changes.
//
// A node with a frontend that doesn't listen is less fit than others, so a leader hands over (Member+Fitness).

import NodeStatus
import Proxy

/// The state of the frontends' listeners as last logged.
struct ListenerNews {
    private(set) var deaf: [DeafFrontend] = []
    private var reopenings = 0

    /// Returns the events for what changed since the last call.
    /// - Parameter reopenings: how often listeners were reopened since the node started.
    mutating func news(_ now: [DeafFrontend], reopenings count: Int) -> [(text: String, isFault: Bool)] {
        var news: [(text: String, isFault: Bool)] = []
        if count > reopenings {
            news.append(
                ("another program closed a frontend's listening socket (as ss -K does); it is open again", true))
        }
        for frontend in now where !deaf.contains(frontend) { news.append((NodeFact.text(frontend), true)) }
        for frontend in deaf where !now.contains(where: { $0.name == frontend.name }) {
            news.append(("frontend \(frontend.name) accepts clients again", false))
        }
        reopenings = count
        deaf = now
        return news
    }
}

extension Runtime {
    func checkListeners() {
        for (text, isFault) in listeners.news(dataPlane.deafFrontends(), reopenings: dataPlane.reopenings) {
            log.add(.listener, text, level: isFault ? .warning : .info)
        }
    }
}

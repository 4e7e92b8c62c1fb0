// PageTerms: the explanations that the status page shows when the pointer rests on a column title, a badge or a label.

import NodeConfiguration
import NodeStatus

enum PageTerms {
    /// Empty for a word that needs no explanation.
    static subscript(term: String) -> String { terms[term] ?? "" }

    /// Events have their own meanings: the event `drain` is about a node, and the state `drain` about a server.
    static subscript(event kind: String) -> String { EventKind(rawValue: kind)?.meaning ?? "" }

    private static let failed =
        "The share of requests in the \(ServerOutcomes.windowName) that got status 500 or above, or no response."

    private static let terms: [String: String] = [
        // The summary and the diagram.
        "requests/s, all nodes":
            "Requests per second on all nodes together. The graph covers two minutes; red marks errors.",
        "failed": failed, "failed, \(ServerOutcomes.windowName)": failed,
        "median response time":
            "Half of the recent responses began within this time, and 99% within p99. Triad counts times in ranges.",
        "served": "A server responded with a status below 500, or accepted the TCP connection.",
        "refused on purpose": "A rule, a limit, a ban or a login service refused the request. That isn't a failure.",
        "still waiting": "The client waits for a response now. Long polls do so by design.",
        "abandoned": "The client left before the response. That counts as a failure only if many clients give up.",
        "went from 2xx to only 4xx": "The servers' latest responses all had a status from 400 to 499.",
        "clients": "Open client connections.",
        "VIP": "The virtual IP address that clients connect to. One node owns it at a time.",
        "owns the VIP": "This node has the virtual IP address and serves the clients.",
        "standby":
            "Waiting to take over. A standby node is a follower of the leader. A standby server is a replica, or isn't the selected one.",
        "FORCED": "An operator has made this node own the VIP without a quorum. It accepts no changes.",
        // Servers.
        "health": "The result of the health checks that a majority of the nodes agrees on, and how long it has held.",
        "up": "The server passes its health checks.",
        "down": "The server fails its health checks and gets no requests.",
        "spare": "The server is started only when it is needed, so it may be off.",
        "unknown": "The nodes haven't agreed on the server's health yet.",
        "drain": "The server gets no new requests. Requests in flight finish.",
        "maint": "The server is in maintenance: it gets no requests, and its health checks are ignored.",
        "set aside": "The server passes its checks but failed several requests in a row, so it is avoided for a while.",
        "requests/s": "Requests per second.", "last 2 min": "Requests per second over two minutes. Red marks errors.",
        "p50": "The median response time in the \(ServerOutcomes.windowName).",
        "p99": "99% of the responses in the \(ServerOutcomes.windowName) began within this time.",
        "sessions": "Requests or TCP connections that the server is handling now.",
        "requests": "Requests since the nodes started.",
        "last check": "The result of this node's latest health check of the server.",
        "weight": "The server's share of the requests, relative to the other servers of its backend.",
        "old": "The running deploy replaces this server.",
        "new": "The backend uses this server if the running deploy succeeds.",
        "origin: file": "The configuration file lists the server.",
        "origin: added": "The server comes from triad add. triad show --effective prints a file that lists it.",
        "origin: deploy": "The server comes from triad deploy. triad show --effective prints a file that lists it.",
        "origin: discovery": "DNS lists the server under the name in the backend's discover key.",
        "origin: docker": "The server is a container that its labels add.",
        // Requests.
        "attempts": "The servers that Triad tried, with the time and the error of each attempt.",
        "count": "The number of requests. With heavy traffic, it is an estimate.",
        // Frontends.
        "frontend": "A port that clients connect to.",
        "requests for": "The conditions of a rule or route, in the order in which they are evaluated.",
        "go to": "The backend that gets these requests, or the response that Triad sends itself.",
        "clients on this node": "Open client connections on the node that shows this page.",
        // Nodes.
        "alive": "This node receives the node's gossip.", "unreachable": "No gossip arrives from the node.",
        "isolated": "The node receives no gossip from any other node, so it can't take over.",
        "leader": "The elected node. It owns the VIP and orders changes.",
        "candidate": "The node is asking for votes to become the leader.",
        "witness": "The node votes, but never owns the VIP.",
        "evacuated": "The machine was taken out of service with triad evacuate, and gets no clients.",
        "maintenance": "The server is down while its machine is evacuated.",
        "draining": "The node has handed over the VIP and still serves its old connections.",
        "no gate":
            "The node lacks the nftables rules that expire with the lease, so a failover after its crash is slower.",
        "unfit": "The node can't serve clients well, so it gets the VIP only if no better node is left.",
        "unfit: link": "A VIP's interface has no link on the node.",
        "unfit: clients": "The node can't serve clients: a port is blocked, or its listeners, workers or fence fail.",
        "unfit: checks": "The node fails a leadership check, or has yet to run one.",
        "unfit: gateway": "The node doesn't reach the gateway.",
        "unfit: backends": "The node reaches no server of a backend that another node reaches.",
        "unfit: loss": "The node loses packets that other nodes don't lose.",
        "unfit: route": "The node has no default route, or its router doesn't respond, unlike another node.",
        "unfit: names": "The node can't resolve host names that another node resolves.",
        "unfit: resources": "The node is out of local ports, file descriptors or memory.",
        "unfit: servers": "The node reaches fewer than half of the servers that other nodes reach.",
        "last seen": "The time since gossip last arrived from the node.",
        "round trip": "The network delay to the node and back.",
        "gossip loss": "The share of the node's heartbeat datagrams that didn't arrive here.",
        "configuration": "Whether the node uses the same configuration as this node.",
        "stats age": "The age of the node's latest metrics. Nodes send them every second.",
        // Revisions and details.
        "revision": "A version of the cluster's configuration, created by triad apply.",
        "the nodes have changed since":
            "A rollback to this revision may remove nodes. If that is intended, run triad rollback with its number.",
        "unconfirmed": "The revision is rolled back unless an operator confirms it in time.",
        "lease":
            "The time for which a majority has promised to elect no other leader. The leader renews it constantly.",
        "agreed state": "The number of changes that this node has applied from the replicated log.",
        "state index": "The number of changes that the node has applied from the replicated log.",
        "digest": "A checksum of the agreed state. Nodes with the same index must have the same digest.",
        "fencing": "How the cluster makes sure that a failed leader has released the VIP.",
    ]
}

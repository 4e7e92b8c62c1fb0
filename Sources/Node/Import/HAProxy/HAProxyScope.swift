// HAProxyScope: the context in which haproxy evaluates a condition: the listener, and the parts of the request that
// earlier rules modified. Triad's conditions don't see the changes of earlier rules in the same list.

import Proxy

struct HAProxyScope {
    /// A part of the request that a rule can modify and a later condition can test.
    enum Part: Hashable {
        case path, query, method, host, source
        /// The name may have wildcards, as in `removeRequestHeaders`.
        case field(String)
    }

    /// What the line of the condition does.
    enum Purpose { case selectsBackend, rewritesPath, other }

    var port: UInt16 = 0
    /// nil: every address.
    var address: SocketAddress?
    var isTLS = false
    var isTCP = false
    /// Whether clients have a verified certificate; nil if that is optional.
    var hasCertificate: Bool? = false
    /// The rule writes the client's certificate into a header. Without a certificate, Triad removes that header.
    var writesCertificate = false
    /// Connections begin with a PROXY header, which carries the client's address.
    var acceptsProxy = false
    /// The condition belongs to a response rule.
    var isResponse = false
    /// The rule responds with 403. Such rules match paths case-insensitively.
    var isRefusal = false
    /// The rule denies access or removes headers. Triad applies such a rule to every reading of a request.
    var isGuard = false
    /// The rule belongs to a backend, so it sees the headers that Triad writes.
    var isOfBackend = false
    var purpose = Purpose.other
    /// The frontend's routes compare the Host header as haproxy does, and not the name in it.
    var routesByHeader = false
    /// The approximations of a test that its rule relies on. They decide which differences matter.
    var bounds: Set<HAProxyMatch.Bound> = []
    /// The sample is that of a variable or a map, which take one value of a header that has several.
    var readsLastValue = false
    var changed: Set<Part> = []
    /// The changes that conditions see as haproxy's do: in a backend, those that the frontend makes exactly.
    var visible: Set<Part> = []
    /// The number of servers in each backend.
    var serverCounts: [String: Int] = [:]
    /// The section has a `unique-id-format`. Without one, haproxy's request IDs are empty.
    var makesIDs = false
    /// The name of the rule's section.
    var section = ""
    /// The sample expression that each variable was set to.
    var variables: [String: String] = [:]
    /// Stick tables by section name, and the `track-sc` actions so far by their counter: `sc0`.
    var tables: [String: HAProxyStickTable] = [:]
    var trackers: [String: HAProxyTracker] = [:]
    /// The assumed result of the request at a checkpoint; nil if the rule can't become one.
    var passesCheckpoint: Bool?
    var open: HAProxyFile = { _ in nil }

    var selectsBackend: Bool { purpose == .selectsBackend }
    var rewritesPath: Bool { purpose == .rewritesPath }

    func hasChanged(_ part: Part) -> Bool {
        guard case .field(let name) = part else { return changed.contains(part) }
        for case .field(let pattern) in changed where FieldChange(.remove, pattern).covers(name) { return true }
        return false
    }
}

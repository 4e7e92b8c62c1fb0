// ServerTable: an immutable snapshot of the servers and their availability, which is sent to every worker.
// The control thread builds it whenever the server list, the agreed health or this node's own health view changes.

/// The servers of every backend.
public struct ServerTable: Sendable, Equatable {
    /// Increases with each table. A table is used only if it is newer than the current one.
    public var version: UInt64
    public var backends: [BackendServers]

    public init(version: UInt64, backends: [BackendServers]) {
        self.version = version
        self.backends = backends
    }
}

/// The servers of one backend, in the same order on every node. The backend is identified by name, because tables and
/// settings change at different times and an index could be ambiguous. Backends that the settings no longer have are
/// ignored.
public struct BackendServers: Sendable, Equatable {
    public var name: String
    public var servers: [ServerEntry]
    /// The backend may have servers that the node doesn't know yet. Counts only while the node starts.
    public var lacksAddresses = false
    /// No server is usable yet, but a first check is pending. Requests wait for it in the queue.
    public var awaitsChecks = false

    public init(name: String, servers: [ServerEntry]) {
        self.name = name
        self.servers = servers
    }
}

/// A server's part in a backend that uses one server at a time.
public enum ServerSelection: Sendable, BitwiseCopyable {
    /// The backend has no selected server.
    case unrestricted
    /// The server may have sessions while the node has a `SessionLease`.
    case selected
    /// All connections to the server are reset.
    case excluded
}

/// The clients that a server is meant for, while a deploy moves them from old servers to new ones.
public enum Cohort: Sendable, BitwiseCopyable {
    case both, old, new
}

/// One server as the data plane sees it.
public struct ServerEntry: Sendable, Equatable {
    /// Unique, `backend/server`: metrics are kept under it.
    public var id: String
    public var address: SocketAddress
    /// 0 ... 256; 0 gets no new requests.
    public var weight: Int
    /// The agreed health is up, the admin state is ready, and this node does not see the server as down. If false, the
    /// server gets no new requests, its idle connections are closed, and requests in flight may finish.
    public var usable: Bool
    /// Gets requests only while no other server of its backend is usable.
    public var isBackup: Bool
    /// The agreed time at which the server came up, in milliseconds since 1970; 0 if unknown. Used for slow start.
    public var upSinceMs: Int64
    /// The limit on this node's requests in flight (TCP: connections); 0: unlimited. Further requests are queued.
    public var connectionsMax: Int
    /// The agreed health is down and this node trusts it, so sessions may be ended (`BackendSettings.resetsWhenDown`).
    public var isDown: Bool
    public var names: ServerNames
    public var selection = ServerSelection.unrestricted
    public var cohort = Cohort.both
    /// The share of clients that belong to the new cohort. It is equal for all servers of a deploy.
    public var newPercent: UInt8 = 0
    /// The cluster or this node finds the server down, so its unanswered requests are retried where that is safe.
    public var failsCheck = false
    /// With `failsCheck`: the server may only be too busy to respond to the check.
    public var mayBeBusy = false
    /// Set if the server may be used although it fails its check, when no other is usable: since when it has failed, in
    /// milliseconds since 1970.
    public var lastResortSinceMs: Int64?
    /// The server has told its check that it can't serve, so it isn't used as a last resort either.
    public var isUnavailable = false
    /// A canary is testing this new or changed server, so adaptive balancing doesn't hide its failures.
    public var isCanary = false
    /// Requests wait for this server to pass its check again. They may try it if its backend is removed meanwhile.
    public var mayBeRestarting = false

    public init(
        id: String, address: SocketAddress, weight: Int = 1, usable: Bool = true, isBackup: Bool = false,
        upSinceMs: Int64 = 0, connectionsMax: Int = 0, isDown: Bool = false, names: ServerNames = ServerNames()
    ) {
        self.id = id
        self.address = address
        self.weight = weight
        self.usable = usable
        self.isBackup = isBackup
        self.upSinceMs = upSinceMs
        self.connectionsMax = connectionsMax
        self.isDown = isDown
        self.names = names
    }
}

// Rules: what the checks allow, in tables. A change here is a decision: give its reason beside it.

enum Rules {
    static let linesMax = 600
    static let functionLinesMax = 70

    /// The modules under Sources, and their direct dependencies. The compiler alone would also accept the import of
    /// any module that happens to be built already.
    private static let dependencies: [String: [String]] = [
        "Gossip": [],
        "ProxySystem": ["CLinux", "Glibc", "Synchronization"],
        "Proxy": ["COpenSSL", "ProxySystem"],
        "NodeSupport": ["Gossip", "ProxySystem"],
        "NodeNetlink": ["NodeSupport"],
        "NodeFence": ["NodeNetlink"],
        "NodeStorage": ["NodeSupport"],
        "NodeHTTPClient": ["NodeSupport", "Proxy"],
        "NodeSites": ["NodeSupport", "Proxy"],
        "NodeConfiguration": ["NodeSupport", "Proxy"],
        "NodeCertificates": ["NodeConfiguration", "NodeHTTPClient"],
        "NodeScout": ["NodeCertificates", "NodeStorage"],
        "NodeForwarding": ["NodeConfiguration", "NodeFence"],
        "NodeFirewall": ["NodeForwarding"],
        "NodeAdminAPI": ["NodeCertificates"],
        "NodeRollout": ["NodeAdminAPI", "NodeFence", "NodeScout", "NodeSites"],
        "NodeStatus": ["NodeCertificates"],
        "NodePlatform": ["NodeStatus"],
        "NodeAlerts": ["NodeStatus"],
        "NodeAdminServer": ["NodeAdminAPI", "NodeStatus"],
        "NodeContainers": ["NodeAdminAPI", "NodeStatus"],
        "NodeDaemon": [
            "NodeAdminServer", "NodeAlerts", "NodeContainers", "NodeFirewall", "NodePlatform", "NodeRollout",
            "NodeSites",
        ],
        "NodeCommands": ["NodeAlerts", "NodeFirewall", "NodePlatform", "NodeRollout", "NodeSites"],
        "NodeDockerAgent": ["NodeCommands", "NodeContainers"],
        "NodeImport": ["NodeConfiguration"],
        "NodeDemo": ["NodeStatus"],
        "Triad": ["NodeCommands", "NodeDaemon", "NodeDemo", "NodeDockerAgent", "NodeImport"],
        "Commits": ["Foundation", "PackagePlugin"],
        "PageFiles": ["Foundation", "PackagePlugin"],
    ]

    /// What each module may import: its dependencies, and theirs. OpenSSL is for Proxy alone.
    static let imports: [String: [String]] = dependencies.mapValues { Set($0 + $0.flatMap(inherited)).sorted() }

    private static func inherited(from module: String) -> [String] {
        dependencies[module, default: []].filter { $0 != "COpenSSL" }.flatMap { [$0] + inherited(from: $0) }
    }

    /// Modules with a DESIGN.md.
    static let designed = ["Gossip", "Proxy", "Node"]

    /// Folders of a module from the ground up: a file may use its own folder and those before it. What stands in the module's own
    /// folder (settings, metrics, its door) may use all, and be used by all.
    static let layers: [String: [String]] = [
        "Proxy": [
            "Text", "TLS", "HTTP2", "Transport", "Memory", "Protection", "Balancing", "HTTP", "Dispatch",
            "ProxyProtocol", "Compression", "Files", "Log", "History", "Checks", "Worker",
        ]
    ]

    /// Folders under Tests that are libraries or programs, and what each may import.
    static let testImports: [String: [String]] = [
        "Simulation": ["Gossip"],
        "Simulator": ["Glibc", "Simulation"],
    ]

    /// Modules in which two runs with one seed are the same to the last byte.
    static let pureModules: Set<String> = ["Gossip", "Simulation"]

    /// Files that may contain unsafe code. Keep such a file small, and wrap what it does in a safe type at once.
    static let unsafeFiles: Set<String> = [
        "Sources/Node/Support/Terminal/Console.swift",  // writes of a string's bytes
        "Sources/Node/Support/Network/NameLookup.swift",  // getaddrinfo's list
        "Sources/Node/Support/Files/Disk.swift",  // file reads and writes to and from arrays
        "Sources/Node/Support/Processes/Subprocess.swift",  // child processes, the kill timer
        "Sources/Node/Support/Processes/SignalDescriptor.swift",  // signalfd's records
        "Sources/Node/Configuration/Reader/StoredProperty.swift",  // a property at its offset
        "Sources/Node/Commands/Admin/Interruption.swift",  // a message for a signal handler
        "Sources/Node/DockerAgent/UnixSocket.swift",  // sockaddr_un
        "Sources/Node/DockerAgent/Traefik/YAMLDocument.swift",  // libyaml's structures
        "Sources/Node/DockerAgent/Relay/RelayedConnection.swift",  // one buffer for all connections
        "Sources/Proxy/System/ArrayTransfers.swift",  // sockets to and from arrays
        "Sources/Proxy/Counters.swift",  // a block of atomic words, read by another thread
        "Sources/Proxy/Text/Words.swift",  // checked loads of up to sixteen bytes
        "Sources/Proxy/Text/RegularExpression.swift",  // PCRE2's objects
        "Sources/Proxy/Text/Span+Outside.swift",  // a look at one byte behind its bounds check
        "Sources/Proxy/Compression/EncoderPool.swift",  // the libraries' streams
        "Sources/Proxy/Files/ContentFile.swift",  // reads into buffers, and a mapping for mincore
        "Sources/Proxy/Files/PublishedSite.swift",  // flat tables that all workers read
        "Sources/Proxy/Compression/FileEncoder.swift",  // a library's stream
        "Sources/Proxy/HTTP/HeadWriter.swift",  // writes to a buffer, behind one bounds check
        "Sources/Proxy/HTTP2/ByteQueue.swift",  // blocks that are kept and given again
        "Sources/Proxy/HTTP2/HPACKTables.swift",  // flat tables that all threads read
        "Sources/Proxy/HTTP2/HeaderList.swift",  // fields behind each other in memory that is kept
        "Sources/Proxy/HTTP2/HeaderTable.swift",  // a ring of texts
        "Sources/Proxy/HTTP2/StreamTable.swift",  // numbers and streams in memory that is kept
        "Sources/Proxy/HTTP2/HTTP2Shared.swift",  // what a thread's sessions share
        "Sources/Proxy/HTTP2/HTTP2Session.swift",  // a session's state, which its streams change, too
        "Sources/Proxy/HTTP2/HTTP2Stream.swift",  // a stream's state, and bytes to its reader's memory
        "Sources/Proxy/HTTP2/HTTP2Stream+Sending.swift",  // bytes from its writer's memory
        "Sources/Proxy/History/RequestHistory.swift",  // owns the shared cells
        "Sources/Proxy/History/SharedCells.swift",  // cells that other threads read without a lock
        "Sources/Proxy/Log/LogOutput.swift",  // writes of an array's bytes
        "Sources/Proxy/Log/LogRing.swift",  // a ring that two threads share
        "Sources/Proxy/Log/RequestLog.swift",  // texts of requests, reserved but not touched
        "Sources/Proxy/Protection/ConcurrencyLimits.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Balancing/BalancingTable.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Balancing/PaceTable.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Balancing/RatingTable.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Balancing/ServedRequests.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Protection/SourceTable.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Protection/AddressSet.swift",  // mapped tables that workers share
        "Sources/Proxy/Sample/SampleTable.swift",  // fixed tables, so that sampling a request allocates nothing
        "Sources/Proxy/System/BackgroundThread.swift",  // pthread_create
        "Sources/Proxy/System/Reactor.swift",  // epoll's event array
        "Sources/Proxy/System/SocketAddress.swift",  // sockaddr
        "Sources/Proxy/System/System.swift",  // system calls
        "Sources/Proxy/Memory/BodyBuffers.swift",  // mapped memory for the pool's tables
        "Sources/Proxy/Memory/BodyMemory.swift",  // a table of atomic words that workers share
        "Sources/Proxy/Memory/BufferPool.swift",  // the buffers' memory, behind bounds checks
        "Sources/Proxy/Memory/Slab.swift",  // a table that is reserved but not touched
        "Sources/Proxy/TLS/KeyExchange.swift",  // OpenSSL's objects
        "Sources/Proxy/TLS/SigningKey.swift",  // OpenSSL's objects
        "Sources/Proxy/TLS/TLSChallenges.swift",  // a list of protocols that belongs to OpenSSL
        "Sources/Proxy/TLS/PEMFile.swift",  // OpenSSL reads an array's bytes
        "Sources/Proxy/TLS/RevocationList.swift",  // OpenSSL's objects
        "Sources/Proxy/TLS/TLSClient.swift",  // OpenSSL's objects and callbacks
        "Sources/Proxy/TLS/TLSClientTemplate.swift",  // OpenSSL's objects
        "Sources/Proxy/TLS/TLSPolicy.swift",  // OpenSSL's objects
        "Sources/Proxy/TLS/TLSServer.swift",  // OpenSSL's objects and callbacks
        "Sources/Proxy/TLS/TLSSession.swift",  // a session's state, which OpenSSL's callbacks change, too
        "Sources/Proxy/TLS/TLSSession+Facts.swift",  // texts that belong to OpenSSL
        "Sources/Proxy/TLS/TLSTickets.swift",  // OpenSSL's buffers for a ticket
        "Sources/Proxy/TLS/TLSTransport.swift",  // bytes between OpenSSL and sockets
        "Sources/Proxy/TLS/X509Certificate.swift",  // OpenSSL's objects
        "Sources/Proxy/Transport/Channel.swift",  // a connection's bytes to and from its caller's memory
        "Sources/Proxy/Transport/RelayHandshake.swift",  // two words as the bytes of a message
        "Sources/Proxy/Transport/Channel+Arrays.swift",  // the same for arrays
        "Sources/Proxy/Worker/ConnectionReports.swift",  // rings that two threads share
        "Sources/Proxy/Worker/IdleLinks.swift",  // lists that other workers change under a lock
        "Sources/Proxy/Worker/WorkerThread.swift",  // pthread_create's argument
    ]

    /// The members of `Dispatcher` that other folders may use. Swift can't hide the others, because it spans several files.
    static let dispatcherInterface: Set<String> = [
        "adopt", "adoptHealth", "advance", "attempts", "balance", "beginAttempt", "beginTable", "changesHealth",
        "chosenUs", "close", "countPresent", "countRequest", "deadline", "dropServers", "endWatch", "hasDueQueues",
        "hasQueuedRequests", "healthReviewMs", "isAdaptive", "isInBurst", "isSingle", "isStarting", "isUsable",
        "leaveDownServer", "limits", "mayRepeat", "mayReplaceResponse", "noteConnected", "noteResponse", "noteSuccess",
        "noteTunnel", "open", "owner", "record", "releasePermit", "remove", "reportIfDown", "retriesError", "review",
        "reviewHealth", "reweigh", "scheduleQueues", "serves", "silenceMs", "withdrawReport",
    ]

    /// What the dispatcher must not know: system calls, sockets, buffers and timers.
    static let inputOutputTypes: Set<String> = [
        "System", "Channel", "Reactor", "BufferPool", "BufferRange", "TimerWheel",
    ]

    static let storedPropertiesMax = 20

    /// The types that have more, each with its limit. Prefer giving a part of such a type its own state to raising that.
    static let largeTypes: [String: Int] = [
        "BackendRules": 21, "Balancer": 24, "Configuration": 32, "ConfigurationReader": 22,
        "Connection": 28, "Exchange": 61, "FenceLink": 23, "FenceProcess": 33, "FenceState": 37, "FlowKeeper": 23,
        "FrontendState": 24, "GateState": 34, "HAProxyProxy": 44, "HAProxyScope": 25, "HAProxyServerOptions": 24,
        "ImportDraft": 22, "LogRecord": 42, "Mail": 22, "Member": 54, "Outputs": 27, "RequestHead": 24,
        "ServerLink": 21, "StatusConnection": 27, "StatusReport": 50, "Worker": 76,
    ]

    /// Files that may start a thread. All other work is a `BackgroundTask`.
    static let threadFiles: Set<String> = [
        "BackgroundTask",
        // Long-lived threads with a queue or a loop of their own.
        "AccessLog", "SyslogSender", "Passwords", "DiskQueue", "Storage", "Reporter", "KernelForwarder", "FlowKeeper",
        "NameWatch",
        "CertificateOrders", "HiccupMeter",
        // A process that exits joins these, so that it leaves no rules or hung connections.
        "OutboundRouting", "LocalClients",
        // A command computes on these, and waits for them.
        "ParallelMap",
    ]

    /// Files of Gossip that may use a Dictionary or Set, each with the reason why its order can't matter.
    static let hashedFiles = ["Sources/Gossip/Flows/FlowList.swift": "it looks flows up, and never iterates"]

    /// In a pure module these would make two runs with one seed differ.
    static let impureWords: Set<String> = [
        "ContinuousClock", "SuspendingClock", "SystemRandomNumberGenerator", "Date", "hashValue", "Hasher", "Task",
    ]

    /// Methods that draw from the system's generator, or from one that isn't named.
    static let impureMethods: Set<String> = ["random", "shuffled", "shuffle", "randomElement"]

    /// The least that a file's first line must have to say, in characters.
    static let headerLengthMin = 25

    /// Words that say nothing about what a type is; use the field's word instead.
    static let emptyNameParts: Set<String> = [
        "Manager", "Handler", "Helper", "Helpers", "Context", "Util", "Utils", "Utility", "Utilities", "Master",
        "Slave",
    ]
}

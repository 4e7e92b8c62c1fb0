// DataPlane+Shared: the state of the data plane that its lock protects.

extension DataPlane {
    struct Shared {
        var servers = ServerRegistry()
        var slots = SlotRegistry()
        var listenerWatch = ListenerWatch()
        /// The most recently published table.
        var table: ServerTable?
        /// The most recently published sites, by backend name. Held here so that replacing unread mail closes no file.
        var sites: [String: PublishedSite] = [:]
        /// As in `Mail`.
        var tableVersion = 0
        var isRunning = false
        /// The most recently applied settings, with all their frontends.
        var settings: ProxySettings?
        var arePortsOpen = true
        var bans = AddressSet.empty
        var forwarded = ForwardedTraffic()
        var reassignments = SlotReassignments()

        var names: LogNames {
            let (frontends, backends) = slots.names
            func bytes(_ names: [String]) -> [[UInt8]] { names.map { Array($0.utf8) } }
            return LogNames(frontends: bytes(frontends), backends: bytes(backends), servers: servers.idBytes)
        }
    }
}

// FrontendTables: the networks, routes, rules and local responses of all frontends, and the rules of their backends, in
// flat arrays for the request path.
//
// Rebuilt between events when the settings change. A removed frontend keeps its entries, and those of its backends,
// until its last request ends.

struct FrontendTables {
    private(set) var networks: ContiguousArray<Network> = []
    private(set) var routes = RouteTable()
    private(set) var rules = RuleTable()
    private(set) var connectionRules = ConnectionRuleTable()
    private(set) var answers: ContiguousArray<AnswerText> = []
    /// The bodies of local responses that are too large for a buffer.
    private(set) var pages: ContiguousArray<[UInt8]> = []
    /// The settings of the backends that override their frontends' compression.
    private(set) var compressions: ContiguousArray<CompressionRules> = []
    /// Indexed by frontend slot.
    private var sources: ContiguousArray<Source> = []
    /// By slot, the backends that have rules, shared servers or their own compression.
    private var backendSources: [Int: BackendSource] = [:]
    /// The latest `RuleList.version`.
    private var version: Int32 = 0
    /// The pooled buffers that hold the tables' strings.
    private var buffers: [Int32] = []

    /// A frontend's entry without its socket, which would stay open.
    private struct Source {
        let settings: FrontendSettings
        let backendSlots: [Int]
        let version: Int32
    }

    private struct BackendSource {
        let entry: BackendEntry
        let version: Int32
    }

    mutating func adopt(_ entry: FrontendEntry) {
        let known = entry.slot < sources.count ? sources[entry.slot] : nil
        let isSame = known?.settings.requestRules == entry.settings.requestRules
        let source = Source(
            settings: entry.settings, backendSlots: entry.backendSlots, version: version(isSame ? known?.version : nil))
        // Slots are assigned in order. A skipped slot gets a placeholder, which is replaced before the slot is used.
        while sources.count <= entry.slot { sources.append(source) }
        sources[entry.slot] = source
    }

    mutating func adopt(_ entry: BackendEntry) {
        let known = backendSources.removeValue(forKey: entry.slot)
        let needsNoRules = entry.settings.requestRules.isEmpty && entry.settings.rules.sharedServers == nil
        if needsNoRules, entry.settings.compression == .inherited { return }
        let isSame = known?.entry.settings.requestRules == entry.settings.requestRules
        backendSources[entry.slot] = BackendSource(entry: entry, version: version(isSame ? known?.version : nil))
    }

    /// One result for each backend of the table; empty if none has a guard.
    func sharedServers(in table: [BackendSlots], isStarting: Bool) -> [SharedServers?] {
        let rules = table.map { backendSources[$0.slot]?.entry.settings.requestRules ?? [] }
        guard rules.joined().contains(where: \.effect.controlsAccess) else { return [] }
        let configured = table.map { backendSources[$0.slot]?.entry.settings.rules.sharedServers }
        let addresses = table.map { $0.servers.map(\.address).filter { !$0.isAny } }
        let known = SharedServers.extend(configured, by: addresses, rules: rules)
        guard isStarting, table.contains(where: \.lacksAddresses) else { return known }
        return table.indices.map {
            SharedServers(known[$0], backend: $0, rules: rules[$0], lacksAddresses: table[$0].lacksAddresses)
        }
    }

    /// See `FrontendSettings.otherPorts`.
    func hasFrontend(on port: UInt16, besides slot: Int) -> Bool { sources[slot].settings.otherPorts.contains(port) }

    /// See `ReplacementTable.adopt`.
    mutating func adopt(
        replacements list: BufferRange, from earlier: ReplacementTable, _ adopted: inout [Int: Int],
        _ pool: borrowing BufferPool
    ) {
        rules.replacements.adopt(list, from: earlier, &adopted, pool)
    }

    /// Keeps a page of the previous settings until the next `rebuild`. Returns its index in `pages`.
    mutating func adopt(page: [UInt8]) -> Int32 {
        pages.append(page)
        return Int32(pages.count - 1)
    }

    func copy(page: Int32, _ range: Range<Int>, to buffer: Int32, at start: Int, _ pool: borrowing BufferPool) {
        var writer = HeadWriter(pool, buffer, at: start)
        let bytes = pages[Int(page)]
        writer.append(pool, bytes.span.extracting(range))
    }

    private mutating func version(_ kept: Int32?) -> Int32 {
        if let kept { return kept }
        version = version % (.max - 1) + 1
        return version
    }

    mutating func rebuild(
        _ frontends: inout ContiguousArray<FrontendState>, _ backends: inout ContiguousArray<BackendState>,
        _ pool: borrowing BufferPool
    ) {
        var writer = AnswerWriter()
        var texts = TextStore()
        networks = []
        routes = RouteTable()
        connectionRules = ConnectionRuleTable()
        rules = RuleTable()
        compressions = []
        for slot in backends.indices { (backends[slot].ruleList, backends[slot].compression) = (RuleList(), -1) }
        for slot in sources.indices where frontends.indices.contains(slot) {
            let (settings, slots) = (sources[slot].settings, sources[slot].backendSlots)
            frontends[slot].firstNetwork = Int32(networks.count)
            frontends[slot].networkCount = Int32(settings.trustedProxies.count)
            networks += settings.trustedProxies
            frontends[slot].proxyCount = Int32(settings.acceptProxy.count)
            networks += settings.acceptProxy
            frontends[slot].exemptCount = Int32(settings.sources?.exempt.count ?? 0)
            networks += settings.sources?.exempt ?? []
            frontends[slot].firstRoute = Int32(routes.count)
            frontends[slot].routeCount = Int32(settings.routes.count)
            routes.append(settings.routes, backends: settings.routes.map { slots[$0.backend] })
            frontends[slot].connectionRules = TablePart(
                connectionRules.append(
                    settings.connectionRules,
                    backends: settings.connectionRules.map { $0.backend.map { slots[$0] } ?? -1 }))
            frontends[slot].firstAnswer = Int32(writer.add(settings.errorPages, &texts, pool))
            frontends[slot].compression =
                settings.compression.map { CompressionRules($0, &texts, pool) } ?? CompressionRules()
            frontends[slot].ruleList = rules.append(settings.requestRules, slots: { slots[$0] }, &texts, pool)
            frontends[slot].ruleList.version = sources[slot].version
            var names = Set(settings.requestRules.flatMap(\.identityHeaders))
            for index in backendSources.isEmpty ? [] : settings.reachedBackends {
                guard let source = backendSources[slots[index]], slots[index] < backends.count else { continue }
                names.formUnion(source.entry.settings.requestRules.flatMap(\.identityHeaders))
                add(source, to: &backends[slots[index]], &texts, pool)
            }
            frontends[slot].identityNames = TablePart(rules.append(identityNames: Array(names), &texts, pool))
        }
        answers = writer.texts
        pages = texts.pages
        for buffer in buffers { pool.release(buffer) }
        buffers = texts.buffers
    }

    private mutating func add(
        _ source: BackendSource, to backend: inout BackendState, _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) {
        if backend.ruleList.version == source.version { return }
        let (settings, slots) = (source.entry.settings, source.entry.backendSlots)
        backend.ruleList = rules.append(settings.requestRules, slots: { slots[$0] }, &texts, pool)
        backend.ruleList.version = source.version
        if settings.compression == .inherited { return }
        backend.compression = Int32(compressions.count)
        if case .on(let own) = settings.compression {
            compressions.append(CompressionRules(own, &texts, pool))
        } else {
            compressions.append(CompressionRules())
        }
    }

    /// The most buffers that the strings can need, if every error page and list of media types nearly fills one.
    static let buffersMax =
        ProxyLimits.frontendsMax * (LocalAnswer.allCases.count * 2 + 1) + ProxyLimits.backendsMax + RuleTable.buffersMax
        + 1
}

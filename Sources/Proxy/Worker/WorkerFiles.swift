// WorkerFiles: a worker's published sites, and the bodies that it is sending from them or from large pages.
//
// The request path uses plain values that point into the sites. When the sites are replaced, each download in progress
// takes a reference to its own file, so it ends with the bytes of its release and keeps nothing else open.

/// What produces the body of an exchange's response.
enum ResponseSource: BitwiseCopyable {
    /// The exchange's link, or nothing if the whole response is in its buffer.
    case link
    /// A published file, or a page that is too large for a buffer (Worker+StoredBodies).
    case stored(Slot<StoredBody>)

    @inline(__always) var stored: Slot<StoredBody>? { if case .stored(let slot) = self { slot } else { nil } }
}

/// The part of a stored body that hasn't been read yet.
struct StoredBody: BitwiseCopyable {
    enum Origin: BitwiseCopyable {
        case file(ContentHandle)
        /// An index into `FrontendTables.pages`.
        case page(Int32)
    }

    var origin: Origin
    var offset: Int
    var remaining: Int
    /// The status of a file's response until its first bytes are readable, because an error may still replace it; then 0.
    var uncountedStatus: Int16 = 0
    var awaitsDisk = false
    /// The body counts among the downloads of a file in `WorkerFiles.held`.
    var holdsFile = false
}

struct WorkerFiles: ~Copyable {
    /// By backend slot. Read only if the backend has `servesFiles`.
    private(set) var sites: ContiguousArray<ServedSite> = []
    /// The immutable paths of all sites.
    private(set) var prefixes: ContiguousArray<BufferRange> = []
    var bodies: Slab<StoredBody>
    var warm = WarmBlocks()
    /// By `ContentHandle.key`: the blocks that `disk` is loading, and the exchanges that wait for each.
    var awaited: [UInt64: [Token]] = [:]
    let disk: DiskQueue
    /// The limits of the settings, before the open files are subtracted.
    var configuredLimits: ProxyLimits

    /// By name. Owns the memory behind `sites`.
    private var published: [String: PublishedSite] = [:]
    /// By slot, the backends that serve files.
    private var backends: [Int: (name: String, settings: FileSettings)] = [:]
    /// By serial, the files of the downloads that began before the sites were last replaced.
    private var held: [UInt64: (file: ContentFile, downloads: Int)] = [:]
    /// The pooled buffers that hold the paths of `sites`.
    private var buffers: [Int32] = []

    init(_ limits: ProxyLimits, disk: DiskQueue) {
        bodies = Slab(capacity: limits.connectionSlots)
        configuredLimits = limits
        self.disk = disk
    }

    /// The open files of the sites, which all workers share, and those that only this worker may still hold.
    var descriptors: (shared: Int, own: Int) { (published.values.reduce(0) { $0 + $1.descriptorCount }, held.count) }

    /// `rebuild` must follow.
    mutating func adopt(_ entry: BackendEntry) {
        backends[entry.slot] = entry.settings.files.map { (entry.settings.name, $0) }
    }

    mutating func rebuild(_ pool: borrowing BufferPool) {
        var texts = TextStore()
        prefixes = []
        sites = ContiguousArray(repeating: ServedSite(), count: (backends.keys.max() ?? -1) + 1)
        for (slot, backend) in backends {
            var site = ServedSite(backend.settings, &prefixes, &texts, pool)
            site.index = published[backend.name]?.index
            sites[slot] = site
        }
        if !sites.isEmpty { warm.prepare() }
        for buffer in buffers { pool.release(buffer) }
        buffers = texts.buffers
    }

    mutating func replace(_ fresh: [String: PublishedSite], _ pool: borrowing BufferPool) {
        for slot in bodies.slots where bodies.isOccupied(slot) && !bodies[slot].holdsFile {
            guard case .file(let handle) = bodies[slot].origin else { continue }
            held[handle.serial, default: (handle.file, 0)].downloads += 1
            bodies[slot].holdsFile = true
        }
        var replaced = fresh
        swap(&published, &replaced)
        rebuild(pool)
        if !replaced.isEmpty { disk.release(consume replaced) }
    }

    /// Ends a download with `holdsFile`. Returns true if it was the file's last.
    mutating func letGo(of handle: ContentHandle) -> Bool {
        held[handle.serial]?.downloads -= 1
        guard held[handle.serial]?.downloads == 0, let last = held.removeValue(forKey: handle.serial) else {
            return false
        }
        disk.release(last.file)
        return true
    }
}
